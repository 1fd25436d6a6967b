// The connection to Quorbit: reads events from stdin and writes effects to stdout, one JSON line each.
// A protocol needs no changes here. `quorbit schema replica` describes every line.
"use strict";

const fs = require("node:fs");

const FORMAT = 1;
const NEWLINE = 10;

const chunk = Buffer.alloc(1 << 16);
let unread = Buffer.alloc(0);

/** Returns the next line of stdin as an object, or null at the end of the input. */
function readLine() {
  let end;
  while ((end = unread.indexOf(NEWLINE)) < 0) {
    const begun = unread.length ? Buffer.from(unread) : null; // a copy, because the next read overwrites `chunk`
    const size = fs.readSync(0, chunk);
    if (size === 0) return null;
    unread = begun ? Buffer.concat([begun, chunk.subarray(0, size)]) : chunk.subarray(0, size);
  }
  const line = unread.toString("utf8", 0, end);
  unread = unread.subarray(end + 1);
  return JSON.parse(line);
}

function writeLine(value) {
  const line = Buffer.from(JSON.stringify(value) + "\n");
  for (let written = 0; written < line.length; ) written += fs.writeSync(1, line, written);
}

function ask(question) {
  writeLine(question);
  return readLine();
}

/** The services of Quorbit for one replica. Effects are carried out in order, after the handler has returned. */
class Host {
  nowNs = 0;
  effects = [];

  /** Returns the replica that leads a view. */
  leader(view) {
    return ask({ ask: "leader", view }).leader;
  }

  /** Returns a new child of a block, filled with pending transactions. */
  build(parent, view) {
    return ask({ ask: "build", parent: parent.id, view }).block;
  }

  send(to, message) {
    this.effects.push({ do: "send", to, message });
  }

  /** Sends a message to all replicas, including this one. */
  broadcast(message) {
    this.effects.push({ do: "send", message });
  }

  setTimer(name, afterNs) {
    this.effects.push({ do: "set_timer", name, after_ns: afterNs });
  }

  cancelTimer(name) {
    this.effects.push({ do: "cancel_timer", name });
  }

  /** Stores a JSON value, which the start event after a crash returns. */
  store(key, value) {
    this.effects.push({ do: "store", key, value });
  }

  entered(view, timedOut) {
    this.effects.push({ do: "entered", view, timed_out: timedOut });
  }

  /** Reports that a block was "proposed", "held", "adopted" or "committed". A held block survives a crash. */
  report(fact, block) {
    this.effects.push({ do: fact, block_id: block.id });
  }

  /** Reports a number of the protocol's own, which the run stores and draws. */
  measure(name, value) {
    this.effects.push({ do: "measured", name, value });
  }

  reject(sender, reason) {
    this.effects.push({ do: "rejected", from: sender, reason });
  }
}

/** Answers events until the input ends. Each start event creates `new Replica(host, event)`. */
function serve(description, Replica) {
  const seats = new Map();
  for (let event = readLine(); event !== null; event = readLine()) {
    if (event.event === "hello") {
      writeLine({ format: FORMAT, ...description });
      continue;
    }
    if (event.event === "start") seats.set(event.seat, { host: new Host() });
    const seat = seats.get(event.seat);
    seat.host.nowNs = event.now_ns;
    if (event.event === "start") seat.replica = new Replica(seat.host, event);
    else if (event.event === "timer") seat.replica.onTimer(event.name);
    else seat.replica.onMessage(event.from, event.message);
    writeLine(seat.host.effects.splice(0));
  }
}

module.exports = { serve };
