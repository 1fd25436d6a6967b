// Draws a link as a band of `segments` pieces: a laser is straight, a fibre follows the ground. The pulses along it are
// animated from the times at which they left each end.
uniform sampler2D places, lives, links;
uniform int segments, satellites;
uniform float width_px;
out vec4 light;
out float along, load, side, strength;

// A point of a fibre, on the great circle between its ends and a little above the ground.
vec3 on_ground(vec3 one, vec3 other, float share) {
  one = normalize(one);
  other = normalize(other);
  float angle = acos(clamp(dot(one, other), -1., 1.));
  vec3 direction = angle < 1e-4 ? one : sin((1. - share) * angle) * one + sin(share * angle) * other;
  return normalize(direction) * (1.003 + .05 * angle * share * (1. - share));
}

void main() {
  int corner = gl_VertexID % 6, piece = gl_VertexID / 6 % segments;
  vec4 link = entry(links, gl_VertexID / 6 / segments);  // its two ends, its load and its delay
  int one = int(link.x), other = int(link.y);
  vec3 begin = entry(places, one).xyz, end = entry(places, other).xyz;
  vec2 shares = vec2(piece, piece + 1) / float(segments);
  if (segments > 1) {
    vec3 first = begin, last = end;
    begin = on_ground(first, last, shares.x);
    end = on_ground(first, last, shares.y);
  }
  // Cull by the link's ends, so that links behind the Earth cost nothing.
  float near = float(!hidden(begin)), far = float(!hidden(end)), last = float(corner & 1);
  if (near + far == 0.) {
    gl_Position = vec4(2, 2, 2, 1);
    return;
  }
  along = mix(shares.x, shares.y, last);
  load = link.z;
  side = corner > 1 && corner < 5 ? 1. : -1.;
  bool radio = segments == 1 && max(one, other) >= satellites;
  strength = mix(near, far, last) * (radio ? .5 : 1.);
  light = vec4(entry(lives, one).x, entry(lives, other).x, link.w, 0);
  vec4 from = view * vec4(begin, 1), to = view * vec4(end, 1);
  vec2 way = normalize((to.xy / to.w - from.xy / from.w) * size + 1e-6);
  gl_Position = mix(from, to, last);
  gl_Position.xy += vec2(-way.y, way.x) * side * (width_px + 1.) / size * gl_Position.w;
}
