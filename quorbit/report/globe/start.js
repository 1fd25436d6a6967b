// Entry point: unpack the scene and draw the globe, or show why that failed.

const ADDRESS_MS = 500;

const roomIn = ({ left, right, top, bottom }) => Math.min(right - left, bottom - top) / 2;

// Return the part of the canvas for the Earth. If the panel lies over the canvas, that is the larger area beside or above it.
function freeArea({ width, height }) {
  if (getComputedStyle($("stage")).position !== "absolute") return { left: 0, right: width, top: 0, bottom: height };
  const [header, panel, footer] = ["header", "panel", "footer"].map((id) => $(id).getBoundingClientRect());
  const beside = { left: panel.right, right: width, top: 0, bottom: footer.top };
  const above = { left: 0, right: width, top: header.bottom, bottom: panel.top };
  return roomIn(beside) > roomIn(above) ? beside : above;
}

function fit(view) {
  const { canvas } = view.globe, sharpness = Math.min(devicePixelRatio || 1, 2), page = canvas.getBoundingClientRect();
  if (!page.width) return;
  canvas.width = Math.round(page.width * sharpness);
  canvas.height = Math.round(page.height * sharpness);
  const free = freeArea(page);
  view.camera.room = Math.max(40, roomIn(free)) * sharpness;
  view.camera.centre = [((free.left + free.right) / 2) * sharpness, ((free.top + free.bottom) / 2) * sharpness];
  view.changed();
}

// Update the URL fragment periodically, because browsers limit how often it may change.
function keepAddress(view) {
  setInterval(() => {
    if (view.playing || document.activeElement?.type === "range") return;
    const address = addressOf(view);
    if (address !== location.hash) history.replaceState(null, "", address);
  }, ADDRESS_MS);
  // Read the event's URL: the timer may already have overwritten `location.hash`.
  addEventListener("hashchange", (event) => follow(view, new URL(event.newURL).hash));
}

function giveUp(error) {
  const main = document.querySelector("main"), lacking = error.message === "no WebGL2";
  const why = lacking ? "this browser has no WebGL2" : `something went wrong (${error.message})`;
  main.className = "without";
  main.textContent = `The globe cannot be drawn: ${why}.`;
  // Inside a report, shrink the frame so that no empty box remains.
  if (window.frameElement) window.frameElement.style.height = `${main.offsetHeight}px`;
}

async function start() {
  const inside = window !== parent;
  document.body.classList.toggle("inside", inside);
  const globe = new Globe($("globe"), new Camera());
  const scene = await unpackScene(JSON.parse($("manifest").textContent), $("columns").textContent);
  const view = new View(globe, scene, matchMedia("(prefers-reduced-motion: reduce)").matches);
  new ResizeObserver(() => fit(view)).observe(globe.canvas);
  new IntersectionObserver((changes) => view.see(changes.at(-1).isIntersecting)).observe(globe.canvas);
  fit(view);
  control(view);
  if (!inside) {
    follow(view, location.hash);
    keepAddress(view);
  }
  // Expose these to the console, to tests and to live.js.
  Object.assign(window, { view, unpackScene });
}

start().catch(giveUp);
