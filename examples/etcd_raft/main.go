// Command etcd_raft runs the Raft library of etcd, unmodified, as a replica of Quorbit in virtual time.
//
// An entry of the log holds the id of a block. The leader proposes the next block once the last one is committed.
package main

import (
	"encoding/json"
	"io"
	"log"
	"math/rand"
	"os"
	"strconv"
	"strings"

	"go.etcd.io/etcd/raft"
	"go.etcd.io/etcd/raft/raftpb"
)

// One tick lasts Δ. These are the timeouts of Quorbit's own Raft.
const (
	heartbeatTicks = 2
	electionTicks  = 8
)

type object = map[string]any

var description = object{
	"format": 1,
	"facts": object{
		"name":           "etcd_raft",
		"shape":          object{"kind": "star"},
		"timeout_deltas": electionTicks,
		"one_vote_per":   []string{"view", "height"},
		"resilience":     2,
		"elected":        true,
	},
	"messages": []string{"own"},
}

// block is a block as Quorbit wrote it. Only its id matters here.
type block object

func (b block) id() string { return b["id"].(string) }

type event struct {
	Event       string
	Seat, Me, N int
	Seed        int64
	DeltaNs     int64 `json:"delta_ns"`
	Genesis     block
	Blocks      []block
	Stored      map[string]json.RawMessage
	Message     struct {
		Body   []byte
		Block  block
		Blocks []block
	}
}

// load reads a stored value, and reports whether the key was stored.
func (e event) load(key string, value any) bool {
	text, ok := e.Stored[key]
	if ok {
		check(json.Unmarshal(text, value))
	}
	return ok
}

// progress is the last entry that was applied, and the last block up to that entry.
type progress struct {
	Index uint64
	Block string
}

type replica struct {
	node     *raft.RawNode
	storage  *raft.MemoryStorage
	rng      *rand.Rand
	tickNs   int64
	term     uint64
	applied  progress
	blocks   map[string]block
	proposed string // the id of the last block that this replica proposed
	effects  []object
}

func (r *replica) emit(effect object) { r.effects = append(r.effects, effect) }

func (r *replica) store(key string, value any) {
	r.emit(object{"do": "store", "key": key, "value": value})
}

func (r *replica) remember(blocks ...block) {
	for _, each := range blocks {
		if each != nil {
			r.blocks[each.id()] = each
		}
	}
}

