// The connection to Quorbit: reads events from stdin and writes effects to stdout, one JSON line each.
// A protocol needs changes here only for new fields. `quorbit schema replica` describes every line.

package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
)

const format = 1

// Object is a JSON object.
type Object = map[string]any

// Block is a block of the chain. Only Quorbit creates blocks.
type Block struct {
	ID           string `json:"id"`
	Parent       string `json:"parent"`
	Height       int64  `json:"height"`
	View         int64  `json:"view"`
	Proposer     int    `json:"proposer"`
	Transactions int64  `json:"transactions"`
}

// Subject is what a vote or a certificate is for.
type Subject struct {
	Phase   string `json:"phase"`
	View    int64  `json:"view"`
	Height  int64  `json:"height"`
	BlockID string `json:"block_id"`
}

// Certificate is the votes of several replicas for one subject.
type Certificate struct {
	Subject
	Signers    []int    `json:"signers"`
	Signatures []string `json:"signatures"`
}

// Message is a received message. Its Type says which of the other fields are set.
type Message struct {
	Type string
	Subject
	Signature   string
	Block       Block
	Certificate Certificate
	Above       int64
	Blocks      []Block
}

// Start is the start or restart of a replica. Stored and Blocks are what it stored and held before a crash.
type Start struct {
	Me, N, F, Quorum int
	DeltaNs          int64 `json:"delta_ns"`
	TimeoutNs        int64 `json:"timeout_ns"` // 0 unless the scenario sets a timeout
	Seed             int64
	Parameters       Parameters
	Genesis          Block
	Stored           map[string]json.RawMessage
	Blocks           []Block
}

// Load reads a stored value, and leaves value unchanged if the key was never stored.
func (s Start) Load(key string, value any) {
	if text, ok := s.Stored[key]; ok {
		check(json.Unmarshal(text, value))
	}
}

// Host offers the services of Quorbit to one replica. Effects are carried out in order, after the handler returns.
type Host struct {
	NowNs   int64
	effects []Object
}

// Leader returns the replica that leads a view.
func (h *Host) Leader(view int64) int {
	var reply struct{ Leader int }
	ask(Object{"ask": "leader", "view": view}, &reply)
	return reply.Leader
}

// Build returns a new child of a block, filled with pending transactions.
func (h *Host) Build(parent Block, view int64) Block {
	var reply struct{ Block Block }
	ask(Object{"ask": "build", "parent": parent.ID, "view": view}, &reply)
	return reply.Block
}

// Send sends a message to one replica.
func (h *Host) Send(to int, message Object) {
	h.emit(Object{"do": "send", "to": to, "message": message})
}

// Broadcast sends a message to all replicas, including this one.
func (h *Host) Broadcast(message Object) {
	h.emit(Object{"do": "send", "message": message})
}

// SetTimer sets a timer, replacing any timer of the same name.
func (h *Host) SetTimer(name string, afterNs int64) {
	h.emit(Object{"do": "set_timer", "name": name, "after_ns": afterNs})
}

// CancelTimer cancels a timer, if it is set.
func (h *Host) CancelTimer(name string) {
	h.emit(Object{"do": "cancel_timer", "name": name})
}

// Store stores a value, which Start.Load returns after a crash.
func (h *Host) Store(key string, value any) {
	h.emit(Object{"do": "store", "key": key, "value": value})
}

// Entered reports that the replica has entered a view.
func (h *Host) Entered(view int64, timedOut bool) {
	h.emit(Object{"do": "entered", "view": view, "timed_out": timedOut})
}

// Report reports that a block was "proposed", "held", "adopted" or "committed". A held block survives a crash.
func (h *Host) Report(fact string, block Block) {
	h.emit(Object{"do": fact, "block_id": block.ID})
}

// Measure reports a number of the protocol's own, which the run stores and draws.
func (h *Host) Measure(name string, value float64) {
	h.emit(Object{"do": "measured", "name": name, "value": value})
}

// Reject reports that a message was ignored because its sender misbehaved.
func (h *Host) Reject(sender int, reason string) {
	h.emit(Object{"do": "rejected", "from": sender, "reason": reason})
}

func (h *Host) emit(effect Object) {
	h.effects = append(h.effects, effect)
}

var (
	input  = json.NewDecoder(os.Stdin)
	output = json.NewEncoder(os.Stdout)
)

func ask(question Object, reply any) {
	check(output.Encode(question))
	check(input.Decode(reply))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// main answers events until the input ends.
func main() {
	seats := map[int]*Replica{}
	for {
		var event struct {
			Start
			Event, Name string
			Seat, From  int
			NowNs       int64 `json:"now_ns"`
			Message     Message
		}
		err := input.Decode(&event)
		if err == io.EOF {
			return
		}
		check(err)
		if event.Event == "hello" {
			check(output.Encode(description))
			continue
		}
		if event.Event == "start" {
			seats[event.Seat] = &Replica{host: &Host{}}
		}
		replica := seats[event.Seat]
		*replica.host = Host{NowNs: event.NowNs, effects: []Object{}}
		switch event.Event {
		case "start":
			replica.OnStart(event.Start)
		case "timer":
			replica.OnTimer(event.Name)
		case "message":
			replica.OnMessage(event.From, event.Message)
		}
		check(output.Encode(replica.host.effects))
	}
}
