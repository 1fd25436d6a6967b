// Small WebGL2 helpers: shader programs, data textures and an offscreen buffer.

function makeProgram(gl, vertex, fragment) {
  const program = gl.createProgram();
  for (const [kind, name] of [[gl.VERTEX_SHADER, vertex], [gl.FRAGMENT_SHADER, fragment]]) {
    const shader = gl.createShader(kind);
    gl.shaderSource(shader, SHADERS["common.glsl"] + SHADERS[name]);
    gl.compileShader(shader);
    if (!gl.getShaderParameter(shader, gl.COMPILE_STATUS)) throw new Error(`${name}: ${gl.getShaderInfoLog(shader)}`);
    gl.attachShader(program, shader);
  }
  gl.linkProgram(program);
  if (!gl.getProgramParameter(program, gl.LINK_STATUS)) throw new Error(gl.getProgramInfoLog(program));
  const uniforms = Array.from({ length: gl.getProgramParameter(program, gl.ACTIVE_UNIFORMS) }, (_, index) => {
    const { name, type } = gl.getActiveUniform(program, index);
    return { name, type, at: gl.getUniformLocation(program, name) };
  });
  return { program, uniforms };
}

// Draw `count` vertices without attributes. `values` sets the uniforms by name.
function draw(gl, { program, uniforms }, mode, count, values) {
  gl.useProgram(program);
  let unit = 0;
  for (const { name, type, at } of uniforms) {
    const value = values[name];
    if (type === gl.SAMPLER_2D) {
      gl.activeTexture(gl.TEXTURE0 + unit);
      gl.bindTexture(gl.TEXTURE_2D, value.texture ?? value);
      gl.uniform1i(at, unit++);
    } else if (type === gl.FLOAT_MAT4) gl.uniformMatrix4fv(at, false, value);
    else if (type === gl.FLOAT_VEC3) gl.uniform3fv(at, value);
    else if (type === gl.FLOAT_VEC2) gl.uniform2fv(at, value);
    else if (type === gl.FLOAT) gl.uniform1f(at, value);
    else gl.uniform1i(at, value);
  }
  gl.drawArrays(mode, 0, count);
}

// A data texture with three or four numbers per row.
class Table {
  constructor(gl, rows, numbers) {
    this.gl = gl;
    this.width = Math.min(2048, Math.max(1, rows));
    this.height = Math.max(1, Math.ceil(rows / this.width));
    this.numbers = numbers;
    this.values = new Float32Array(this.width * this.height * numbers);
    this.texture = unfilteredTexture(gl, numbers === 3 ? gl.RGB32F : gl.RGBA32F, this.width, this.height);
  }

  // Upload `values` to the GPU.
  upload() {
    const { gl, width, height } = this, format = this.numbers === 3 ? gl.RGB : gl.RGBA;
    gl.bindTexture(gl.TEXTURE_2D, this.texture);
    gl.texSubImage2D(gl.TEXTURE_2D, 0, 0, 0, width, height, format, gl.FLOAT, this.values);
  }

  free() {
    this.gl.deleteTexture(this.texture);
  }
}

function unfilteredTexture(gl, format, width, height) {
  const texture = gl.createTexture();
  gl.bindTexture(gl.TEXTURE_2D, texture);
  gl.texStorage2D(gl.TEXTURE_2D, 1, format, width, height);
  gl.texParameteri(gl.TEXTURE_2D, gl.TEXTURE_MIN_FILTER, gl.NEAREST);
  gl.texParameteri(gl.TEXTURE_2D, gl.TEXTURE_MAG_FILTER, gl.NEAREST);
  return texture;
}

// An offscreen buffer for layers that change only with the camera. It is copied to the screen in each frame.
class Backdrop {
  constructor(gl, width, height) {
    Object.assign(this, { gl, width, height });
    this.texture = unfilteredTexture(gl, gl.RGBA8, width, height);
    this.buffer = gl.createFramebuffer();
    gl.bindFramebuffer(gl.FRAMEBUFFER, this.buffer);
    gl.framebufferTexture2D(gl.FRAMEBUFFER, gl.COLOR_ATTACHMENT0, gl.TEXTURE_2D, this.texture, 0);
  }

  copy() {
    const { gl, width, height } = this;
    // Browsers clear the screen before the first thing that a frame draws. If that is a copy, Chromium clears what is
    // copied instead.
    gl.bindFramebuffer(gl.FRAMEBUFFER, null);
    gl.clear(gl.COLOR_BUFFER_BIT);
    gl.bindFramebuffer(gl.READ_FRAMEBUFFER, this.buffer);
    gl.bindFramebuffer(gl.DRAW_FRAMEBUFFER, null);
    gl.blitFramebuffer(0, 0, width, height, 0, 0, width, height, gl.COLOR_BUFFER_BIT, gl.NEAREST);
    gl.bindFramebuffer(gl.FRAMEBUFFER, null);
  }

  free() {
    this.gl.deleteTexture(this.texture);
    this.gl.deleteFramebuffer(this.buffer);
  }
}
