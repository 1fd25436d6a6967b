// In block mode, a link is dim and a pulse on it leaves a trail. In run mode, its colour shows its load.
uniform float now_ms, width_px;
uniform bool loads;
in vec4 light;
in float along, load, side, strength;
out vec4 colour;

const vec3 IDLE = vec3(.15, .36, .52), BUSY = vec3(.13, .64, .74), BUSIEST = vec3(1., .93, .62);
// A pulse is the lower bound, so it has that colour of the legend, and brighter.
const vec3 LIGHT = vec3(.88, .94, 1.);

void main() {
  float age_ms = now_ms - min(light.x + along * light.z, light.y + (1. - along) * light.z);
  float pulse = age_ms < 0. ? 0. : exp(-age_ms / 5.) + .2 * exp(-age_ms / 40.);
  vec3 heat = mix(mix(IDLE, BUSY, smoothstep(0., .5, load)), BUSIEST, smoothstep(.5, 1., load));
  vec3 hue = loads ? heat : mix(IDLE, LIGHT, min(1.3 * pulse, 1.));
  float bright = loads ? .1 + .85 * load : min(.3 + pulse, 1.);
  colour = vec4(hue, 1) * bright * strength * clamp((width_px + 1.) * .5 * (1. - abs(side)), 0., 1.);
}
