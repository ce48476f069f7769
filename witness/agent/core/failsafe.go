package core

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// This file is the primary's side of failsafe mode, in which a primary that cannot reach the
// witnesses stays writable while every standby promises not to take over. promise.go is the
// standby's side. A term (c.term) is one period in which the service may accept writes.
//
// Invariant: the primary's deadline is never later than one TTL after it sent a request that every
// standby has answered with a promise, or one TTL after it sent a renewal that was answered.
// Otherwise a standby could be promoted while this primary still accepts writes.

// maxMissedRounds is how many requests in a row a standby may miss before the primary reports it.
const maxMissedRounds = 5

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

// updateFailsafe processes the failsafe part of a response of the witnesses. For the lease holder,
// it records the renewal, and replaces the list of standbys if the generation or the standbys have
// changed. Any other member drops its state as a primary.
func (c *Core) updateFailsafe(now time.Duration, call *Call, response api.LeaseResponse) {
	var settings api.FailsafeResponse
	if response.Failsafe != nil {
		settings = *response.Failsafe
	}
	c.updatePromiseSettings(now, settings)
	if !response.HoldsLease {
		c.failsafe = failsafe{}
		return
	}
	f := &c.failsafe
	// The lease counts from when the renewal was sent.
	f.renewed = call.sent
	f.active = false
	isSame := func(p peer, q api.FailsafePeer) bool { return reflect.DeepEqual(p.FailsafePeer, q) }
	if f.generation == settings.Generation && slices.EqualFunc(f.peers, settings.Peers, isSame) {
		return
	}
	f.generation = settings.Generation
	f.peers = nil
	for _, p := range settings.Peers {
		f.peers = append(f.peers, peer{FailsafePeer: p})
	}
}

// canExtendByPromises reports whether promises can extend the current term. That requires known
// standbys, and a term that has the lease and is not ending.
func (c *Core) canExtendByPromises() bool {
	t := c.term
	if t == nil || len(c.failsafe.peers) == 0 {
		return false
	}
	return t.epoch != 0 && t.phase < phaseClosing && !t.lapsed
}

// renewalOverdueAt returns when the primary starts to ask for promises. Renewals are sent after a
// third of the TTL, so a primary that reaches the witnesses asks for no promises, and its failover
// does not have to wait for any to expire.
func (c *Core) renewalOverdueAt() time.Duration { return c.failsafe.renewed + c.ttl/2 }

// nextFailsafeRoundAt returns when the next requests are due, or 0 if none are. Rounds are more
// frequent once the renewal is overdue, and while a standby has not replied.
func (c *Core) nextFailsafeRoundAt() time.Duration {
	if !c.canExtendByPromises() {
		return 0
	}
	f := &c.failsafe
	isRetry := slices.ContainsFunc(f.peers, func(p peer) bool { return !p.answered || p.missed > 0 })
	switch {
	case f.lastRound >= c.renewalOverdueAt() && isRetry:
		return f.lastRound + c.ttl/20
	case f.lastRound >= c.renewalOverdueAt():
		return f.lastRound + c.ttl/8
	case isRetry:
		return min(f.lastRound+c.ttl/5, c.renewalOverdueAt())
	}
	return min(f.lastRound+c.ttl, c.renewalOverdueAt())
}

// dueFailsafeRequests returns the failsafe requests that are due, and counts each as missed until
// its reply arrives. While the lease is being renewed, they ask for no promise and only check that
// the standbys can be reached.
func (c *Core) dueFailsafeRequests(now time.Duration) []FailsafeRequest {
	if due := c.nextFailsafeRoundAt(); due == 0 || now < due {
		return nil
	}
	f := &c.failsafe
	f.lastRound = now
	var requests []FailsafeRequest
	for i := range f.peers {
		p := &f.peers[i]
		p.missed++
		m := FailsafeMessage{Lease: c.Lease, Standby: p.Member, Sent: now}
		// A promise must cover one TTL and the time that self-fencing needs to stop this primary
		// afterwards.
		if now >= c.renewalOverdueAt() {
			m.Duration = c.ttl + c.selfFencingTime()
		}
		requests = append(requests, FailsafeRequest{
			FailsafeMessage: m.signedWith(p.Key),
			Addresses:       p.Addresses,
			Port:            p.Port,
		})
	}
	return requests
}

func (c *Core) selfFencingTime() time.Duration {
	return time.Duration(c.SelfFencingTimeout) * time.Second
}

// handleFailsafeReply records a standby's reply, and extends the deadline as far as the promises of
// all standbys allow. It ignores a reply that is not authentic, or whose request is a TTL old or
// more.
func (c *Core) handleFailsafeReply(now time.Duration, reply FailsafeMessage) {
	c.closeTermIfExpired(now)
	f := &c.failsafe
	i := slices.IndexFunc(f.peers, func(p peer) bool { return p.Member == reply.Standby })
	if !c.canExtendByPromises() || i < 0 {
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
	if end := c.commonDeadline(); end > c.term.expiry {
		c.term.expiry = end
		f.active = true
	}
}

// promisedDeadline returns the deadline that one promise allows. It counts from when the request
// was sent. The standby counts from a later moment, when it received the request, so its promise
// outlasts this deadline however long the reply took.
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
func (c *Core) InFailsafeMode() bool { return c.canExtendByPromises() && c.failsafe.active }

// failsafeReport returns the failsafe part of the report to the witnesses. As a standby, the member
// reports that it has stopped promising, and how long its last promise lasts. As the primary, it
// reports whether all standbys reply.
func (c *Core) failsafeReport() api.FailsafeReport {
	report := api.FailsafeReport{Port: c.FailsafePort, Generation: c.failsafe.generation, Active: c.InFailsafeMode()}
	// A key that is still on disk would let a restarted agent give promises again. Stopped is the
	// generation (a number that changes with the epoch and the members) in which this standby
	// stopped promising.
	if c.promiser.saved.Key == "" {
		report.Stopped = c.promiser.stopped
		report.Remaining = api.Duration(time.Duration(c.promiser.remaining) * time.Millisecond)
	}
	report.Reached = c.canExtendByPromises()
	for _, p := range c.failsafe.peers {
		report.Reached = report.Reached && p.answered && p.missed <= maxMissedRounds
		if p.missed > maxMissedRounds {
			report.Error = truncateReportText(fmt.Sprintf("%s gets no reply to the failsafe requests that it sends "+
				"to %s. If the witnesses become unreachable, the primary cannot stay writable. Check that the "+
				"firewall allows traffic to %s (UDP port %d). Also read the agent's log on %[2]s",
				c.Member, p.Member, strings.Join(p.Addresses, ", "), p.Port))
		}
	}
	return report
}
