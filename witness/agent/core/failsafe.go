package core

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// This file is the primary's side of failsafe mode. promise.go is the standby's side.
//
// Invariant: the primary's deadline is never later than one ttl after it sent a request that every
// standby has answered with a promise, or one ttl after it sent a renewal that was answered.

// missedRounds is how many requests in a row a standby may miss before the primary reports it.
const missedRounds = 5

// failsafe is the state of a primary that has received failsafe keys.
type failsafe struct {
	generation uint64
	peers      []peer
	renewed    time.Duration // When the last renewal that the witnesses answered was sent.
	lastRound  time.Duration // When requests were last sent.
	active     bool          // Promises have extended the deadline since that renewal.
}

// peer is a standby whose promise the primary needs.
type peer struct {
	api.FailsafePeer
	promised time.Duration // The deadline that the promises of this standby allow.
	answered bool          // The standby has answered at least once.
	missed   int           // The requests that were sent since its last reply.
}

// FailsafeRequest is a failsafe message to a standby. It may be lost, delayed or duplicated.
type FailsafeRequest struct {
	FailsafeMessage
	Addresses []string
	Port      uint16
}

// learnFailsafe takes the failsafe part of an answer of the witnesses.
func (c *Core) learnFailsafe(now time.Duration, call *Call, a api.LeaseResponse) {
	var terms api.FailsafeResponse
	if a.Failsafe != nil {
		terms = *a.Failsafe
	}
	c.learnPromiseTerms(now, terms)
	if !a.HoldsLease {
		c.failsafe = failsafe{}
		return
	}
	f := &c.failsafe
	f.renewed = call.sent
	f.active = false
	isSame := func(p peer, q api.FailsafePeer) bool { return reflect.DeepEqual(p.FailsafePeer, q) }
	if f.generation == terms.Generation && slices.EqualFunc(f.peers, terms.Peers, isSame) {
		return
	}
	f.generation = terms.Generation
	f.peers = nil
	for _, p := range terms.Peers {
		f.peers = append(f.peers, peer{FailsafePeer: p})
	}
}

// mayContinue reports whether promises can extend the current term.
func (c *Core) mayContinue() bool {
	t := c.term
	if t == nil || len(c.failsafe.peers) == 0 {
		return false
	}
	return t.epoch != 0 && t.phase < closing && !t.lapsed
}

// overdueAt returns when the primary starts to ask for promises. Renewals are sent after a third of
// the ttl, so a primary that reaches the witnesses asks for none, and its failover waits for none.
func (c *Core) overdueAt() time.Duration { return c.failsafe.renewed + c.ttl/2 }

// nextRound returns when the next requests are due, or 0 if none are.
func (c *Core) nextRound() time.Duration {
	if !c.mayContinue() {
		return 0
	}
	f := &c.failsafe
	isRetry := slices.ContainsFunc(f.peers, func(p peer) bool { return !p.answered || p.missed > 0 })
	switch {
	case f.lastRound >= c.overdueAt() && isRetry:
		return f.lastRound + c.ttl/20
	case f.lastRound >= c.overdueAt():
		return f.lastRound + c.ttl/8
	case isRetry:
		return min(f.lastRound+c.ttl/5, c.overdueAt())
	}
	return min(f.lastRound+c.ttl, c.overdueAt())
}

// nextRequests returns the failsafe requests that are due. While the lease is being renewed, they
// ask for no promise and only check that the standbys can be reached.
func (c *Core) nextRequests(now time.Duration) []FailsafeRequest {
	if due := c.nextRound(); due == 0 || now < due {
		return nil
	}
	f := &c.failsafe
	f.lastRound = now
	var requests []FailsafeRequest
	for i := range f.peers {
		p := &f.peers[i]
		p.missed++
		m := FailsafeMessage{Lease: c.Lease, Standby: p.Member, Sent: now}
		if now >= c.overdueAt() {
			m.Duration = c.ttl + c.selfFencingTime()
		}
		requests = append(requests, FailsafeRequest{FailsafeMessage: m.signed(p.Key), Addresses: p.Addresses, Port: p.Port})
	}
	return requests
}

func (c *Core) selfFencingTime() time.Duration {
	return time.Duration(c.SelfFencingTimeout) * time.Second
}

// takeReply extends the deadline as far as the promises of all standbys allow.
func (c *Core) takeReply(now time.Duration, reply FailsafeMessage) {
	c.expire(now)
	f := &c.failsafe
	i := slices.IndexFunc(f.peers, func(p peer) bool { return p.Member == reply.Standby })
	if !c.mayContinue() || i < 0 {
		return
	}
	p := &f.peers[i]
	isRecent := reply.Sent <= now && now-reply.Sent < c.ttl
	if !isRecent || !reply.isSignedWith(p.Key) {
		return
	}
	p.answered = true
	p.missed = 0
	if reply.Duration == 0 {
		return
	}
	p.promised = max(p.promised, c.promisedDeadline(now, reply))
	if end := c.commonDeadline(); end > c.term.end {
		c.term.end = end
		f.active = true
	}
}

// promisedDeadline counts from the request. The standby counts from a later moment, when it received
// the request, so its promise outlasts this deadline however long the reply took.
func (c *Core) promisedDeadline(now time.Duration, reply FailsafeMessage) time.Duration {
	return min(reply.Sent, now) + reply.Duration - c.selfFencingTime()
}

// commonDeadline returns the deadline that every standby has allowed.
func (c *Core) commonDeadline() time.Duration {
	end := c.failsafe.peers[0].promised
	for _, p := range c.failsafe.peers {
		end = min(end, p.promised)
	}
	return end
}

// InFailsafeMode reports whether the primary is running on promises instead of its lease.
func (c *Core) InFailsafeMode() bool { return c.mayContinue() && c.failsafe.active }

func (c *Core) failsafeReport() api.FailsafeReport {
	r := api.FailsafeReport{Port: c.FailsafePort, Generation: c.failsafe.generation, Active: c.InFailsafeMode()}
	// A key that is still on disk would let a restarted agent give promises again.
	if c.promiser.saved.Key == "" {
		r.Stopped = c.promiser.stopped
		r.Remaining = api.Duration(time.Duration(c.promiser.remaining) * time.Millisecond)
	}
	r.Reached = c.mayContinue()
	for _, p := range c.failsafe.peers {
		r.Reached = r.Reached && p.answered && p.missed <= missedRounds
		if p.missed > missedRounds {
			r.Error = cut(fmt.Sprintf("%s gets no reply to its failsafe requests from %s at %s, UDP port %d. "+
				"Check the firewall, and the agent's log on %[2]s",
				c.Member, p.Member, strings.Join(p.Addresses, ", "), p.Port))
		}
	}
	return r
}
