// The load of links, window by window, in Mbit/s and in the busier direction.

// See LOAD_STEPS in quorbit/report/globe/scene.py.
const LOAD_STEPS = 16, FULL_LOAD = 254;

function windowAt(scene, at_s) {
  let window = 0;
  while (window < scene.loads.length - 1 && at_s >= scene.window_s[window + 1]) window++;
  return window;
}

// Return the loads in one time window, indexed like the scene's links.
function loadsIn(scene, window) {
  const mbps = new Float32Array(scene.link_kind.length), peak = scene.columns.load.peak_mbps;
  let row = 0;
  for (let earlier = 0; earlier < window; earlier++) row += scene.loads[earlier];
  for (let link = 0, end = row + scene.loads[window]; row < end; row++) {
    link += scene.load_link[row];
    mbps[link] = peak * 2 ** ((scene.load[row] - FULL_LOAD) / LOAD_STEPS);
  }
  return mbps;
}
