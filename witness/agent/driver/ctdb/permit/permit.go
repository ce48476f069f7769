// Package permit decides until when a CTDB node may have a public address. CTDB chooses the node,
// but does not wait for a disconnected node to give the address up. A node therefore also needs a
// short-lived permit, which the lease holder issues to one node at a time.
//
// The package has no clock, socket or file. Each host uses its own CLOCK_BOOTTIME. Messages may be
// lost, delayed, duplicated or reordered.
//
// Invariant: two nodes never have a valid permit for the same address. A node counts a permit from
// when it sent the request, and the issuer counts from when it received the request.
package permit

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// Duration is how long a permit lasts. All nodes must use the same value.
	Duration = 7 * time.Second
	// Reservation is how long the issuer keeps an address for a node. It allows for clock rates that
	// differ by 5%.
	Reservation = Duration + Duration/19
)

// Request is a node's message to the issuer.
type Request struct {
	// Node identifies one boot of one node, so that the values of Sent can be compared.
	Node string        `json:"node"`
	Sent time.Duration `json:"sent"`
	// Wanted lists the addresses that CTDB has assigned to the node, and Present those that it has.
	Wanted  []netip.Addr `json:"wanted,omitempty"`
	Present []netip.Addr `json:"present,omitempty"`
	// Released lists addresses that the node has removed, and whose permits it has discarded.
	Released []netip.Addr `json:"released,omitempty"`
}

// Reply is the issuer's response. Node and Sent repeat the values of the request.
type Reply struct {
	Node      string        `json:"node"`
	Sent      time.Duration `json:"sent"`
	Permitted []netip.Addr  `json:"permitted,omitempty"`
	// RenewOnly limits the reply to the addresses that the node has when the reply arrives.
	RenewOnly bool `json:"renew_only,omitempty"`
}

// Issuer is the state of the lease holder in one epoch. Use it only while the lease is valid.
type Issuer struct {
	since        time.Duration
	reservations map[netip.Addr]reservation
}

type reservation struct {
	node  string
	sent  time.Duration // The newest request that was granted, on the node's clock.
	until time.Duration
}

// NewIssuer returns the issuer of a member that has just acquired the lease.
func NewIssuer(now time.Duration) *Issuer {
	return &Issuer{since: now, reservations: map[netip.Addr]reservation{}}
}

// Handle answers a request. A new issuer does not know the permits of its predecessors. Until those
// have expired, it only lets nodes keep the addresses that they have.
func (i *Issuer) Handle(now time.Duration, request Request) Reply {
	maps.DeleteFunc(i.reservations, func(ip netip.Addr, r reservation) bool {
		isReleased := r.node == request.Node && request.Sent > r.sent && slices.Contains(request.Released, ip)
		return isReleased || now >= r.until
	})
	reply := Reply{Node: request.Node, Sent: request.Sent, RenewOnly: now < i.since+Reservation}
	for _, ip := range request.Wanted {
		r, isReserved := i.reservations[ip]
		if isReserved && r.node != request.Node {
			continue
		}
		if reply.RenewOnly && !slices.Contains(request.Present, ip) {
			continue
		}
		i.reservations[ip] = reservation{node: request.Node, sent: max(r.sent, request.Sent), until: now + Reservation}
		reply.Permitted = append(reply.Permitted, ip)
	}
	return reply
}

// Permit is a node's permit for one address. Discard it before the address is reported as released.
type Permit struct {
	Address netip.Addr
	// Since is when the node began to want the address. The reply to an earlier request does not
	// count, because the node may have released the address after that request.
	Since time.Duration
	Until time.Duration // Until is when the address must be gone.
}

// Extend applies a reply to one of this node's requests. isPresent must have been determined after
// the reply arrived.
func (p *Permit) Extend(reply Reply, isPresent bool) {
	isApplicable := reply.Sent >= p.Since && (isPresent || !reply.RenewOnly)
	if isApplicable && slices.Contains(reply.Permitted, p.Address) {
		p.Until = max(p.Until, reply.Sent+Duration)
	}
}
