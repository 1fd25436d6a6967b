// The names of ground stations, written beside them on the globe.

// With more stations than this, their names would hide the map; hovering still shows each.
const MOST_LABELLED = 60;
// Distance from a station to its name, and the approximate size of a name's letters, in pixels.
const LABEL_GAP = 7, LETTER_WIDTH = 7, LETTER_HEIGHT = 14;

// Create a label for each station of a scene. A site with an antenna and a fibre endpoint gets one label.
function makeLabels(scene) {
  const places = new Map();
  for (let place = scene.satellites_shown; place < scene.names.length; place++) {
    places.set(scene.names[place].replace(/^\w+\//, ""), place);
  }
  const labels = [...(places.size <= MOST_LABELLED ? places : [])].map(([name, place]) => {
    const element = Object.assign(document.createElement("span"), { textContent: name, hidden: true });
    return { place, element, width: LETTER_WIDTH * name.length };
  });
  $("labels").replaceChildren(...labels.map((label) => label.element));
  return labels;
}

// Move each label to its station. Hide a label if the Earth hides its station, or if it would cover an earlier label.
function placeLabels(labels, globe, km) {
  const project = globe.camera.projector(), scale = globe.canvas.clientWidth / globe.canvas.width, taken = [];
  for (const { place, element, width } of labels) {
    const [x, y] = project(km, 3 * place)?.map((part) => part * scale) ?? [];
    const covers = ([left, top, right]) => x < right && x + width > left && Math.abs(y - top) < LETTER_HEIGHT;
    element.hidden = x === undefined || taken.some(covers);
    if (element.hidden) continue;
    taken.push([x, y, x + width]);
    element.style.transform = `translate(${x + LABEL_GAP}px, ${y - LETTER_HEIGHT / 2}px)`;
  }
}
