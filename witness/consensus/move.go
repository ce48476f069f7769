package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// A witness that is started at another address stays the same witness: key and disk prove it.
// They prove as much of a copy of its machine, and two with one vote could make two majorities.
// So whoever gets a handshake from another address looks at both before it listens (admit), and the
// leader then changes the membership (followMoves). Nobody asks for a vote anywhere but at the
// address in the membership.

const (
	probeTimeout = 3 * helloEvery / 4 // who is silent for so long is not there; a hello outlasts it
	probeAgain   = 5 * time.Second
)

var errCopy = errors.New("two machines are running as the same witness. Shut down the machine that is a copy. " +
	"To move the witness, stop the old machine and then restart the witness at the new address")

// relocation is what was found of a process that says it is elsewhere than the membership has it.
type relocation struct {
	run, from, to string // the process; its address in the membership; the one that it claims
	when          time.Time
	moved         bool  // it answers at the new address only
	err           error // why it is not listened to
}

// routable returns the address that a witness gives as its own; "" if that only says that it listens everywhere.
func routable(addr string) string {
	if host := membership.CanonicalHost(addr); host == "" || net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return addr
}

// probe returns which process of a witness answers at an address. Neither side takes note of the other.
func (p *transport) probe(ctx context.Context, name, addr string) (run string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	raw, err := p.dialer(ctx, addr)
	if err != nil {
		return "", err
	}
	c, err := p.track(raw)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	self := p.self()
	self.To, self.Probe = name, true
	_, g, err := p.exchange(c, kindRPC, self)
	if err == nil && (g.From != name || g.Cluster != self.Cluster) {
		err = fmt.Errorf("this address belongs to witness %q of witness cluster %q", g.From, g.Cluster)
	}
	latest := self.Binding
	if name != self.From {
		latest = p.seen(name).Binding
	}
	if err == nil && (g.Halted != nil || latest.supersedes(g.Binding)) {
		err = errors.New("this address belongs to a halted or replaced copy of the witness, which cannot vote")
	}
	return g.ProcessID, err
}

// locate looks for a witness at its old address and at its new one. run names the process that
// says so; "" = whichever answers at the new one.
//
// The outcomes: another process at the old address is a copy; the same one at both has not
// moved; silence at the old one and an answer at the new one is a move. Silence proves
// little, so binding.go also binds the vote to its machine.
func (n *Node) locate(ctx context.Context, name, run, from, to string) (moved bool, err error) {
	var old string
	var gone error
	done, cancel := background(ctx, func(ctx context.Context) { old, gone = n.transport.probe(ctx, name, from) })
	defer cancel()
	if run == "" {
		run, err = n.transport.probe(ctx, name, to)
	} else if name != n.opts.Name {
		there, cancel := context.WithCancel(ctx)
		defer cancel()
		panics.Go(func() {
			if <-done; gone == nil {
				cancel() // that settles it
			}
		})
		_, err = n.transport.probe(there, name, to)
	}
	<-done
	switch {
	case gone == nil && run != "" && old != run:
		return false, fmt.Errorf("witness %q also responds at its old address %s, so %w", name, from, errCopy)
	case gone == nil && run != "":
		return false, nil
	case err != nil:
		return false, fmt.Errorf("witness %q is unreachable at %s. The other witnesses keep using %s. Cause: %w", name, to, from, err)
	}
	return true, ctx.Err()
}

// admit says why a witness that has connected from another address is not listened to. A copy
// stays one as long as it runs, or it would take over when the original is restarted.
func (n *Node) admit(g *handshake) error {
	from, member := n.addressOf(g.From)
	p := n.peers.get(g.From)
	if !member || g.AdvertiseAddr == "" || g.AdvertiseAddr == from || p.DiskID != "" && p.DiskID != g.DiskID { // another disk is refused as such
		return nil
	}
	w := p.elsewhere
	// A probe takes up to lookTime and a witness opens several connections: the last
	// result stands for a while.
	if w.run == g.ProcessID && (errors.Is(w.err, errCopy) || w.from == from && time.Since(w.when) < probeAgain) {
		return w.err
	}
	w = relocation{run: g.ProcessID, from: from, to: g.AdvertiseAddr}
	w.moved, w.err = n.locate(context.Background(), g.From, g.ProcessID, from, g.AdvertiseAddr)
	// Only the leader is sure to have the present membership; others must be able to get it.
	if other := n.nameAt(g.AdvertiseAddr); w.moved && other != "" && other != g.From && n.IsLeader() {
		w.moved, w.err = false, fmt.Errorf("address %s belongs to witness %q", g.AdvertiseAddr, other)
	}
	w.when = time.Now()
	n.peers.update(g.From, func(p *peerInfo) { p.elsewhere = w })
	return w.err
}

// readmit looks again for a witness that is connected already: the membership, or where it
// answers, may have changed since its handshake.
func (n *Node) readmit(name string) {
	if p := n.peers.get(name); time.Since(p.heard) < impairedAfter {
		_ = n.admit(&handshake{From: name, DiskID: p.DiskID, ProcessID: p.Seen.ProcessID, AdvertiseAddr: routable(p.addr)}) // the book has the result
	}
}

// foundAt returns where this node has found a witness that is not where the membership has it, or "".
func (n *Node) foundAt(name string) string {
	at, _ := n.addressOf(name)
	if p := n.peers.get(name); p.elsewhere.moved && p.elsewhere.from == at && p.elsewhere.run == p.Seen.ProcessID {
		return p.elsewhere.to
	}
	return ""
}

// ownMoveRefused says why the others refuse this witness at its address, or returns nil.
func (n *Node) ownMoveRefused() *health.Impairment {
	known, _ := n.addressOf(n.opts.Name)
	if at := routable(n.transport.addr); at != "" && at != known {
		for _, s := range n.servers() {
			var why refusedError
			if string(s.Address) != at && errors.As(n.peers.get(string(s.ID)).err, &why) { // there it meets itself
				return refusedMove(n.opts.Name, at, string(why))
			}
		}
	}
	return nil
}

func refusedMove(name, to, why string) *health.Impairment {
	return &health.Impairment{Witness: name, Cause: health.ImpairedAddressRejected, Peer: to, Reason: textutil.TruncateDetail("cannot move to " + to + ": " + why)}
}
