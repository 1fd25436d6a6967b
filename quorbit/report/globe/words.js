// Formatting of numbers and names for display.

const $ = (id) => document.getElementById(id);

// A no-break space keeps a number and its unit on one line.
const SPACE = "\u00a0";

// Return [size in ms, name] of the unit for a time, at least ms. TIME_UNITS comes from quorbit/time_units.py.
function unitOf(ms) {
  return TIME_UNITS.filter(([least_ms]) => least_ms <= Math.max(ms, 1)).pop()[1];
}

// Format a time. If `longest_ms` is ten minutes or more, use its unit, so that the unit rarely changes during playback.
function lasting(ms, longest_ms = ms) {
  const [unit_ms, name] = unitOf(longest_ms >= 600_000 ? longest_ms : ms);
  const digits = unit_ms === 1 && ms >= 100 ? counted(ms) : (ms / unit_ms).toFixed(unit_ms > 60_000 ? 2 : 1);
  return digits + SPACE + name;
}

// Format a time since the start of the run, in one unit for the whole scene: seconds or larger.
function sinceStart(scene, at_s, digits) {
  const [unit_ms, name] = unitOf(Math.max(10_000, 1e3 * scene.shown_s));
  return ((1e3 * at_s) / unit_ms).toFixed(digits) + SPACE + name;
}

function counted(number) {
  return Math.round(number).toLocaleString("en");
}

// Replace an element's children with strings and [tag, text, class] elements. Names come from scenarios, so they are
// never parsed as HTML.
function say(id, ...parts) {
  $(id).replaceChildren(...parts.map((part) => {
    if (typeof part === "string") return part;
    const [tag, text, kind = ""] = part, made = document.createElement(tag);
    made.textContent = text;
    if (kind) made.className = kind;
    return made;
  }));
}

function blockName(scene, block) {
  return scene.block_name[block].toString(16).padStart(8, "0");
}

// Describe the hosts and clients at an endpoint, given the current voters: "replicas 3, 7", "follower 20", "a client".
function membersAt(scene, place, voters) {
  const replicas = [], others = [], clients = [];
  scene.member.forEach((at, member) => {
    if (at !== place) return;
    if (member >= scene.replicas) clients.push(member);
    else if (voters.includes(member)) replicas.push(member);
    else others.push(scene.followers.includes(member) ? `follower ${member}` : `replica ${member} (not voting now)`);
  });
  const named = replicas.length > 1 ? `replicas ${replicas.join(", ")}` : `replica ${replicas[0]}`;
  return [replicas.length ? named : "", ...others, clients.length ? "a client" : ""].filter(Boolean).join(" and ");
}
