// Moves the lines and dots of the figure "messages" to the block that the reader picks, within matplotlib's own axes.

(async () => {
  const find = (name) => document.getElementById(`messages-${name}`);
  const data = JSON.parse(find("data").textContent);
  const log = await unpackColumns(data.columns, find("columns").textContent);
  const sent = new Float64Array(log.since_last.length);  // in ms since the run's start
  log.since_last.reduce((steps, more, message) => {
    sent[message] = (steps + more) * data.step;
    return steps + more;
  }, 0);

  const svg = find("title").ownerSVGElement, lanes = data.lanes.length;
  const [x0, x1, y0, y1] = svg.dataset.scale.split(" ").map(Number);
  const groups = [...svg.querySelectorAll("g[id]")].map((group) => [group.id.replace("messages-", ""), group]);
  const drawn = groups.filter(([name]) => /^(own|others|lost|dots)/.test(name))
    .map(([name, group]) => [name, [...group.querySelectorAll("path")].find((path) => !path.closest("defs"))]);
  const ticks = [...find("time").querySelectorAll("text")]
    .map((text) => [text, Number(text.textContent.replaceAll(",", ""))]).filter(([, value]) => !Number.isNaN(value));

  function draw(block) {
    const begin = log.begin[block], end = log.end[block];
    const [held, final] = [log.held, log.final].map((times) => times.subarray(block * lanes, (block + 1) * lanes));
    // A longer block gets another scale: the axis stays, and its numbers are multiplied.
    const scale = [0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 1000].find((each) => end <= 1.001 * each * data.most) ?? 1e4;
    const point = (ms, lane) => `${(x0 + x1 * ms / (data.axis_ms * scale)).toFixed(1)} ${(y0 + y1 * lane).toFixed(1)}`;
    const rank = (slot) => (Number.isNaN(held[slot]) ? Infinity : held[slot]);
    const order = [...held.keys()].sort((one, other) => (rank(one) < rank(other) ? -1 : rank(one) > rank(other) ? 1 : one - other));
    const lane = new Array(lanes + 1).fill(0);
    order.forEach((slot, place) => { lane[slot] = place; });

    const marks = {};
    const mark = (name, path) => (marks[name] ??= []).push(path);
    for (let message = 0; message < sent.length; message++) {
      const after = sent[message] - begin, own = log.about[message] === block;
      if (after < -data.step || after > end || (log.sender[message] === lanes && !own)) continue;
      const lost = Number.isNaN(log.travel[message]), part = lost ? data.stub : 1;
      const from = lane[log.sender[message]], to = from + part * (lane[log.target[message]] - from);
      const arrival = after + part * (lost ? data.typical : log.travel[message]);
      mark(lost ? "lost" : `${own ? "own" : "others"}${log.kind[message]}`, `M${point(after, from)}L${point(arrival, to)}`);
    }
    for (const [name, times] of [["dots-held", held], ["dots-final", final]])
      times.forEach((ms, slot) => { if (ms <= end + data.step) mark(name, `M${point(ms, lane[slot])}h0`); });
    for (const [name, path] of drawn) path.setAttribute("d", (marks[name] ?? []).join(""));

    for (const [text, value] of ticks) text.textContent = (value * scale).toLocaleString("en", { maximumFractionDigits: 3 });
    order.forEach((slot, place) => { if (find(`lane${place}`)) find(`lane${place}`).firstChild.textContent = data.lanes[slot]; });
    const [clock_ms, clock] = data.clock;
    const after = (begin / clock_ms).toLocaleString("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });
    find("title").firstChild.textContent = `Block ${log.height[block]} from ${data.names[log.proposer[block]]} at ${after} ${clock}`;
  }

  const slider = find("picker").querySelector("input");
  const say = () => slider.setAttribute("aria-valuetext", find("title").textContent);
  slider.addEventListener("input", () => { draw(log.unrivalled[slider.valueAsNumber]); say(); });
  say();
  find("picker").hidden = false;
})();
