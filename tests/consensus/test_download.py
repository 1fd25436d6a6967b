"""The download of final blocks: the size of its requests, and blocks that arrive newest first."""

from quorbit.consensus.epochs.chain_server import ChainServer, LogEntry
from quorbit.consensus.epochs.download import Download
from quorbit.consensus.epochs.messages import BlockRange, FinalityProof, SyncRequest, chain_digests
from quorbit.consensus.fetcher import Fetcher, Timing
from quorbit.consensus.messages import GENESIS, MIN_ANSWER_BYTES, Block, Payload

BLOCKS = tuple(Block(GENESIS.id, height, height, 0, Payload(0, 0, 0)) for height in range(1, 7))
DIGESTS = (b"", *chain_digests(b"", BLOCKS))
PROOF = FinalityProof(0, 6, DIGESTS[6], (), ())


def blocks(after, until):
    return BlockRange(PROOF, DIGESTS[after], BLOCKS[after:until])


def test_only_blocks_that_lead_to_the_proof_are_collected():
    download = Download()
    assert not download.collect(blocks(2, 4), 0, 0)
    assert not download.collect(blocks(4, 6), 0, epoch=1)
    assert download.collect(blocks(4, 6), 0, 0)
    assert not download.collect(BlockRange(PROOF, DIGESTS[2], (BLOCKS[0], BLOCKS[3])), 0, 0)
    assert download.missing_until(0) == 4
    assert download.take_complete(0) is None
    assert download.collect(blocks(0, 5), 0, 0)
    assert download.take_complete(0).digests == DIGESTS[1:]


def test_requests_grow_until_their_answers_queue():
    fetcher, sizes = Fetcher(0, (1, 2), 1, 0, Timing(1000, 1000, 8000, queueing_ns=10)), []
    for round_trip_ns in (100, 105, 111, None, 100):
        peer = fetcher.ask(0)
        sizes.append(fetcher.max_bytes // MIN_ANSWER_BYTES)
        if round_trip_ns is not None:
            fetcher.answered(peer, round_trip_ns, fetcher.max_bytes)
    assert sizes == [1, 2, 4, 2, 1]


def test_a_peer_gets_the_rest_of_a_download_at_once_but_no_block_twice_within_a_retry_timeout():
    server = ChainServer(100, lambda *_: None)
    for position, block in enumerate(BLOCKS, 1):
        server.append(LogEntry(position, block, DIGESTS[position - 1], DIGESTS[position]))
    for proof in (FinalityProof(0, 3, DIGESTS[3], (), ()), PROOF):
        server.add_proof(proof, 0)

    def heights(position, until):
        answers = server.answer(1, SyncRequest(position, "blocks", 1, until), 0, follows=True)
        return [block.height for answer in answers for block in answer.message.blocks]

    assert [heights(0, 0), heights(0, 2), heights(0, 2), heights(0, 1)] == [[3], [2], [], [1]]
    assert [heights(3, 0), heights(0, 2), heights(3, 5)] == [[6], [], [5]]
