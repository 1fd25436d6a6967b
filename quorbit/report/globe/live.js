// The live view: the server sends an updated scene from time to time until the run ends.

const scenes = new EventSource("scenes");

scenes.onmessage = async ({ data }) => {
  const { manifest, columns, over } = JSON.parse(data);
  if (over) scenes.close();
  const scene = { ...(await unpackScene(manifest, columns)), goes_on: !over };
  while (!window.view) await new Promise((ready) => setTimeout(ready, 50));
  const { view } = window, { mode, block_ms, run_s } = view;
  // A served chain sends only its latest blocks, so the row of the shown block changes, until the block is left out.
  const row = scene.block_name.indexOf(view.scene.block_name[view.life.block]);
  view.take(scene, row);
  // Keep the viewer's playback position.
  if (mode === "run") view.showRun(run_s);
  else if (row < 0) view.showBlock(Math.max(0, scene.final.lastIndexOf(1)));
  else view.block_ms = Math.min(block_ms, view.life.axis.end_ms);
  say("notice", over ? "The run is over." : `The run is at ${sinceStart(scene, scene.proposed_s[scene.blocks - 1], 1)}.`);
};
