// The view: holds the display state, and paints either one block in slow motion or the whole run with its link loads.

// Playback time in seconds at speed 1, for one block and for the whole run.
const BLOCK_S = 9, RUN_S = 30;
// Speed-up of playback between a block's last reception and its first commit.
const QUIET_PACE = 4;
const LONGEST_FRAME_MS = 80;
const TURNING_MS = 450;

class View {
  mode = "block";
  block_ms = 0;
  run_s = 0;
  speed = 1;
  playing = false;
  // Whether the globe is on the screen: in a report it may be scrolled away.
  #seen = true;
  // The selected endpoint and the endpoint under the mouse; -1 for none.
  chosen = -1;
  hovered = -1;
  // Whether the user has rotated the globe. Until then, the camera follows the proposer.
  turned = false;
  #goal = null;
  #awaited = false;
  #last = 0;
  #painted = { lives: "", links: "" };
  #km = new Float32Array();
  #labels = [];

  constructor(globe, scene, calm) {
    this.globe = globe;
    this.camera = globe.camera;
    this.calm = calm;
    this.take(scene);
    const farthest_km = positionsAt(scene, 0).reduce((most, part) => Math.max(most, Math.abs(part)), EARTH_KM);
    this.camera.distance = 4.2 * (farthest_km / EARTH_KM);
    if (scene.blocks) this.showBlock(typicalBlock(scene));
    else this.showRun(0);
    this.#turnToGoal(Infinity);
    if (calm) this.block_ms = msAt(this.life.axis, 0.25);
    this.play(!calm);
  }

  // Display a scene. In the live view, this is called again with later scenes of the same run.
  // `block` is the row of the block to keep showing, or -1.
  take(scene, block = this.life?.block ?? -1) {
    this.scene = scene;
    this.globe.show(scene);
    this.#labels = makeLabels(scene);
    this.#live(block);
    $("run-time").max = scene.shown_s;
    say("peak", scene.loads?.length ? rate(scene.columns.load.peak_mbps) : "");
    document.querySelector("main").classList.toggle("linked", Boolean(scene.link_kind));
    document.querySelector("main").classList.toggle("alone", scene.alone);
    const oneBlock = document.querySelector("[name=mode][value=block]");
    oneBlock.disabled = !scene.blocks;
    oneBlock.closest("fieldset").hidden &&= !scene.blocks;
    drawRun(scene);
    this.changed();
  }

