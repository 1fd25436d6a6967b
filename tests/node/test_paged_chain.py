"""A block tree behaves the same whether its final chain is in memory or mostly on disk."""

from quorbit.consensus.blocktree import BlockTree
from quorbit.consensus.messages import GENESIS, Block, Payload
from quorbit.node.process.paged_chain import RECENT_BLOCKS, PagedChain


def extend(tree, parent, count, view=0):
    blocks = []
    for _ in range(count):
        parent = Block(parent.id, parent.height + 1, view, 0, Payload(0, 0, 0))
        assert tree.insert(parent)
        blocks.append(parent)
    return blocks


def test_old_blocks_are_read_back_and_a_deep_reorganisation_replaces_them():
    tree = BlockTree(PagedChain)
    chain = extend(tree, GENESIS, 3 * RECENT_BLOCKS)
    assert tree.finalise(chain[-1]) == chain
    tree.prune(chain[-1].height)
    assert list(tree.ancestors(tree.final, 0)) == chain[::-1]
    fork = extend(tree, chain[4], 3 * RECENT_BLOCKS, view=1)
    assert tree.finalise(fork[-1]) == fork
    assert [tree.is_final(block) for block in (chain[4], chain[5], fork[0], fork[-1])] == [True, False, True, True]
    assert tree.get(chain[5].id, chain[5].height) == chain[5]


def test_only_the_recent_blocks_stay_in_memory():
    chain = PagedChain()
    for height in range(3 * RECENT_BLOCKS):
        chain.append(Block(b"", height, 0, 0, Payload(0, 0, 0)))
    assert (len(chain), len(chain._recent), chain[0].height) == (3 * RECENT_BLOCKS, RECENT_BLOCKS, 0)
