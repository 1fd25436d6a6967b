#version 300 es
// Code shared by all shaders. Lengths are in Earth radii, times in ms since the selected block's proposal.
precision highp float;
precision highp int;
precision highp sampler2D;
uniform mat4 view;
uniform vec3 eye;
uniform vec2 size;

// Whether the Earth blocks the line of sight from the camera to a point.
bool hidden(vec3 point) {
  vec3 sight = point - eye;
  return dot(point, sight) > 0. && length(cross(eye, sight)) < .99 * length(sight);
}

// Data tables are stored in textures, in row-major order.
vec4 entry(sampler2D table, int index) {
  int width = textureSize(table, 0).x;
  return texelFetch(table, ivec2(index % width, index / width), 0);
}
