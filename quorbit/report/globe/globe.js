// The globe: the Earth, the links, and the marks of all places, in three or four draw calls.

const ROLE = { relay: 0, member: 1, proposer: 2, ground: 3, down: 4, follower: 5, byzantine: 6 };
// Number of segments in a fibre link, which follows the curve of the ground.
const FIBRE_PIECES = 10;

class Globe {
  #gl;
  #backdrop = null;
  #seen = "";
  #tables = {};

  constructor(canvas, camera) {
    this.canvas = canvas;
    this.camera = camera;
    const gl = (this.#gl = canvas.getContext("webgl2", { antialias: false, alpha: false }));
    if (!gl) throw new Error("no WebGL2");
    this.earth = makeProgram(gl, "earth.vert", "earth.frag");
    this.links = makeProgram(gl, "link.vert", "link.frag");
    this.places = makeProgram(gl, "place.vert", "place.frag");
    // There are no vertex attributes: shaders look up their data by vertex index.
    gl.bindVertexArray(gl.createVertexArray());
    gl.blendFunc(gl.ONE, gl.ONE_MINUS_SRC_ALPHA);
  }

  show(scene) {
    const gl = this.#gl;
    this.scene = scene;
    this.land ??= landTexture(gl, scene);
    for (const table of Object.values(this.#tables)) table?.free();
    const count = scene.names.length;
    this.#tables = { places: new Table(gl, count, 3), lives: new Table(gl, count, 4), lasers: null, fibres: null };
    this.#seen = "";
  }

  // Upload each endpoint's state for the current block, as four numbers; see place.vert.
  setLives(lives) {
    this.#tables.lives.values.set(lives);
    this.#tables.lives.upload();
  }

  // Upload the links to draw: their rows in the scene, their delays in ms and their loads from 0 to 1.
  setLinks(links, delays, loads) {
    const isFibre = (index) => this.scene.link_kind[links[index]] === FIBRE;
    const all = links.map((_, index) => index);
    this.#setTable("lasers", all.filter((index) => !isFibre(index)), links, delays, loads);
    this.#setTable("fibres", all.filter(isFibre), links, delays, loads);
  }

  #setTable(name, chosen, links, delays, loads) {
    this.#tables[name]?.free();
    const table = (this.#tables[name] = chosen.length ? new Table(this.#gl, chosen.length, 4) : null);
    chosen.forEach((index, row) => {
      const [one, other] = this.scene.link.subarray(2 * links[index]);
      table.values.set([one, other, loads[index], delays[index]], 4 * row);
    });
    if (table) table.count = chosen.length;
    table?.upload();
  }

  // Paint the globe at a time. `now_ms` counts from the selected block's proposal, and `loads` colours links by load.
  paint(at_s, now_ms, loads) {
    const gl = this.#gl, { width, height } = this.canvas, { scene, camera } = this, tables = this.#tables;
    const km = positionsAt(scene, at_s);
    for (let index = 0; index < km.length; index++) tables.places.values[index] = km[index] / EARTH_KM;
    tables.places.upload();
    const zoom = (camera.room / 380) * Math.min(1.8, 4.6 / camera.distance);
    const members_px = scene.seats > 400 ? 4.6 : 8.5;
    const values = {
      ...camera.uniforms(width, height),
      ...tables,
      land: this.land,
      sun: sunAt(scene, at_s),
      satellites: scene.satellites_shown,
      now_ms, loads,
      width_px: Math.max(1.2, 1.7 * zoom),
      mark_px: Math.max(1.5, 3 * zoom * Math.min(1, Math.sqrt(4000 / scene.names.length))),
      member_px: Math.max(3, members_px * zoom),
    };
    gl.viewport(0, 0, width, height);
    this.#paintEarth(values);
    gl.enable(gl.BLEND);
    for (const [table, segments] of [[tables.fibres, FIBRE_PIECES], [tables.lasers, 1]]) {
      if (table) draw(gl, this.links, gl.TRIANGLES, 6 * segments * table.count, { ...values, links: table, segments });
    }
    draw(gl, this.places, gl.POINTS, scene.names.length, values);
    return km;
  }

  #paintEarth(values) {
    const gl = this.#gl, { width, height } = this.canvas;
    // The terminator moves by a pixel in minutes.
    const seen = [width, height, ...values.view, ...values.sun.map((part) => part.toFixed(3))].join();
    if (seen !== this.#seen) {
      if (this.#backdrop?.width !== width || this.#backdrop?.height !== height) {
        this.#backdrop?.free();
        this.#backdrop = new Backdrop(gl, width, height);
      }
      gl.bindFramebuffer(gl.FRAMEBUFFER, this.#backdrop.buffer);
      gl.disable(gl.BLEND);
      draw(gl, this.earth, gl.TRIANGLES, 3, values);
      this.#seen = seen;
    }
    this.#backdrop.copy();
  }
}

// Paint the land once on a flat map, which the shader wraps around the sphere.
function landTexture(gl, scene) {
  const sheet = document.createElement("canvas"), pen = sheet.getContext("2d"), texture = gl.createTexture();
  sheet.width = 2048;
  sheet.height = 1024;
  pen.scale(sheet.width / 3600, -sheet.height / 1800);
  pen.translate(1800, -900);
  pen.fillStyle = "#fff";
  let point = 0;
  for (const count of scene.coast_points) {
    pen.beginPath();
    for (const end = point + count; point < end; point++) pen.lineTo(...scene.coast.subarray(2 * point, 2 * point + 2));
    pen.fill();
  }
  gl.bindTexture(gl.TEXTURE_2D, texture);
  gl.texImage2D(gl.TEXTURE_2D, 0, gl.R8, gl.RED, gl.UNSIGNED_BYTE, sheet);
  gl.texParameteri(gl.TEXTURE_2D, gl.TEXTURE_MIN_FILTER, gl.LINEAR);
  gl.texParameteri(gl.TEXTURE_2D, gl.TEXTURE_WRAP_T, gl.CLAMP_TO_EDGE);
  return texture;
}
