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

// A witness that is started at another address is still the same witness, which its key and its
// disk ID prove. However, a copy of its machine has the same key and disk ID, and two processes
// with one vote could form two majorities.
//
// A witness that receives a handshake from a new address therefore probes both addresses before it
// accepts the connection (checkPeerAddress). The leader then updates the address in the Raft
// configuration (reconcileAddresses). Votes are only ever requested at the configured address.

const (
	// probeTimeout is the time after which an address counts as not responding. It is shorter than
	// the timeout of a hello.
	probeTimeout = 3 * helloInterval / 4
	// probeCacheTime is how long the result of probing a moved witness is reused.
	probeCacheTime = 5 * time.Second
)

var errCopy = errors.New("two machines are running as the same witness. If one machine is an unwanted copy, " +
	"shut it down. If you are moving the witness, stop the old machine and then restart the witness at the new address")

// relocation is the result of probing a process that claims another address than the one in the
// Raft configuration.
type relocation struct {
	// from is the configured address of the process, and to is the address that it claims.
	processID, from, to string
	probedAt            time.Time
	moved               bool  // moved is set if the process responds only at the new address.
	err                 error // err is the reason why its connections are rejected, or nil.
}

// routableAddress returns addr, or "" if addr is a wildcard such as 0.0.0.0 that peers cannot dial.
func routableAddress(addr string) string {
	if host := membership.CanonicalHost(addr); host == "" || net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return addr
}

// probeProcess returns the ID of the process that responds as the named witness at addr. It returns
// an error if another witness, or a halted or replaced copy, responds. Neither side records the
// probe.
func (p *transport) probeProcess(ctx context.Context, name, addr string) (processID string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	raw, err := p.dialer(ctx, addr)
	if err != nil {
		return "", err
	}
	c, err := p.trackConn(raw)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	self := p.ownHandshake()
	self.To, self.Probe = name, true
	_, remote, err := p.exchangeHandshakes(c, kindRPC, self)
	if err == nil && (remote.From != name || remote.Cluster != self.Cluster) {
		err = fmt.Errorf("a different witness (%q of witness cluster %q) responds at the new address. "+
			"Correct the peer address of %s",
			remote.From, remote.Cluster, name)
	}
	// A binding identifies the copy of a witness that may vote, and each confirmed move creates a
	// higher one. A process with a superseded binding has been replaced.
	latest := self.Binding
	if name != self.From {
		latest = p.lastSeenOf(name).Binding
	}
	if err == nil && (remote.Halted != nil || latest.supersedes(remote.Binding)) {
		err = fmt.Errorf("%s responds at the new address, but cannot vote. The witness there has halted, or another "+
			"copy has replaced it. Check the log of witnessd on that machine", name)
	}
	return remote.ProcessID, err
}

// detectMove probes the named witness at its old address (from) and at its new address (to), and
// reports whether it has moved. processID is the process that claims the new address. If it is
// empty, the process that responds at the new address is used. These are the outcomes:
//
//   - Another process responds at the old address. One of the two is a copy, which is an error.
//   - The same process responds at the old address. The witness has not moved.
//   - Neither address responds, which is an error.
//   - Only the new address responds. The witness has moved.
//
// A missing response is weak evidence, so binding.go also binds the vote to its machine.
func (n *Node) detectMove(ctx context.Context, name, processID, from, to string) (moved bool, err error) {
	var oldProcessID string
	var oldAddrErr error
	done, cancel := startCancelable(ctx, func(ctx context.Context) {
		oldProcessID, oldAddrErr = n.transport.probeProcess(ctx, name, from)
	})
	defer cancel()
	if processID == "" {
		processID, err = n.transport.probeProcess(ctx, name, to)
	} else if name != n.opts.Name {
		newAddrCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		panics.Go(func() {
			if <-done; oldAddrErr == nil {
				cancel() // A response at the old address decides the outcome.
			}
		})
		_, err = n.transport.probeProcess(newAddrCtx, name, to)
	}
	<-done
	switch {
	case oldAddrErr == nil && processID != "" && oldProcessID != processID:
		return false, fmt.Errorf("witness %q has a new address, but also responds at its old address. "+
			"The old address is %s. This means that %w", name, from, errCopy)
	case oldAddrErr == nil && processID != "":
		return false, nil
	case err != nil:
		return false, fmt.Errorf("%s cannot move to the address %s, and keeps its old address %s. Cause: %w",
			name, to, from, err)
	}
	return true, ctx.Err()
}

