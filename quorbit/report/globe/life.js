// The history of one block: at each endpoint, its earliest possible arrival, its reception and its commit.

const NEVER_MS = 1e9;

function lifeOf(scene, block) {
  const at_s = scene.proposed_s[block], source = scene.member[scene.proposer[block]];
  const links = linksAt(scene, at_s), delays = delaysOf(scene, links, scene.updated_s[block]);
  const light_ms = scene.contacts_ms ? contactFront(scene, block) : lightFront(scene, links, delays, source);
  const held_ms = ofBlock(scene, scene.held_ms, block), committed_ms = ofBlock(scene, scene.committed_ms, block);
  const held = ascending(held_ms), committed = ascending(committed_ms);
  // Between the last replica that gets the block and the first that commits it, there is little to see.
  const quiet_ms = [held[held.length - 1], committed[0]], axis = axisOf(toldOf(held, committed, scene.finality_ms[block]));
  const voters = scene.voters ? ofBlock(scene, scene.voters, block) : votersOf(scene, 0);
  return { block, at_s, source, voters, links, delays, light_ms, held_ms, committed_ms, quiet_ms, axis };
}

// For store-and-forward networks: the block's earliest arrival at each replica, counting only the waits for contacts.
function contactFront(scene, block) {
  const front_ms = new Float32Array(scene.names.length).fill(Infinity);
  ofBlock(scene, scene.contacts_ms, block).forEach((ms, replica) => {
    if (!Number.isNaN(ms)) front_ms[scene.member[replica]] = ms;
  });
  return front_ms;
}

// Return an empty history, for scenes without blocks.
function noLife(scene) {
  const never = new Float32Array(scene.seats).fill(NaN), dark = new Float32Array(scene.names.length).fill(Infinity);
  const came = { voters: votersOf(scene, 0), light_ms: dark, held_ms: never, committed_ms: never };
  return { ...came, block: -1, at_s: 0, source: -1, links: [], delays: [], quiet_ms: [], axis: axisOf([]) };
}

// Return the sorted times that a block's axis must cover. They include its finality, but not replicas that were down
// for minutes.
function toldOf(held, committed, finality_ms) {
  const typical = committed[committed.length >> 1] ?? 0;
  if (!typical) return held;
  const last = Math.max(Math.min(committed[committed.length - 1], 3 * typical), finality_ms || 0);
  return ascending([...held, ...committed, finality_ms]).filter((time) => time <= last);
}

// Keep the honest voters' entries of values by seat. Only they count in the metrics, and others need not report.
function ofHonest(scene, life, values) {
  return values.filter((_, seat) => scene.honest[life.voters[seat]]);
}

function ascending(values) {
  return Float32Array.from(values).filter((value) => !Number.isNaN(value)).sort();
}

// Pack each endpoint's state for the shaders; see place.vert. `voters` are the hosts to draw as the committee.
function livesOf(scene, life, voters, down) {
  const lives = new Float32Array(4 * scene.names.length);
  const known = (value) => (Number.isFinite(value) ? value : NEVER_MS);
  // A Byzantine proposer may withhold its block, and a run does not record when it sent it. So no front leaves it.
  const hasFront = life.block < 0 || scene.honest[scene.proposer[life.block]];
  for (let place = 0; place < scene.names.length; place++) {
    const role = place < scene.satellites_shown ? ROLE.relay : ROLE.ground;
    lives.set([hasFront ? known(life.light_ms[place]) : NEVER_MS, -1, -1, role], 4 * place);
  }
  for (const host of scene.followers) lives[4 * scene.member[host] + 3] = ROLE.follower;
  for (let seat = 0; seat < scene.seats; seat++) {
    const place = scene.member[voters[seat]], held = known(life.held_ms[seat]);
    // If replicas forward blocks themselves, they do so when they receive them.
    const honest = scene.honest[voters[seat]], leaves = scene.floods && honest ? held : lives[4 * place];
    const role = place === life.source ? ROLE.proposer : honest ? ROLE.member : ROLE.byzantine;
    lives.set([leaves, held, known(life.committed_ms[seat]), role], 4 * place);
  }
  for (const place of down) lives[4 * place + 3] = ROLE.down;
  return lives;
}

// Return the endpoints that are down at a time.
function downAt(scene, at_s) {
  return Array.from(scene.down).filter((_, row) => scene.down_begin_s[row] <= at_s && at_s < scene.down_end_s[row]);
}