// start creates the library's node from the stored state. Raft numbers its nodes from 1, and Quorbit from 0.
func (r *replica) start(e event) {
	r.tickNs, r.blocks, r.applied = e.DeltaNs, map[string]block{}, progress{1, e.Genesis.id()}
	r.remember(e.Blocks...)
	r.storage = raft.NewMemoryStorage()
	first := raftpb.SnapshotMetadata{Index: 1, Term: 1}
	for id := 1; id <= e.N; id++ {
		first.ConfState.Voters = append(first.ConfState.Voters, uint64(id))
	}
	check(r.storage.ApplySnapshot(raftpb.Snapshot{Metadata: first}))
	state, last := raftpb.HardState{Term: 1, Commit: 1}, 1
	restarted := e.load("state", &state)
	e.load("applied", &r.applied)
	e.load("last", &last)
	check(r.storage.SetHardState(state))
	for index := 2; index <= last; index++ {
		var entry raftpb.Entry
		e.load(strconv.Itoa(index), &entry)
		check(r.storage.Append([]raftpb.Entry{entry}))
	}
	node, err := raft.NewRawNode(&raft.Config{
		ID:              uint64(e.Me + 1),
		ElectionTick:    electionTicks,
		HeartbeatTick:   heartbeatTicks,
		Storage:         r.storage,
		Applied:         r.applied.Index,
		MaxSizePerMsg:   1 << 20,
		MaxInflightMsgs: 256,
		PreVote:         true,
		CheckQuorum:     true,
		Logger:          &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	check(err)
	r.node = node
	if !restarted && e.Me == ask(object{"ask": "leader", "view": 1}).Leader {
		check(node.Campaign())
	}
}

// drain turns the library's pending work into effects, in the order that it demands: store, send, apply.
func (r *replica) drain() {
	for r.node.HasReady() {
		ready := r.node.Ready()
		r.persist(ready)
		for _, message := range ready.Messages {
			r.send(message)
		}
		for _, entry := range ready.CommittedEntries {
			r.apply(entry)
		}
		r.node.Advance(ready)
		last, err := r.storage.LastIndex()
		check(err)
		leading := r.node.BasicStatus().RaftState == raft.StateLeader
		if leading && len(ready.CommittedEntries) > 0 && last == r.applied.Index {
			r.propose()
		}
	}
}

func (r *replica) persist(ready raft.Ready) {
	check(r.storage.Append(ready.Entries))
	for _, entry := range ready.Entries {
		if len(entry.Data) > 0 { // a new leader appends an entry without a block
			r.emit(object{"do": "held", "block_id": string(entry.Data)})
			r.emit(object{"do": "adopted", "block_id": string(entry.Data)})
		}
		r.store(strconv.FormatUint(entry.Index, 10), entry)
		r.store("last", entry.Index)
	}
	if !raft.IsEmptyHardState(ready.HardState) {
		r.store("state", ready.HardState)
		if ready.Term > r.term {
			r.term = ready.Term
			r.emit(object{"do": "entered", "view": r.term, "timed_out": r.term > 2})
		}
	}
}

// send wraps a message of the library, and declares the blocks of its entries, so that their bytes travel with it.
func (r *replica) send(message raftpb.Message) {
	body, err := message.Marshal()
	check(err)
	name := strings.ToLower(strings.TrimPrefix(message.Type.String(), "Msg"))
	own, older := object{"type": "own", "name": name, "body": body}, []block{}
	for _, entry := range message.Entries {
		if id := string(entry.Data); id != "" && id == r.proposed {
			own["block"] = r.blocks[id]
		} else if id != "" {
			older = append(older, r.blocks[id])
		}
	}
	own["blocks"] = older
	r.emit(object{"do": "send", "to": message.To - 1, "message": own})
}

func (r *replica) apply(entry raftpb.Entry) {
	r.applied.Index = entry.Index
	if len(entry.Data) > 0 {
		r.applied.Block = string(entry.Data)
		r.emit(object{"do": "committed", "block_id": r.applied.Block})
	}
	r.store("applied", r.applied)
}

// propose appends a new block. The library stores an entry before it sends it, so the block is reported first.
func (r *replica) propose() {
	fresh := ask(object{"ask": "build", "parent": r.applied.Block, "view": r.term}).Block
	r.remember(fresh)
	r.proposed = fresh.id()
	r.emit(object{"do": "proposed", "block_id": fresh.id()})
	check(r.node.Propose([]byte(fresh.id())))
}

func (r *replica) handle(e event) {
	useGenerator(r.rng)
	switch e.Event {
	case "start":
		r.start(e)
	case "timer":
		r.node.Tick()
	case "message":
		var message raftpb.Message
		r.remember(append(e.Message.Blocks, e.Message.Block)...)
		check(message.Unmarshal(e.Message.Body))
		_ = r.node.Step(message) // the library returns an error for messages that it ignores
	}
	if e.Event != "message" {
		r.emit(object{"do": "set_timer", "name": "tick", "after_ns": r.tickNs})
	}
	r.drain()
}

var (
	input  = json.NewDecoder(os.Stdin)
	output = json.NewEncoder(os.Stdout)
)

type reply struct {
	Leader int
	Block  block
}

func ask(question object) (answer reply) {
	check(output.Encode(question))
	check(input.Decode(&answer))
	return answer
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	seats := map[int]*replica{}
	for {
		var e event
		err := input.Decode(&e)
		if err == io.EOF {
			return
		}
		check(err)
		if e.Event == "hello" {
			check(output.Encode(description))
			continue
		}
		if e.Event == "start" {
			seats[e.Seat] = &replica{rng: rand.New(rand.NewSource(e.Seed))}
		}
		r := seats[e.Seat]
		r.effects = []object{}
		r.handle(e)
		check(output.Encode(r.effects))
	}
}
