// The URL fragment stores the state of the view, so that it can be shared and bookmarked.

function addressOf(view) {
  const { scene, camera } = view, parts = new URLSearchParams();
  if (view.mode === "block") {
    parts.set("block", blockName(scene, view.life.block));
    parts.set("ms", view.block_ms.toFixed(1));
  } else parts.set("s", view.run_s.toFixed(2));
  if (view.chosen >= 0) parts.set("at", scene.names[view.chosen]);
  if (view.turned) {
    parts.set("from", [camera.longitude, camera.latitude, camera.distance].map((part) => part.toFixed(3)).join());
  }
  return `#${parts.toString().replaceAll("%2F", "/").replaceAll("%2C", ",")}`;
}

// Restore the view from a URL fragment. Missing and invalid values are ignored.
function follow(view, address) {
  const parts = new URLSearchParams(address.slice(1)), { scene } = view;
  const number = (name, most) => Math.min(most, Math.max(0, Number(parts.get(name)) || 0));
  const block = parts.has("block") ? blockCalled(scene, parts.get("block")) : null;
  if (block) {
    view.showBlock(block.block);
    view.block_ms = number("ms", view.life.axis.end_ms);
  } else if (parts.has("s")) view.showRun(number("s", scene.shown_s));
  const place = scene.names.indexOf(parts.get("at"));
  if (place >= 0) view.showPlace(place);
  const from = (parts.get("from") ?? "").split(",").map(Number);
  if (from.length === 3 && from.every(Number.isFinite)) view.lookFrom(...from);
  if (block || parts.has("s")) view.play(false);
}
