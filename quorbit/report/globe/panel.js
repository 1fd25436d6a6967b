// The side panel: text about the current block or time, and the curves of replicas that received and committed the
// block.

const CURVE_WIDTH = 300, CURVE_HEIGHT = 100;

function describeBlock(scene, life) {
  const { block } = life, replica = scene.proposer[block], fate = fateOf(scene, block);
  const finality = scene.finality_ms[block];
  const became = {
    final: Number.isNaN(finality) ? "final" : `final after ${lasting(finality)}`,
    stale: "stale: another block took its place",
    unsent: "sent to nobody",
    discarded: "discarded: proposed after the end of its epoch",
    open: scene.goes_on ? "not final yet" : "not final when the run ended",
  }[fate];
  const proposed = `at ${sinceStart(scene, life.at_s, 3)} by replica ${replica} (${scene.names[life.source]})`;
  const content = `${scene.view_names[block]}, ${counted(scene.transactions[block])} transactions`;
  const parent = scene.parent[block] < 0 ? "the genesis block" : blockName(scene, scene.parent[block]);
  say("subject", ["b", fate === "discarded" ? "Block" : `Block ${scene.height[block]}`], " ", ["span", became, fate === "stale" ? "wrong" : ""],
    ["span", proposed], ["span", content], ["span", `${blockName(scene, block)}, child of ${parent}`]);
  say("byzantine", describeByzantine(scene, life));
  drawCurves(scene, life);
}

function describeByzantine(scene, life) {
  if (life.voters.every((host) => scene.honest[host])) return "";
  const counts = "Counts omit Byzantine replicas (red).";
  return scene.honest[scene.proposer[life.block]] ? counts : `${counts} The proposer is one, and may send late.`;
}

function drawCurves(scene, life) {
  const light_ms = Float32Array.from(life.voters, (host) => life.light_ms[scene.member[host]]);
  const curves = { light: scene.link_kind ? light_ms : [], held: life.held_ms, committed: life.committed_ms };
  for (const [name, times_ms] of Object.entries(curves)) {
    $(name).setAttribute("d", coverage(ofHonest(scene, life, times_ms), life.axis));
  }
  const held_ms = ofHonest(scene, life, life.held_ms);
  const quorum = CURVE_HEIGHT * (1 - (scene.quorum ?? 0) / held_ms.length);
  $("quorum").setAttribute("d", scene.quorum && quorum >= 0 ? `M0,${quorum}H${CURVE_WIDTH}` : "");
  drawAxis(life.axis);
  const half_ms = ascending(held_ms)[(held_ms.length - 1) >> 1];
  const half = half_ms === undefined ? "Fewer than half received it" : `Half received it within ${lasting(half_ms)}`;
  $("curves").querySelector("svg").setAttribute("aria-label", `Share of replicas over time. ${half}.`);
}

// Draw the time labels below the curves, and shade each pause that the axis omits.
function drawAxis(axis) {
  const bands = gapsOf(axis).map(([[, from], [, to]]) => [from * CURVE_WIDTH, to * CURVE_WIDTH]);
  $("pauses").setAttribute("d", bands.map(([from, to]) => `M${from},0H${to}V${CURVE_HEIGHT}H${from}z`).join(""));
  const ticks = ticksOf(axis);
  $("marks").setAttribute("d", ticks.map(({ place }) => `M${place * CURVE_WIDTH},${CURVE_HEIGHT}v-6`).join(""));
  say("ticks", ...ticks.reverse().map(({ text }) => ["span", text]));
  ticks.forEach(({ place, from, to }, index) => {
    const { style } = $("ticks").children[index];
    style.left = `${100 * place}%`;
    style.transform = `translateX(${(100 * (from - place)) / (to - from)}%)`;
  });
}

// Return the SVG path of the share of replicas reached over time. Large committees are thinned to a few hundred steps.
function coverage(times_ms, axis) {
  if (!times_ms.length) return "";
  const times = ascending(times_ms).filter((time) => time <= axis.end_ms);
  const every = Math.max(1, Math.floor(times.length / 150));
  let path = `M0,${CURVE_HEIGHT}`;
  times.forEach((time, index) => {
    if (index % every && index < times.length - 1) return;
    const across = placeOf(axis, time) * CURVE_WIDTH, down = (1 - (index + 1) / times_ms.length) * CURVE_HEIGHT;
    path += `H${across.toFixed(1)}V${down.toFixed(1)}`;
  });
  return `${path}H${CURVE_WIDTH}`;
}

function describeMoment(scene, life, now_ms) {
  const passed = (times_ms) => ofHonest(scene, life, times_ms).reduce((count, time) => count + (time <= now_ms), 0);
  const held = passed(life.held_ms), committed = passed(life.committed_ms);
  const honest = ofHonest(scene, life, life.voters).length;
  say("moment", ["b", lasting(now_ms, pieceEndMs(life.axis, now_ms))], " after its proposal", ["br", ""],
    "Received by ", ["b", counted(held), "held"], ` of ${counted(honest)} · committed by `,
    ["b", counted(committed), "committed"]);
}

function describeRun(scene, at_s) {
  const parts = [["b", sinceStart(scene, at_s, 1)], scene.alone ? " after the start" : " into the run"];
  const add = (text, kind) => parts.push(["br", ""], ["span", text, kind]);
  const epoch = epochAt(scene, at_s);
  if (scene.has_epochs && !scene.alone) add(`epoch ${epoch}, since ${sinceStart(scene, scene.epoch_s[epoch], 1)}`);
  if (scene.loads?.length) add(`busiest link ${rate(scene.busiest_mbps[windowAt(scene, at_s)])}`);
  const changes = scene.view_change_s.reduce((count, time) => count + (time <= at_s), 0);
  if (scene.view_change_s.length) add(`${changes} of ${scene.view_change_s.length} view changes so far`);
  for (const { what, target, window_s: [begin_s, end_s = Infinity] } of scene.faults) {
    if (begin_s <= at_s && at_s < end_s) add(`${what.replaceAll("_", " ")}: ${target}`, "wrong");
  }
  say("moment", ...parts);
}

function rate(mbps) {
  const [factor, unit] = mbps >= 1000 ? [1e-3, "Gbit/s"] : mbps >= 0.1 ? [1, "Mbit/s"] : [1e3, "kbit/s"];
  return (mbps * factor).toFixed(2) + SPACE + unit;
}
