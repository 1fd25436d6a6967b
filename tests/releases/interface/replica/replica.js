// my_protocol: each view lasts 4Δ and has a leader, whose block needs two rounds of all-to-all votes.
//
// When a view ends, each replica sends the next leader the certificate it is locked on. Δ later, that leader extends
// the block of the newest certificate it knows. A replica votes to certify the block unless it holds a newer lock. A
// quorum of votes is a certificate: a replica that gets it within the view locks on it and votes to finalize. A quorum
// of those votes commits. Safe if n > 3f: two quorums share an honest replica, which certifies once per view. So a view
// certifies one block, and once a quorum is locked on it, only its descendants can follow.
"use strict";

const { Chain } = require("./chain.js");
const { serve } = require("./quorbit.js");

const VIEW_DELTAS = 4;

const DESCRIPTION = {
  facts: {
    name: "my_protocol",
    shape: { kind: "all_to_all", phases: 2 },
    timeout_deltas: VIEW_DELTAS,
    final_phase: "finalize",
  },
  messages: ["proposal", "vote", "timeout", "fetch", "ancestors"],
  parameters: { block_interval_ms: 0 },
};

class Replica {
  constructor(host, start) {
    this.host = host;
    this.me = start.me;
    this.quorum = start.quorum;
    this.deltaNs = start.delta_ns;
    // The extra nanosecond lets a message that takes exactly Δ arrive in time.
    const timeoutNs = start.timeout_ns ?? Math.round(VIEW_DELTAS * start.delta_ns) + 1;
    this.viewNs = Math.max(timeoutNs, Math.round(start.parameters.block_interval_ms * 1e6));
    this.chain = new Chain(host, start);
    this.tallies = new Map();

    const genesis = { phase: "certify", view: 0, height: 0, block_id: start.genesis.id, signers: [], signatures: [] };
    this.genesisId = start.genesis.id;
    this.proposedView = start.stored.proposed ?? 0;
    this.votedView = start.stored.voted ?? 0;
    this.lock = this.newest = start.stored.lock ?? genesis;
    this.beginView();
  }

  onTimer(name) {
    if (name === "view") this.beginView();
    else if (name === "propose") this.propose();
    else this.chain.onTimer();
  }

  onMessage(sender, message) {
    if (message.type === "vote") this.onVote(sender, message);
    else if (message.type === "proposal") this.onProposal(sender, message);
    else if (message.type === "timeout") this.learn(message.certificate, sender, message);
    else this.chain.onMessage(sender, message);

    for (const each of this.chain.takeReady()) this.onMessage(each.sender, each.message);
  }

  beginView() {
    const { host } = this;
    const view = (this.view = Math.floor(host.nowNs / this.viewNs) + 1);
    const leader = host.leader(view);
    host.entered(view, this.newest.view < view - 1);
    host.setTimer("view", view * this.viewNs - host.nowNs);
    host.send(leader, { type: "timeout", view: view - 1, certificate: this.lock });
    if (leader === this.me && view > this.proposedView) host.setTimer("propose", this.deltaNs);
  }

  propose() {
    const parent = this.chain.get(this.newest.block_id, this.newest.height) ?? this.chain.final;
    const block = this.host.build(parent, this.view);
    this.proposedView = this.view;
    this.host.store("proposed", this.proposedView);
    this.host.broadcast({ type: "proposal", block, certificate: this.newest });
  }

  onProposal(sender, proposal) {
    const { block, certificate } = proposal;
    const extendsCertified = block.parent === certificate.block_id && block.height === certificate.height + 1;
    if (!extendsCertified || block.proposer !== sender || sender !== this.host.leader(block.view)) {
      this.host.reject(sender, "malformed");
      return;
    }
    if (!this.learn(certificate, sender, proposal)) return;
    this.chain.hold(block);
    const respectsLock = certificate.view >= this.lock.view;
    if (block.view === this.view && this.view > this.votedView && respectsLock) {
      this.votedView = this.view;
      this.host.store("voted", this.votedView); // before the vote leaves, so that a restart cannot repeat it
      this.host.report("adopted", block);
      this.vote("certify", block);
    }
  }

  vote(phase, block) {
    this.host.broadcast({ type: "vote", phase, view: this.view, height: block.height, block_id: block.id });
  }

  onVote(sender, vote) {
    const { phase, view, height, block_id } = vote;
    if (height <= this.chain.final.height || !this.chain.getOrWait(block_id, height, sender, vote)) return;
    const key = `${phase} ${view} ${block_id}`;
    if (!this.tallies.has(key)) this.tallies.set(key, { height, votes: new Map() });
    const { votes } = this.tallies.get(key);
    if (votes.has(sender)) return;
    votes.set(sender, vote.signature);
    if (votes.size !== this.quorum) return;
    const signers = [...votes.keys()].sort((a, b) => a - b);
    const signatures = signers.map((signer) => votes.get(signer));
    this.learn({ phase, view, height, block_id, signers, signatures }, sender, vote);
  }

  /** Acts on a certificate. Returns false if it is invalid, or if its message must wait for the certified block. */
  learn(certificate, sender, message) {
    const { phase, view, height, block_id } = certificate;
    const isGenesis = phase === "certify" && view === 0 && block_id === this.genesisId;
    const hasQuorum = new Set(certificate.signers).size >= this.quorum;
    if (!isGenesis && !hasQuorum) {
      this.host.reject(sender, "weak_certificate");
      return false;
    }
    const block = this.chain.getOrWait(block_id, height, sender, message);
    if (!block) return false;
    if (view > this.newest.view) this.newest = certificate;
    if (view === this.view && this.view > this.lock.view) {
      this.lock = certificate;
      this.host.store("lock", certificate);
      this.vote("finalize", block);
    }
    if (phase === "finalize") {
      this.chain.commit(block);
      for (const [key, tally] of this.tallies) {
        if (tally.height <= this.chain.final.height) this.tallies.delete(key);
      }
    }
    return true;
  }
}

serve(DESCRIPTION, Replica);
