// The timeline below the globe: blocks, faults and view changes.

// Return a block's state at the end of the run: "final", "stale", "unsent", "discarded" or "open".
function fateOf(scene, block) {
  if (scene.final[block]) return "final";
  if (scene.stale[block]) return "stale";
  if (scene.unsent[block]) return "unsent";
  return scene.has_epochs && !scene.height[block] ? "discarded" : "open";
}

const RUN_WIDTH = 1000;
const MEANINGS = {
  stale: "red marks are stale blocks",
  "view-changes": "triangles are view changes",
  faults: "faults are shaded",
  epochs: "dashed lines are new epochs",
};

function drawRun(scene) {
  const x = (at_s) => ((at_s / scene.shown_s) * RUN_WIDTH).toFixed(2);
  const width = Math.max(0.8, Math.min(5, (0.6 * RUN_WIDTH) / scene.blocks));
  const paths = { final: "", open: "", stale: "", faults: "", epochs: "", "view-changes": "" };
  for (let block = 0; block < scene.blocks; block++) {
    const fate = fateOf(scene, block), lost = fate !== "final" && fate !== "open";
    // Draw lost blocks lower, so that they differ in position as well as colour.
    paths[fate in paths ? fate : "open"] += `M${x(scene.proposed_s[block])},${lost ? 17 : 4}h${width}v11h${-width}z`;
  }
  for (const { window_s: [begin_s, end_s = scene.duration_s] } of scene.faults) {
    paths.faults += `M${x(begin_s)},0H${x(Math.min(end_s, scene.shown_s))}V30H${x(begin_s)}z`;
  }
  for (const at_s of scene.epoch_s.subarray(1)) paths.epochs += `M${x(at_s)},0V30`;
  for (const at_s of scene.view_change_s) paths["view-changes"] += `M${x(at_s)},30l-2.5,-5h5z`;
  for (const [name, path] of Object.entries(paths)) $(name).setAttribute("d", path);
  const there = Object.entries(MEANINGS).filter(([name]) => paths[name]).map(([, meaning]) => meaning);
  say("run-key", there.length ? `In the timeline below, ${there.join(", ")}.` : "");
}

function drawChosen(scene, block) {
  const x = (scene.proposed_s[block] / scene.shown_s) * RUN_WIDTH;
  $("chosen").setAttribute("d", `M${x - 1},1h5v17h-5z`);
}
