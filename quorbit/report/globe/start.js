// Entry point: unpack the scene and draw the globe, or show why that failed.

const ADDRESS_MS = 500;

function fit(view) {
  const { canvas } = view.globe, sharpness = Math.min(devicePixelRatio || 1, 2), page = canvas.getBoundingClientRect();
  if (!page.width) return;
  canvas.width = Math.round(page.width * sharpness);
  canvas.height = Math.round(page.height * sharpness);
  // Centre the Earth in the larger free area, beside or above the panel.
  const panel = $("panel").getBoundingClientRect(), footer = $("footer").getBoundingClientRect();
  const top = $("header").getBoundingClientRect().bottom;
  const beside = { left: panel.right, right: page.width, top: 0, bottom: footer.top };
  const above = { left: 0, right: page.width, top, bottom: panel.top };
  const room = ({ left, right, top: begin, bottom }) => Math.min(right - left, bottom - begin) / 2;
  const free = room(beside) > room(above) ? beside : above;
  view.camera.room = Math.max(40, room(free)) * sharpness;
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
