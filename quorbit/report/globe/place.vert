// Draws an endpoint as a marker whose look shows its kind and its state for the current block.
uniform sampler2D places, lives;
uniform vec3 sun;
uniform float now_ms, mark_px, member_px;
out vec4 tint;
flat out int shape;
flat out float across;

const int DOT = 0, RING = 1, DISC = 2, DIAMOND = 3, CROSS = 4, SQUARE = 5;
const int MEMBER = 1, PROPOSER = 2, GROUND = 3, DOWN = 4, FOLLOWER = 5, BYZANTINE = 6;
// The legend's colour of the lower bound, and brighter. Orange is for replicas that have received the block.
const vec4 FRONT = vec4(.88, .94, 1., 1);

// Whether an endpoint is in the Earth's shadow.
bool dark(vec3 place) {
  return dot(place, sun) < 0. && length(cross(place, sun)) < 1.;
}

void main() {
  vec3 place = entry(places, gl_VertexID).xyz;
  vec4 life = entry(lives, gl_VertexID);  // when light could be here, when the block was held and committed; the role
  int role = int(life.w);
  gl_Position = hidden(place) ? vec4(2, 2, 2, 1) : view * vec4(place, 1);
  float age_ms = now_ms - life.x, flash = age_ms < 0. ? 0. : exp(-age_ms / 9.);
  bool held = life.y >= 0. && now_ms >= life.y, committed = life.z >= 0. && now_ms >= life.z;
  shape = role == GROUND ? SQUARE : DOT;
  tint = mix(vec4(.45, .62, .75, shape == DOT && dark(place) ? .3 : .8), FRONT, flash);
  across = mark_px * (1. + flash);
  if (role == MEMBER || role == PROPOSER) {
    shape = committed ? DIAMOND : held ? DISC : RING;
    tint = committed ? vec4(.50, .95, .74, 1) : held ? vec4(1., .70, .28, 1) : vec4(.82, .90, .97, .95);
    float fresh = committed ? exp((life.z - now_ms) / 30.) : held ? exp((life.y - now_ms) / 30.) : 0.;
    across = member_px * (role == PROPOSER ? 1.6 : 1.) * (committed ? 1.25 : 1.) * (1. + .8 * fresh);
  } else if (role == FOLLOWER) {
    tint = mix(vec4(.78, .55, 1., dark(place) ? .55 : 1.), FRONT, flash);
    across *= 1.5;
  } else if (role == BYZANTINE) {
    shape = RING;
    tint = vec4(1., .45, .45, 1);
    across = member_px;
  } else if (role == DOWN) {
    shape = CROSS;
    tint = vec4(1., .45, .45, 1);
    across = 1.3 * max(member_px, 7.);
  }
  gl_PointSize = across + 2.;
}