  #live(block) {
    this.life = block < 0 ? noLife(this.scene) : lifeOf(this.scene, block);
    this.#painted = { lives: "", links: "" };
    if (block >= 0 && this.mode === "block") describeBlock(this.scene, this.life);
  }

  // Request a repaint. No frames are requested while nothing changes, so an idle page uses no CPU.
  changed() {
    if (this.#awaited || !this.#seen) return;
    this.#awaited = true;
    requestAnimationFrame((now) => {
      this.#awaited = false;
      this.#advance(Math.min(now - this.#last, LONGEST_FRAME_MS));
      this.#last = now;
    });
  }

  see(seen) {
    this.#seen = seen;
    this.changed();
  }

  play(playing) {
    this.playing = playing;
    say("play", playing ? "Pause" : "Play");
    this.changed();
  }

  showBlock(block) {
    if (!this.scene.blocks) return;
    this.#setMode("block");
    this.#live(block);
    this.block_ms = 0;
    this.run_s = this.life.at_s;
    drawChosen(this.scene, block);
    if (!this.turned) this.#lookAt(this.life.source);
    this.changed();
  }

  // Show the next block in order of proposal, or the previous block if `by` is -1.
  step(by) {
    const { blocks } = this.scene;
    this.showBlock((this.life.block + by + blocks) % blocks);
  }

  showRun(at_s) {
    this.#setMode("run");
    this.run_s = at_s;
    const [subject, meaning] = this.scene.alone
      ? ["The network", `Lines are inter-satellite links${this.scene.stations ? "; fainter ones lead to ground stations" : ""}.`]
      : ["The whole run", "A link's colour shows its load in the busier direction."];
    say("subject", ["b", subject], ["span", meaning, "of-links"]);
    this.changed();
  }

  #setMode(mode) {
    this.mode = mode;
    document.querySelector("main").dataset.mode = mode;
    document.querySelector(`[name=mode][value=${mode}]`).checked = true;
  }

  choose(place) {
    this.chosen = place;
    this.changed();
  }

  // Select an endpoint and rotate the globe towards it.
  showPlace(place) {
    this.choose(place);
    this.#lookAt(place);
  }

  lookFrom(longitude, latitude, distance) {
    Object.assign(this.camera, { longitude, latitude, distance });
    this.camera.turn(0, 0);
    this.camera.approach(1);
    this.turned = true;
    this.#goal = null;
    this.changed();
  }

  turn(east, north) {
    this.camera.turn(east, north);
    this.turned = true;
    this.#goal = null;
    this.changed();
  }

  approach(factor) {
    this.camera.approach(factor);
    this.changed();
  }

  // Return the endpoint within `reach` pixels of a point on the page, or -1.
  placeAt(x, y, reach) {
    const scale = this.globe.canvas.width / this.globe.canvas.clientWidth;
    return this.camera.nearest(this.#km, [x * scale, y * scale], reach * scale);
  }

  get at_s() {
    const at_s = this.mode === "block" ? this.life.at_s + this.block_ms / 1e3 : this.run_s;
    return Math.min(at_s, this.scene.shown_s);
  }

  // The hosts that vote on the block shown or, when the whole run is shown, at the current time.
  get voters() {
    return this.mode === "block" ? this.life.voters : votersOf(this.scene, epochAt(this.scene, this.at_s));
  }

  #lookAt(place) {
    const km = positionsAt(this.scene, this.at_s), [x, y, z] = km.subarray(3 * place);
    // Aim slightly beside the endpoint, so that the block's spread is visible too.
    this.#goal = [Math.atan2(y, x) + 0.25, 0.75 * Math.atan2(z, Math.hypot(x, y)) + 0.1];
  }

  #advance(passed_ms) {
    if (this.playing) {
      this.#playOn(passed_ms * this.speed);
      this.changed();
    }
    this.#turnToGoal(passed_ms);
    if (this.globe.canvas.clientWidth) this.#paint();
  }

  #playOn(passed_ms) {
    if (this.mode === "block") {
      const { axis, quiet_ms: [begin_ms, end_ms] } = this.life, quiet = begin_ms < this.block_ms && this.block_ms < end_ms;
      const place = placeOf(axis, this.block_ms) + ((quiet ? QUIET_PACE : 1) * passed_ms) / (1e3 * BLOCK_S);
      // A served chain makes blocks faster than they are played, so playback skips to its latest final block.
      const latest = place > 1 && this.scene.open_ended ? this.scene.final.lastIndexOf(1) : -1;
      if (latest >= 0) this.showBlock(latest);
      else if (place > 1) this.step(1);
      else this.block_ms = msAt(axis, place);
    } else this.run_s = (this.run_s + ((passed_ms / 1e3) * this.scene.shown_s) / RUN_S) % this.scene.shown_s;
  }

  #turnToGoal(passed_ms) {
    if (!this.#goal) return;
    const { camera } = this, [longitude, latitude] = this.#goal, circle = 2 * Math.PI;
    const east = ((((longitude - camera.longitude) % circle) + 1.5 * circle) % circle) - circle / 2;
    const north = latitude - camera.latitude, share = this.calm ? 1 : 1 - Math.exp(-passed_ms / TURNING_MS);
    camera.turn(east * share, north * share);
    if (Math.abs(east) + Math.abs(north) < 0.003 || this.calm) this.#goal = null;
    this.changed();
  }

  #paint() {
    const { scene, life, mode, at_s } = this, inBlock = mode === "block";
    const down = downAt(scene, at_s), lives = `${life.block} ${inBlock || epochAt(scene, at_s)} ${down}`;
    if (lives !== this.#painted.lives) {
      this.globe.setLives(livesOf(scene, life, this.voters, down));
      this.#painted.lives = lives;
    }
    this.#setLinks(at_s);
    this.#km = this.globe.paint(at_s, inBlock ? this.block_ms : -1, !inBlock && !scene.alone);
    if (inBlock) describeMoment(scene, life, this.block_ms);
    else describeRun(scene, at_s);
    $("block-time").value = placeOf(life.axis, this.block_ms);
    $("block-time").setAttribute("aria-valuetext", lasting(this.block_ms, pieceEndMs(life.axis, this.block_ms)));
    $("run-time").value = at_s;
    $("run-time").setAttribute("aria-valuetext", inBlock ? `block ${scene.height[life.block]}` : sinceStart(scene, at_s, 1));
    placeLabels(this.#labels, this.globe, this.#km);
    this.#mark();
  }

  // Upload the links to the GPU again if the set of links or, in run mode, their loads have changed.
  #setLinks(at_s) {
    const { scene, life } = this;
    if (!scene.link_kind) return;
    if (this.mode === "block") {
      if (this.#painted.links === `block ${life.block}`) return;
      this.#painted.links = `block ${life.block}`;
      // Draw only the fibre links that the block can use; the rest would hide the map.
      const used = life.links.map((_, index) => index).filter((index) => this.#carries(life.links[index]));
      const [rows, delays] = [life.links, life.delays].map((all) => used.map((index) => all[index]));
      this.globe.setLinks(rows, delays, used.map(() => 0));
      return;
    }
    const links = linksAt(scene, at_s), window = scene.loads.length ? windowAt(scene, at_s) : -1;
    const painted = `run ${window} ${links.length} ${links[links.length - 1]}`;
    if (painted === this.#painted.links) return;
    this.#painted.links = painted;
    const mbps = window < 0 ? new Float32Array(scene.link_kind.length) : loadsIn(scene, window);
    const peak = scene.columns.load.peak_mbps;
    this.globe.setLinks(links, links.map(() => 0), links.map((link) => Math.sqrt(mbps[link] / peak)));
  }

  #carries(link) {
    const { scene, life } = this, ends = [scene.link[2 * link], scene.link[2 * link + 1]];
    return scene.link_kind[link] !== FIBRE || ends.some((place) => scene.relays[place] || place === life.source);
  }

  // Draw a ring around the hovered or selected endpoint, with a tooltip of its details.
  #mark() {
    const place = this.hovered >= 0 ? this.hovered : this.chosen, { scene, life } = this;
    const seen = place >= 0 ? this.camera.projector()(this.#km, 3 * place) : null;
    $("mark").hidden = $("tag").hidden = !seen;
    if (!seen) return;
    const scale = this.globe.canvas.clientWidth / this.globe.canvas.width, [x, y] = seen.map((part) => part * scale);
    say("tag", ["b", scene.names[place]], ...this.#facts(place).map((fact) => ["span", fact]));
    const { offsetWidth, offsetHeight } = $("tag");
    const canvas = this.globe.canvas.getBoundingClientRect();
    const bottom = Math.min(canvas.bottom, $("footer").getBoundingClientRect().top) - canvas.top;
    const left = Math.min(x + 16, canvas.width - offsetWidth - 8), top = Math.min(y + 16, bottom - offsetHeight - 8);
    $("mark").style.transform = `translate(${x}px, ${y}px)`;
    $("tag").style.transform = `translate(${left}px, ${top}px)`;
  }

  #facts(place) {
    const { scene, life, at_s } = this, members = membersAt(scene, place, this.voters);
    const facts = [members || (scene.relays[place] ? "relays messages" : "not involved")];
    if (downAt(scene, at_s).includes(place)) facts.push("down");
    if (this.mode !== "block") return facts;
    const seat = life.voters.findIndex((host) => scene.member[host] === place);
    const after = (what, ms) => (Number.isFinite(ms) ? facts.push(`${what} after ${lasting(ms)}`) : 0);
    after(scene.contacts_ms ? "reachable" : "earliest arrival", life.light_ms[place]);
    if (seat < 0) return facts;
    if (!scene.honest[life.voters[seat]]) facts.push("Byzantine in this run");
    after("received", life.held_ms[seat]);
    after("committed", life.committed_ms[seat]);
    return facts;
  }
}

// Return the final block with the median finality or, if none is final, the block that most replicas received.
function typicalBlock(scene) {
  const blocks = Array.from(scene.height.keys());
  const steady = blocks.filter((block) => scene.proposed_s[block] >= scene.warm_up_s[0]);
  const final = steady.filter((block) => scene.final[block] && !Number.isNaN(scene.finality_ms[block]));
  final.sort((one, other) => scene.finality_ms[one] - scene.finality_ms[other]);
  if (final.length) return final[(final.length - 1) >> 1];
  const holders = (block) => ascending(ofBlock(scene, scene.held_ms, block)).length;
  return blocks.reduce((best, block) => (holders(block) > holders(best) ? block : best), 0);
}