// checkPeerAddress returns an error if a witness claims a new address and must be rejected, because
// it is a copy, is unreachable there, or claims the address of another witness. It stores the
// result of the probes in the peer table.
//
// A process that was identified as a copy is rejected for as long as it runs. Otherwise it would
// take over while the original is restarted.
func (n *Node) checkPeerAddress(remote *handshake) error {
	from, member := n.addressOf(remote.From)
	peer := n.peers.get(remote.From)
	claimsNewAddress := remote.AdvertiseAddr != "" && remote.AdvertiseAddr != from
	hasOtherDisk := peer.DiskID != "" && peer.DiskID != remote.DiskID // acceptPeer rejects such a peer.
	if !member || !claimsNewAddress || hasOtherDisk {
		return nil
	}
	move := peer.relocation
	// A probe takes up to probeTimeout, and a witness opens several connections, so the last result
	// is reused for a while.
	isRecentResult := move.from == from && time.Since(move.probedAt) < probeCacheTime
	if move.processID == remote.ProcessID && (errors.Is(move.err, errCopy) || isRecentResult) {
		return move.err
	}
	move = relocation{processID: remote.ProcessID, from: from, to: remote.AdvertiseAddr}
	move.moved, move.err = n.detectMove(context.Background(), remote.From, remote.ProcessID, from, remote.AdvertiseAddr)
	// Only the leader rejects an address that is taken, because only the leader is sure to have the
	// current configuration. The other witnesses must remain able to receive that configuration.
	other := n.nameAt(remote.AdvertiseAddr)
	isAddressTaken := other != "" && other != remote.From
	if move.moved && isAddressTaken && n.IsLeader() {
		move.moved = false
		move.err = fmt.Errorf("address %s already belongs to witness %q", remote.AdvertiseAddr, other)
	}
	move.probedAt = time.Now()
	n.peers.update(remote.From, func(peer *peerInfo) { peer.relocation = move })
	return move.err
}

// recheckPeerAddress repeats checkPeerAddress for a witness that was heard recently. The Raft
// configuration, or the address at which the witness responds, may have changed since its
// handshake.
func (n *Node) recheckPeerAddress(name string) {
	if p := n.peers.get(name); time.Since(p.lastHello) < impairedAfter {
		// The result is stored in the peer table.
		_ = n.checkPeerAddress(&handshake{
			From:          name,
			DiskID:        p.DiskID,
			ProcessID:     p.Seen.ProcessID,
			AdvertiseAddr: routableAddress(p.advertisedAddr),
		})
	}
}

// observedNewAddress returns the address to which the named witness has moved according to this
// node's probes. It returns "" if there is no move, or if the probes were about another configured
// address or an earlier process. The leader updates the Raft configuration from this address, and
// hellos report it to the witness that has moved.
func (n *Node) observedNewAddress(name string) string {
	at, _ := n.addressOf(name)
	peer := n.peers.get(name)
	move := peer.relocation
	if move.moved && move.from == at && move.processID == peer.Seen.ProcessID {
		return move.to
	}
	return ""
}

// ownMoveRejection returns an impairment if this witness runs at another address than the
// configured one and a peer rejects its connections. Otherwise it returns nil.
func (n *Node) ownMoveRejection() *health.Impairment {
	known, _ := n.addressOf(n.opts.Name)
	if at := routableAddress(n.transport.addr); at != "" && at != known {
		for _, s := range n.raftServers() {
			var reason refusedError
			// The server that is configured at the own address is skipped, because dialing it
			// reaches this witness itself.
			if string(s.Address) != at && errors.As(n.peers.get(string(s.ID)).err, &reason) {
				return rejectedMoveImpairment(n.opts.Name, at, string(reason))
			}
		}
	}
	return nil
}

// rejectedMoveImpairment describes a witness whose move to a new address was rejected.
func rejectedMoveImpairment(name, to, reason string) *health.Impairment {
	return &health.Impairment{
		Witness: name,
		Cause:   health.ImpairedAddressRejected,
		Peer:    to,
		Reason: textutil.TruncateDetail("changed its address to " + to +
			", but another witness rejected that address. Reason: " + reason),
	}
}
