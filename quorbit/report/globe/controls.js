// Mouse, touch and keyboard input.

const ZOOM = 1.1, TURN = 0.08;
const TAP_PX = 6;

function control(view) {
  const { canvas } = view.globe;
  controlPointers(view, canvas);
  document.addEventListener("keydown", (event) => {
    if (isForGlobe(event, canvas)) pressed(view, event);
  });
  canvas.addEventListener("wheel", (event) => {
    // Inside a report, the wheel scrolls the page unless the globe has focus or Ctrl is pressed.
    if (window !== parent && !event.ctrlKey && document.activeElement !== canvas) return;
    event.preventDefault();
    view.approach(Math.exp(event.deltaY * 0.001));
  }, { passive: false });
  $("play").addEventListener("click", () => view.play(!view.playing));
  $("before").addEventListener("click", () => view.step(-1));
  $("after").addEventListener("click", () => view.step(1));
  $("speed").addEventListener("change", () => (view.speed = Number($("speed").value)));
  for (const radio of document.querySelectorAll("[name=mode]")) {
    radio.addEventListener("change", () => changeMode(view, radio.value));
  }
  $("block-time").addEventListener("input", () => {
    view.play(false);
    view.block_ms = msAt(view.life.axis, Number($("block-time").value));
  });
  controlRun(view);
  controlSearch(view);
}

function changeMode(view, mode) {
  if (mode === "run") view.showRun(view.run_s);
  else view.showBlock(nearestBlock(view.scene, view.run_s));
}

// The keys that each type of control handles itself; buttons have the type `submit`. Other types handle all keys.
const OWN_KEYS = { submit: /^( |Enter)$/, radio: /^Arrow/, range: /^(Arrow|Page|Home|End)/ };

// Return true if the globe should handle a key: on its own page, any key that no control needs. Inside a report, keys
// scroll the page unless the globe has focus.
function isForGlobe({ target, key }, canvas) {
  if (target === canvas || window !== parent) return target === canvas;
  return target === document.body || (target.type in OWN_KEYS && !OWN_KEYS[target.type].test(key));
}

function pressed(view, event) {
  const act = {
    ArrowLeft: () => view.turn(-TURN, 0),
    ArrowRight: () => view.turn(TURN, 0),
    ArrowUp: () => view.turn(0, TURN),
    ArrowDown: () => view.turn(0, -TURN),
    "+": () => view.approach(1 / ZOOM),
    "=": () => view.approach(1 / ZOOM),
    "-": () => view.approach(ZOOM),
    " ": () => view.play(!view.playing),
    n: () => view.step(1),
    p: () => view.step(-1),
    m: () => changeMode(view, view.mode === "block" ? "run" : "block"),
    Escape: () => view.choose(-1),
  }[event.key.length === 1 ? event.key.toLowerCase() : event.key];
  if (!act || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  act();
}

// Dragging with one pointer rotates the globe, pinching zooms, and a tap selects an endpoint.
function controlPointers(view, canvas) {
  const fingers = new Map();
  let moved_px = 0;
  const apart = () => {
    const [one, other] = [...fingers.values()];
    return Math.hypot(one.x - other.x, one.y - other.y);
  };
  canvas.addEventListener("pointerdown", (event) => {
    canvas.setPointerCapture(event.pointerId);
    if (!fingers.size) moved_px = 0;
    fingers.set(event.pointerId, { x: event.offsetX, y: event.offsetY });
    view.hovered = -1;
  });
  canvas.addEventListener("pointermove", (event) => {
    const finger = fingers.get(event.pointerId);
    if (!finger) {
      view.hovered = view.placeAt(event.offsetX, event.offsetY, 12);
      view.changed();
      return;
    }
    const before = fingers.size === 2 ? apart() : 0, east = event.offsetX - finger.x, north = event.offsetY - finger.y;
    moved_px += Math.hypot(east, north);
    Object.assign(finger, { x: event.offsetX, y: event.offsetY });
    if (fingers.size === 2) view.approach(before / Math.max(1, apart()));
    else if (moved_px > TAP_PX) {
      const angle = 0.0016 * (view.camera.distance - 0.9);
      view.turn(-east * angle, north * angle);
    }
  });
  const leave = (event) => {
    if (event.type === "pointerup" && fingers.size === 1 && moved_px <= TAP_PX) {
      view.choose(view.placeAt(event.offsetX, event.offsetY, event.pointerType === "touch" ? 24 : 12));
    }
    fingers.delete(event.pointerId);
  };
  for (const type of ["pointerup", "pointercancel"]) canvas.addEventListener(type, leave);
  canvas.addEventListener("pointerleave", () => {
    view.hovered = -1;
    view.changed();
  });
}

function nearestBlock(scene, at_s) {
  const apart = (block) => Math.abs(scene.proposed_s[block] - at_s);
  return Array.from(scene.height.keys()).reduce((best, block) => (apart(block) < apart(best) ? block : best), 0);
}

// Let the timeline select a block or a time, depending on the mode.
function controlRun(view) {
  const line = $("run-time");
  line.addEventListener("input", () => {
    if (view.mode === "block") view.showBlock(nearestBlock(view.scene, Number(line.value)));
    else {
      view.play(false);
      view.showRun(Number(line.value));
    }
  });
  line.addEventListener("keydown", (event) => {
    const by = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 }[event.key];
    if (!by || view.mode !== "block") return;
    event.preventDefault();
    view.step(by);
  });
}

function controlSearch(view) {
  const wanted = $("wanted");
  wanted.addEventListener("input", () => {
    say("notice");
    $("found").replaceChildren(...offers(view.scene, wanted.value).map((name) => new Option(name, name)));
  });
  $("search").addEventListener("submit", (event) => {
    event.preventDefault();
    const found = find(view.scene, wanted.value);
    if (!found) say("notice", notFound(wanted.value));
    else if (found.block !== undefined) view.showBlock(found.block);
    else view.showPlace(found.place);
  });
}
