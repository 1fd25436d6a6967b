// A replica's blocks. A message about a missing block waits here while the block is fetched from other replicas.

package main

import "sort"

const (
	blocksPerAnswer       = 64
	transactionsPerAnswer = 256 // keeps answers short on slow links
	rounds                = 3   // how often each replica is asked for a block before the fetch is abandoned
)

// blockRef names a block. It includes the height, because a Byzantine replica may claim a wrong one.
type blockRef struct {
	id     string
	height int64
}

func parentOf(block Block) blockRef {
	return blockRef{block.Parent, block.Height - 1}
}

type received struct {
	sender  int
	message Message
}

// missingBlock is the state of one fetch.
type missingBlock struct {
	blockRef
	order    int // the number of fetches before this one
	peer     int // the replica to ask next
	dueNs    int64
	requests int
	block    *Block // set once the block has arrived and waits for its parent
	waiting  []received
	children []Block
}

// Chain holds the blocks whose ancestors a replica has, and fetches others.
type Chain struct {
	Final   Block
	host    *Host
	me, n   int
	deltaNs int64
	blocks  map[string]Block
	missing map[blockRef]*missingBlock
	fetches int
	ready   []received
}

// NewChain returns a chain with the blocks that the replica held before a crash.
func NewChain(host *Host, start Start) *Chain {
	c := &Chain{host: host, me: start.Me, n: start.N, deltaNs: start.DeltaNs}
	c.blocks, c.missing = map[string]Block{}, map[blockRef]*missingBlock{}
	for _, block := range append(start.Blocks, start.Genesis) {
		c.blocks[block.ID] = block
	}
	finalID := start.Genesis.ID
	start.Load("final", &finalID)
	c.Final = c.blocks[finalID]
	return c
}

// Get returns the block with this id and height, if the replica has it.
func (c *Chain) Get(id string, height int64) (Block, bool) {
	block, ok := c.blocks[id]
	return block, ok && block.Height == height
}

// GetOrWait is like Get. If the block is missing, it is fetched, and TakeReady returns the message afterwards.
func (c *Chain) GetOrWait(id string, height int64, sender int, message Message) (Block, bool) {
	block, ok := c.Get(id, height)
	if !ok {
		entry := c.want(blockRef{id, height}, sender)
		entry.waiting = append(entry.waiting, received{sender, message})
	}
	return block, ok
}

// TakeReady returns and forgets the messages whose blocks have arrived.
func (c *Chain) TakeReady() []received {
	ready := c.ready
	c.ready = nil
	return ready
}

// Hold adds a block whose parent the replica has, and any fetched descendants that were waiting for it.
func (c *Chain) Hold(first Block) {
	for pending := []Block{first}; len(pending) > 0; pending = pending[1:] {
		block := pending[0]
		if _, known := c.blocks[block.ID]; known {
			continue
		}
		c.blocks[block.ID] = block
		c.host.Report("held", block)
		if entry := c.missing[blockRef{block.ID, block.Height}]; entry != nil {
			delete(c.missing, entry.blockRef)
			pending = append(pending, entry.children...)
			c.ready = append(entry.waiting, c.ready...) // newest block first, so that a late replica skips old views
		}
	}
}

// Commit commits a block and its ancestors.
func (c *Chain) Commit(block Block) {
	if block.Height <= c.Final.Height {
		return
	}
	var fresh []Block
	for each := block; each.Height > c.Final.Height; each = c.blocks[each.Parent] {
		fresh = append(fresh, each)
	}
	for i := len(fresh) - 1; i >= 0; i-- {
		c.host.Report("committed", fresh[i])
	}
	c.Final = block
	c.host.Store("final", block.ID)
}

// want returns the entry of a missing block. The block is probably in transit, so the first request waits for Δ.
func (c *Chain) want(ref blockRef, peer int) *missingBlock {
	if len(c.missing) == 0 {
		c.host.SetTimer("fetch", c.deltaNs)
	}
	if c.missing[ref] == nil {
		c.missing[ref] = &missingBlock{blockRef: ref, order: c.fetches, peer: peer, dueNs: c.host.NowNs + c.deltaNs}
		c.fetches++
	}
	return c.missing[ref]
}

// OnTimer asks the next replica for each block that is overdue.
func (c *Chain) OnTimer() {
	var entries []*missingBlock
	for _, entry := range c.missing {
		entries = append(entries, entry)
	}
	// Go iterates over a map in random order, and runs must repeat.
	sort.Slice(entries, func(i, j int) bool { return entries[i].order < entries[j].order })
	for _, entry := range entries {
		switch {
		case entry.block != nil:
			// The block itself has arrived. It is fetched again only if the fetch of its parent was abandoned.
			if c.missing[parentOf(*entry.block)] == nil {
				delete(c.missing, entry.blockRef)
			}
		case entry.requests >= rounds*c.n:
			delete(c.missing, entry.blockRef)
		case entry.dueNs <= c.host.NowNs:
			c.request(entry)
		}
	}
	if len(c.missing) > 0 {
		c.host.SetTimer("fetch", c.deltaNs)
	}
}

func (c *Chain) request(entry *missingBlock) {
	if entry.peer == c.me {
		entry.peer = (entry.peer + 1) % c.n
	}
	// The answer can stop at the next lower block that is final or is being fetched.
	above := c.Final.Height
	if above >= entry.height {
		above = entry.height - 1
	}
	for other := range c.missing {
		if other.height > above && other.height < entry.height {
			above = other.height
		}
	}
	c.host.Send(entry.peer, Object{"type": "fetch", "block_id": entry.id, "height": entry.height, "above": above})
	entry.requests++
	entry.peer = (entry.peer + 1) % c.n
	entry.dueNs = c.host.NowNs + 4*c.deltaNs
}

// OnMessage handles a request for blocks, or the answer to one.
func (c *Chain) OnMessage(sender int, message Message) {
	if message.Type == "fetch" {
		c.onFetch(sender, message)
	} else {
		c.onAncestors(sender, message.Blocks)
	}
}

func (c *Chain) onFetch(sender int, fetch Message) {
	var blocks []Block
	var transactions int64
	block, ok := c.Get(fetch.BlockID, fetch.Height)
	for ok && block.Height > 0 && block.Height > fetch.Above {
		blocks = append(blocks, block)
		transactions += block.Transactions
		block, ok = c.blocks[block.Parent], len(blocks) < blocksPerAnswer && transactions < transactionsPerAnswer
	}
	if len(blocks) > 0 {
		c.host.Send(sender, Object{"type": "ancestors", "blocks": blocks})
	}
}

func (c *Chain) onAncestors(sender int, blocks []Block) {
	var parent *missingBlock
	for i, block := range blocks {
		entry := c.missing[blockRef{block.ID, block.Height}]
		if entry == nil || entry.block != nil {
			break
		}
		if _, ok := c.Get(block.Parent, block.Height-1); ok {
			c.Hold(block)
			return
		}
		entry.block = &blocks[i]
		parent = c.want(parentOf(block), sender)
		parent.children = append(parent.children, block)
	}
	if parent != nil && parent.block == nil && parent.requests == 0 {
		c.request(parent)
	}
}
