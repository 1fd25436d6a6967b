// The earliest possible arrival of a message at each endpoint, counting only propagation delay.

const LIGHT_KM_PER_MS = 299.792458;
const FIBRE = 2;

// Return the rows of the links that are up at a time.
function linksAt(scene, at_s) {
  const standing = [];
  for (let row = 0; row < (scene.link_kind?.length ?? 0); row++) {
    if (scene.link_begin_s[row] <= at_s && at_s < scene.link_end_s[row]) standing.push(row);
  }
  return standing;
}

// Return the delays in ms of these links, from the positions at a time.
function delaysOf(scene, links, at_s) {
  const km = positionsAt(scene, at_s);
  return Float32Array.from(links, (row) => {
    if (scene.link_kind[row] === FIBRE) return scene.link_extra_ms[row];
    const one = 3 * scene.link[2 * row], other = 3 * scene.link[2 * row + 1];
    const length_km = Math.hypot(km[one] - km[other], km[one + 1] - km[other + 1], km[one + 2] - km[other + 2]);
    return length_km / LIGHT_KM_PER_MS + scene.link_extra_ms[row];
  });
}

// Build adjacency lists, as indices into `links`. The links of endpoint p are at first[p] up to first[p + 1].
function linksByPlace(scene, links) {
  const places = scene.names.length, first = new Uint32Array(places + 1), touching = new Uint32Array(2 * links.length);
  for (const row of links) for (const end of [0, 1]) first[scene.link[2 * row + end] + 1]++;
  for (let place = 0; place < places; place++) first[place + 1] += first[place];
  const free = first.slice();
  links.forEach((row, index) => {
    for (const end of [0, 1]) touching[free[scene.link[2 * row + end]]++] = index;
  });
  return { first, touching };
}

// Dijkstra's algorithm: return the delay in ms from `source` to each endpoint, or Infinity if there is no route.
function lightFront(scene, links, delays, source) {
  const { first, touching } = linksByPlace(scene, links);
  const front_ms = new Float32Array(scene.names.length).fill(Infinity);
  const queue = new EarliestFirst();
  front_ms[source] = 0;
  queue.push(0, source);
  while (queue.size) {
    const [at_ms, place] = queue.pop();
    // Routes cannot pass through ground endpoints that do not relay.
    if (at_ms > front_ms[place] || !(scene.relays[place] || place === source)) continue;
    for (let each = first[place]; each < first[place + 1]; each++) {
      const index = touching[each], one = scene.link[2 * links[index]], other = scene.link[2 * links[index] + 1];
      const next = one === place ? other : one, due_ms = Math.fround(at_ms + delays[index]);
      if (due_ms < front_ms[next]) {
        front_ms[next] = due_ms;
        queue.push(due_ms, next);
      }
    }
  }
  return front_ms;
}

// A binary heap of [time, place].
class EarliestFirst {
  #items = [];

  get size() {
    return this.#items.length;
  }

  push(at, place) {
    const items = this.#items;
    let index = items.push(null) - 1;
    while (index && items[(index - 1) >> 1][0] > at) {
      items[index] = items[(index - 1) >> 1];
      index = (index - 1) >> 1;
    }
    items[index] = [at, place];
  }

  pop() {
    const items = this.#items, top = items[0], last = items.pop();
    if (!items.length) return top;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child + 1 < items.length && items[child + 1][0] < items[child][0]) child++;
      if (child >= items.length || items[child][0] >= last[0]) break;
      items[index] = items[child];
      index = child;
    }
    items[index] = last;
    return top;
  }
}
