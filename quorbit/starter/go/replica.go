// my_protocol: each view lasts 4Δ and has a leader, whose block needs two rounds of all-to-all votes.
//
// When a view ends, each replica sends the next leader the certificate it is locked on. Δ later, that leader extends
// the block of the newest certificate it knows. A replica votes to certify the block unless it holds a newer lock. A
// quorum of votes is a certificate: a replica that gets it within the view locks on it and votes to finalize. A quorum
// of those votes commits. Safe if n > 3f: two quorums share an honest replica, which certifies once per view. So a view
// certifies one block, and once a quorum is locked on it, only its descendants can follow.
package main

import (
	"math"
	"sort"
)

const viewDeltas = 4

// Parameters are the keys that a scenario may set in consensus.parameters.
type Parameters struct {
	BlockIntervalMs float64 `json:"block_interval_ms"`
}

var description = Object{
	"format": format,
	"facts": Object{
		"name":           "my_protocol",
		"shape":          Object{"kind": "all_to_all", "phases": 2},
		"timeout_deltas": viewDeltas,
		"final_phase":    "finalize",
	},
	"messages":   []string{"proposal", "vote", "timeout", "fetch", "ancestors"},
	"parameters": Parameters{BlockIntervalMs: 0},
}

// Replica is one participant, from its start until it crashes.
type Replica struct {
	host            *Host
	chain           *Chain
	me, quorum      int
	deltaNs, viewNs int64
	genesis         Subject
	tallies         map[Subject]map[int]string // the signature of each voter

	view, proposedView, votedView int64
	lock, newest                  Certificate
}

// OnStart initialises the replica, with whatever it stored before a crash.
func (r *Replica) OnStart(start Start) {
	r.me, r.quorum, r.deltaNs = start.Me, start.Quorum, start.DeltaNs
	r.viewNs = start.TimeoutNs
	if r.viewNs == 0 {
		// The extra nanosecond lets a message that takes exactly Δ arrive in time.
		r.viewNs = int64(math.Round(viewDeltas*float64(start.DeltaNs))) + 1
	}
	if intervalNs := int64(math.Round(start.Parameters.BlockIntervalMs * 1e6)); intervalNs > r.viewNs {
		r.viewNs = intervalNs
	}
	r.chain = NewChain(r.host, start)
	r.tallies = map[Subject]map[int]string{}

	r.genesis = Subject{Phase: "certify", BlockID: start.Genesis.ID}
	r.lock = Certificate{r.genesis, []int{}, []string{}}
	start.Load("proposed", &r.proposedView)
	start.Load("voted", &r.votedView)
	start.Load("lock", &r.lock)
	r.newest = r.lock
	r.beginView()
}

// OnTimer handles the expiry of a timer.
func (r *Replica) OnTimer(name string) {
	switch name {
	case "view":
		r.beginView()
	case "propose":
		r.propose()
	default:
		r.chain.OnTimer()
	}
}

// OnMessage handles a message, and then the messages that were waiting for the blocks that it brought.
func (r *Replica) OnMessage(sender int, message Message) {
	switch message.Type {
	case "vote":
		r.onVote(sender, message)
	case "proposal":
		r.onProposal(sender, message)
	case "timeout":
		r.learn(message.Certificate, sender, message)
	default:
		r.chain.OnMessage(sender, message)
	}
	for _, each := range r.chain.TakeReady() {
		r.OnMessage(each.sender, each.message)
	}
}

func (r *Replica) beginView() {
	r.view = r.host.NowNs/r.viewNs + 1
	leader := r.host.Leader(r.view)
	r.host.Entered(r.view, r.newest.View < r.view-1)
	r.host.SetTimer("view", r.view*r.viewNs-r.host.NowNs)
	r.host.Send(leader, Object{"type": "timeout", "view": r.view - 1, "certificate": r.lock})
	if leader == r.me && r.view > r.proposedView {
		r.host.SetTimer("propose", r.deltaNs)
	}
}

func (r *Replica) propose() {
	parent, ok := r.chain.Get(r.newest.BlockID, r.newest.Height)
	if !ok {
		parent = r.chain.Final
	}
	block := r.host.Build(parent, r.view)
	r.proposedView = r.view
	r.host.Store("proposed", r.proposedView)
	r.host.Broadcast(Object{"type": "proposal", "block": block, "certificate": r.newest})
}

func (r *Replica) onProposal(sender int, proposal Message) {
	block, certificate := proposal.Block, proposal.Certificate
	extendsCertified := block.Parent == certificate.BlockID && block.Height == certificate.Height+1
	if !extendsCertified || block.Proposer != sender || sender != r.host.Leader(block.View) {
		r.host.Reject(sender, "malformed")
		return
	}
	if !r.learn(certificate, sender, proposal) {
		return
	}
	r.chain.Hold(block)
	respectsLock := certificate.View >= r.lock.View
	if block.View == r.view && r.view > r.votedView && respectsLock {
		r.votedView = r.view
		r.host.Store("voted", r.votedView) // before the vote leaves, so that a restart cannot repeat it
		r.host.Report("adopted", block)
		r.vote("certify", block)
	}
}

func (r *Replica) vote(phase string, block Block) {
	r.host.Broadcast(Object{"type": "vote", "phase": phase, "view": r.view, "height": block.Height, "block_id": block.ID})
}

func (r *Replica) onVote(sender int, vote Message) {
	if vote.Height <= r.chain.Final.Height {
		return
	}
	if _, ok := r.chain.GetOrWait(vote.BlockID, vote.Height, sender, vote); !ok {
		return
	}
	if r.tallies[vote.Subject] == nil {
		r.tallies[vote.Subject] = map[int]string{}
	}
	votes := r.tallies[vote.Subject]
	if _, repeated := votes[sender]; repeated {
		return
	}
	votes[sender] = vote.Signature
	if len(votes) != r.quorum {
		return
	}
	certificate := Certificate{Subject: vote.Subject}
	for signer := range votes {
		certificate.Signers = append(certificate.Signers, signer)
	}
	sort.Ints(certificate.Signers) // Go iterates over a map in random order, and runs must repeat
	for _, signer := range certificate.Signers {
		certificate.Signatures = append(certificate.Signatures, votes[signer])
	}
	r.learn(certificate, sender, vote)
}

// learn acts on a certificate. It returns false if that is invalid, or if the message must wait for its block.
func (r *Replica) learn(certificate Certificate, sender int, message Message) bool {
	hasQuorum := countDistinct(certificate.Signers) >= r.quorum
	if certificate.Subject != r.genesis && !hasQuorum {
		r.host.Reject(sender, "weak_certificate")
		return false
	}
	block, ok := r.chain.GetOrWait(certificate.BlockID, certificate.Height, sender, message)
	if !ok {
		return false
	}
	if certificate.View > r.newest.View {
		r.newest = certificate
	}
	if certificate.View == r.view && r.view > r.lock.View {
		r.lock = certificate
		r.host.Store("lock", certificate)
		r.vote("finalize", block)
	}
	if certificate.Phase == "finalize" {
		r.chain.Commit(block)
		for subject := range r.tallies {
			if subject.Height <= r.chain.Final.Height {
				delete(r.tallies, subject)
			}
		}
	}
	return true
}

func countDistinct(replicas []int) int {
	seen := map[int]bool{}
	for _, replica := range replicas {
		seen[replica] = true
	}
	return len(seen)
}
