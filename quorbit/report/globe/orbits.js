// Positions of endpoints over time, by cubic interpolation between keyframes of position and velocity.

function keyframesAt(scene, at_s) {
  const times = scene.keyframe_s;
  let before = 0;
  while (before < times.length - 2 && at_s >= times[before + 1]) before++;
  const step_s = times[before + 1] - times[before];
  return { before, step_s, share: Math.min(1, Math.max(0, (at_s - times[before]) / step_s)) };
}

// The weights of a cubic Hermite curve: position and velocity before, then after.
function hermite(share, step_s) {
  const rest = 1 - share;
  return [
    (1 + 2 * share) * rest * rest,
    share * rest * rest * step_s,
    share * share * (3 - 2 * share),
    -share * share * rest * step_s,
  ];
}

// Return the Earth-fixed positions in km, with three numbers per endpoint.
function positionsAt(scene, at_s) {
  const { before, step_s, share } = keyframesAt(scene, at_s);
  const [a, b, c, d] = hermite(share, step_s);
  const { position, velocity } = scene, count = 3 * scene.names.length, here = before * count, next = here + count;
  const found = new Float32Array(count);
  for (let i = 0; i < count; i++) {
    found[i] = a * position[here + i] + b * velocity[here + i] + c * position[next + i] + d * velocity[next + i];
  }
  return found;
}

function sunAt(scene, at_s) {
  const { before, share } = keyframesAt(scene, at_s);
  const [first, next] = [scene.sun.subarray(3 * before), scene.sun.subarray(3 * before + 3)];
  const sun = [0, 1, 2].map((axis) => first[axis] * (1 - share) + next[axis] * share), length = Math.hypot(...sun);
  return sun.map((part) => part / length);
}
