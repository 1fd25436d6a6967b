// The camera: it looks at the centre of the Earth, from a longitude, a latitude and a distance in Earth radii.

const EARTH_KM = 6371;
// Half the visible height at a distance of one Earth radius.
const OPENING = 0.27;
// Slightly less than the Earth's radius, so that ground stations are not hidden below the surface.
const HORIZON = 0.99;

class Camera {
  longitude = 0;
  latitude = 0.3;
  distance = 4.6;
  // Position of the Earth's centre on the canvas, and half the size of the free area around it, in pixels.
  centre = [1, 1];
  room = 1;

  turn(east, north) {
    this.longitude = (this.longitude + east) % (2 * Math.PI);
    this.latitude = Math.max(-1.5, Math.min(1.5, this.latitude + north));
  }

  approach(factor) {
    this.distance = Math.max(1.5, Math.min(60, this.distance * factor));
  }

  axes() {
    const [east, north] = [this.longitude, this.latitude], { cos, sin } = Math;
    return {
      right: [-sin(east), cos(east), 0],
      up: [-sin(north) * cos(east), -sin(north) * sin(east), cos(north)],
      back: [cos(north) * cos(east), cos(north) * sin(east), sin(north)],
    };
  }

  // Return the shaders' uniforms. `view` is the column-major matrix from Earth radii to screen coordinates.
  uniforms(width, height) {
    const { right, up, back } = this.axes(), [x, y] = this.centre, scale = (2 * this.room) / OPENING;
    const depth = [...back.map((part) => -part), this.distance];
    const row = (axis, size, shift) => depth.map((part, i) => ((axis[i] ?? 0) * scale) / size + shift * part);
    const across = row(right, width, (2 * x) / width - 1), along = row(up, height, 1 - (2 * y) / height);
    return {
      view: [0, 1, 2, 3].flatMap((i) => [across[i], along[i], 0, depth[i]]),
      eye: back.map((part) => part * this.distance),
      right, up,
      size: [width, height],
      centre: [x, height - y],
      pixel: OPENING / this.room,
    };
  }

  // Return a function that projects a position in km to a pixel, or to null if the Earth hides it.
  projector() {
    const { right, up, back } = this.axes(), { distance, room, centre } = this;
    return (km, index) => {
      const x = km[index] / EARTH_KM, y = km[index + 1] / EARTH_KM, z = km[index + 2] / EARTH_KM;
      const across = x * right[0] + y * right[1], along = x * up[0] + y * up[1] + z * up[2];
      const high = x * back[0] + y * back[1] + z * back[2], depth = distance - high, aside = Math.hypot(across, along);
      // A hidden point lies beyond the line of sight's closest approach to the Earth's centre.
      const beyond = high * distance < x * x + y * y + z * z;
      if (!(depth > 0) || (beyond && aside * distance < HORIZON * Math.hypot(aside, depth))) return null;
      const scale = room / OPENING / depth;
      return [centre[0] + across * scale, centre[1] - along * scale];
    };
  }

  // Return the visible endpoint nearest to a pixel and at most `reach` pixels from it, or -1.
  nearest(km, [x, y], reach) {
    const project = this.projector();
    let found = -1, least = reach;
    for (let place = 0; 3 * place < km.length; place++) {
      const seen = project(km, 3 * place), apart = seen ? Math.hypot(seen[0] - x, seen[1] - y) : Infinity;
      if (apart < least) [found, least] = [place, apart];
    }
    return found;
  }
}
