// A replica's blocks. A message about a missing block waits here while the block is fetched from other replicas.
"use strict";

const BLOCKS_PER_ANSWER = 64;
const TRANSACTIONS_PER_ANSWER = 256; // keeps answers short on slow links
const ROUNDS = 3; // how often each replica is asked for a block before the fetch is abandoned

class Chain {
  constructor(host, start) {
    this.host = host;
    this.me = start.me;
    this.n = start.n;
    this.deltaNs = start.delta_ns;
    this.blocks = new Map([start.genesis, ...start.blocks].map((block) => [block.id, block]));
    this.final = this.blocks.get(start.stored.final) ?? start.genesis;
    this.missing = new Map(); // by height and id, because a Byzantine replica may claim a wrong height
    this.ready = [];
  }

  /** Returns the block with this id and height, or undefined. The replica has all ancestors of such a block. */
  get(id, height) {
    const block = this.blocks.get(id);
    return block?.height === height ? block : undefined;
  }

  /** Returns a block like `get`. If it is missing, it is fetched, and `takeReady` returns the message afterwards. */
  getOrWait(id, height, sender, message) {
    const block = this.get(id, height);
    if (!block) this.want(id, height, sender).waiting.push({ sender, message });
    return block;
  }

  /** Returns and forgets the messages whose blocks have arrived. */
  takeReady() {
    return this.ready.splice(0);
  }

  /** Adds a block whose parent the replica has, and any fetched descendants that were waiting for it. */
  hold(first) {
    const pending = [first];
    for (const block of pending) {
      if (this.blocks.has(block.id)) continue;
      this.blocks.set(block.id, block);
      this.host.report("held", block);
      const key = `${block.height} ${block.id}`;
      const entry = this.missing.get(key);
      if (!entry) continue;
      this.missing.delete(key);
      pending.push(...entry.children);
      this.ready = entry.waiting.concat(this.ready); // newest block first, so that a late replica skips old views
    }
  }

  /** Commits a block and its ancestors. */
  commit(block) {
    if (block.height <= this.final.height) return;
    const fresh = [];
    for (let each = block; each.height > this.final.height; each = this.blocks.get(each.parent)) fresh.push(each);
    for (const each of fresh.reverse()) this.host.report("committed", each);
    this.final = block;
    this.host.store("final", block.id);
  }

  /** Returns the entry of a missing block. The block is probably in transit, so the first request waits for Δ. */
  want(id, height, peer) {
    const key = `${height} ${id}`;
    if (this.missing.size === 0) this.host.setTimer("fetch", this.deltaNs);
    if (!this.missing.has(key)) {
      const dueNs = this.host.nowNs + this.deltaNs;
      this.missing.set(key, { id, height, peer, dueNs, requests: 0, block: null, waiting: [], children: [] });
    }
    return this.missing.get(key);
  }

  /** Asks the next replica for each block that is overdue. */
  onTimer() {
    for (const [key, entry] of this.missing) {
      if (entry.block) {
        // The block itself has arrived. It is fetched again only if the fetch of its parent was abandoned.
        if (!this.missing.has(`${entry.height - 1} ${entry.block.parent}`)) this.missing.delete(key);
      } else if (entry.requests >= ROUNDS * this.n) this.missing.delete(key);
      else if (entry.dueNs <= this.host.nowNs) this.request(entry);
    }
    if (this.missing.size > 0) this.host.setTimer("fetch", this.deltaNs);
  }

  request(entry) {
    if (entry.peer === this.me) entry.peer = (entry.peer + 1) % this.n;
    // The answer can stop at the next lower block that is final or is being fetched.
    let above = Math.min(this.final.height, entry.height - 1);
    for (const { height } of this.missing.values()) {
      if (height > above && height < entry.height) above = height;
    }
    this.host.send(entry.peer, { type: "fetch", block_id: entry.id, height: entry.height, above });
    entry.requests += 1;
    entry.peer = (entry.peer + 1) % this.n;
    entry.dueNs = this.host.nowNs + 4 * this.deltaNs;
  }

  onMessage(sender, message) {
    if (message.type === "fetch") this.onFetch(sender, message);
    else this.onAncestors(sender, message.blocks);
  }

  onFetch(sender, fetch) {
    const blocks = [];
    let block = this.get(fetch.block_id, fetch.height);
    let transactions = 0;
    while (block?.height > Math.max(0, fetch.above)) {
      blocks.push(block);
      transactions += block.transactions;
      if (blocks.length === BLOCKS_PER_ANSWER || transactions >= TRANSACTIONS_PER_ANSWER) break;
      block = this.blocks.get(block.parent);
    }
    if (blocks.length > 0) this.host.send(sender, { type: "ancestors", blocks });
  }

  onAncestors(sender, blocks) {
    let parent = null;
    for (const block of blocks) {
      const entry = this.missing.get(`${block.height} ${block.id}`);
      if (!entry || entry.block) break;
      if (this.get(block.parent, block.height - 1)) {
        this.hold(block);
        return;
      }
      entry.block = block;
      parent = this.want(block.parent, block.height - 1, sender);
      parent.children.push(block);
    }
    if (parent && !parent.block && parent.requests === 0) this.request(parent);
  }
}

module.exports = { Chain };
