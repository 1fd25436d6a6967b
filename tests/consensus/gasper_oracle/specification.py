"""Replays traces into Ethereum's executable specification, and compares every answer: `make specification`.

This runs in an environment of its own, without Quorbit. The specification's fork choice and state transition (Fulu,
minimal preset) run unchanged. Only the duties, the clock's unit, signatures and the availability of blobs are replaced,
and for speed, ancestors are cached, and a block without siblings is not weighed.
"""

import json
import sys
from collections import defaultdict
from pathlib import Path
from types import SimpleNamespace

from eth_consensus_specs.fulu import minimal as spec
from eth_consensus_specs.test.helpers.block import build_empty_block
from eth_consensus_specs.test.helpers.fork_choice import get_genesis_forkchoice_store
from eth_consensus_specs.test.helpers.genesis import create_genesis_state
from eth_consensus_specs.utils import bls

VALIDATORS = 32
SLOT_S = 10_000
"""The specification's clock counts whole seconds, so this makes each a basis point of a slot."""


def adapt_specification():
    weigh, find_ancestor, ancestors = spec.get_weight, spec.get_ancestor, {}

    def cached_ancestor(store, node, slot):
        if (key := (bytes(node.root), int(slot))) not in ancestors:
            ancestors[key] = find_ancestor(store, node, slot)
        return ancestors[key]

    def weigh_rivals(store, node):
        parent = store.blocks[node.root].parent_root
        return weigh(store, node) if sum(each.parent_root == parent for each in store.blocks.values()) > 1 else 0

    bls.bls_active = False
    spec.config = spec.config._replace(SLOT_DURATION_MS=spec.Uint64(1000 * SLOT_S))
    spec.is_data_available = lambda *_: True
    spec.get_weight, spec.get_ancestor = weigh_rivals, cached_ancestor
    spec.get_committee_count_per_slot = lambda state, epoch: spec.Uint64(1)
    spec.get_beacon_proposer_index = lambda state: spec.ValidatorIndex(state.slot % VALIDATORS)
    spec.get_attesting_indices = spec._get_attesting_indices  # its cache assumes that RANDAO decides the committees


class Replay:
    def __init__(self, committees, steps):
        self._members = [[each for each in range(VALIDATORS) if mask >> each & 1] for mask in committees]
        spec.get_beacon_committee = lambda state, slot, index: [*map(spec.ValidatorIndex, self._members[slot])]
        stake = spec.MIN_ACTIVATION_BALANCE
        self._store = get_genesis_forkchoice_store(spec, create_genesis_state(spec, [stake] * VALIDATORS, stake))
        self._roots = {"genesis": self._store.justified_checkpoint.root}
        self._siblings = defaultdict(set)
        for step in steps:
            if "block" in step:
                self._siblings[step["parent"]].add(step["block"])

    def take(self, step):
        """Apply one step, and return the specification's answer."""
        store, (slot, bps) = self._store, step["at"]
        spec.on_tick(store, store.genesis_time + slot * SLOT_S + bps)
        answer = {}
        try:
            if "block" in step:
                self._add_block(step)
            elif "vote" in step:
                spec.on_attestation(store, self._attestation(*step["vote"]), is_from_block=step["in_block"])
        except AssertionError, KeyError:  # how the specification refuses
            answer["refused"] = True
        names, head = {root: name for name, root in self._roots.items()}, spec.get_head(store)
        answer["head"] = names[head.root]
        for key, checkpoint in (("justified", store.justified_checkpoint), ("final", store.finalized_checkpoint)):
            answer[key] = [int(checkpoint.epoch), names[checkpoint.root]]
        if "build_on" in step["answer"]:
            parent = head if answer["head"] == "genesis" else spec.get_proposer_head(store, head, spec.Slot(slot))
            answer["build_on"] = names[parent.root]
        return answer

    def _root(self, name):
        """Return a block's root. Votes may name blocks that have not arrived."""
        return self._roots.get(name) or spec.Root(name.encode().ljust(32))

    def _attestation(self, slot, head, source, target, validators):
        data = spec.AttestationData(
            slot=slot,
            beacon_block_root=self._root(head),
            # A state gives the checkpoint of epoch 0 a root of zeros.
            source=spec.Checkpoint(epoch=source[0], root=self._root(source[1]) if source[0] else spec.Root()),
            target=spec.Checkpoint(epoch=target[0], root=self._root(target[1])),
        )
        bits = [bool(validators >> each & 1) for each in self._members[slot]]
        if sum(bits) != validators.bit_count():
            raise ValueError(f"a voter is not on the committee of slot {slot}")
        attestation = spec.Attestation(data=data, aggregation_bits=bits)
        attestation.committee_bits[0] = True
        return attestation

    def _add_block(self, step):
        before = self._store.block_states[self._roots[step["parent"]]].copy()
        spec.process_slots(before, step["slot"])
        block = build_empty_block(spec, before, step["slot"])
        for vote in step["votes"]:
            block.body.attestations.append(self._attestation(*vote))
        # Ties go to the higher hash, so the graffiti varies until siblings sort as in the trace.
        rivals = sorted(self._siblings[step["parent"]])
        for graffiti in range(sys.maxsize):
            block.body.graffiti, after = graffiti.to_bytes(32), before.copy()
            spec.process_block(after, block)
            block.state_root = after.hash_tree_root()
            if block.hash_tree_root()[0] * len(rivals) // 256 == rivals.index(step["block"]):
                break
        spec.on_block(self._store, spec.SignedBeaconBlock(message=block))
        root = self._roots[step["block"]] = block.hash_tree_root()
        # Plain fields are much faster to read than the block's Merkle tree.
        fields = ("slot", "parent_root", "proposer_index")
        self._store.blocks[root] = SimpleNamespace(**{name: getattr(block, name) for name in fields})


def agrees(path):
    first, *steps = map(json.loads, path.read_text(encoding="utf-8").splitlines())
    replay = Replay(first["committees"], steps)
    for line, step in enumerate(steps, 2):
        if (answer := replay.take(step)) != step["answer"]:
            print(f"{path.name}, line {line}: the specification answers {answer} to {step}", flush=True)
            return False
    print(f"{path.name}: all {len(steps):,} steps agree", flush=True)
    return bool(steps)


if __name__ == "__main__":
    adapt_specification()
    verdicts = [agrees(Path(path)) for path in sys.argv[1:]]
    sys.exit(not verdicts or not all(verdicts))
