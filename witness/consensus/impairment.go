package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/consensus/raftlog"
	"github.com/quorate/quorate/witness/health"
)

// impairedAfter is for how long a witness may miss what it needs before it counts as one
// that cannot be relied on: two of three hellos may be lost.
const impairedAfter = 3 * helloEvery

// selfImpaired says why this witness cannot do its part, or returns nil. The others learn
// of it by its hellos, as long as those reach them.
//
// The order of the cases is that of the remedies: a witness that waits after a rollback
// stores nothing by design, and one with a broken disk would also look as if the leader
// did not reach it.
func (n *Node) selfImpaired() *health.Impairment {
	if o := n.service.outage.Load(); o != nil {
		return new(o.reason)
	}
	i := &health.Impairment{Witness: n.opts.Name, Cause: health.ImpairedDiskError}
	err := n.stores.log.failed.Load()
	free, known := freeSpace(n.opts.DataDir)
	back := n.rollbackStatus()
	switch {
	case back != "":
		i.Cause, i.Reason = health.ImpairedRolledBack, back
	case err != nil && (errors.Is(*err, syscall.ENOSPC) || errors.Is(*err, syscall.EDQUOT) || errors.Is(*err, raftlog.ErrSegmentCreate)):
		i.Cause, i.Reason, i.Detail = health.ImpairedDiskFull, "cannot write to its Raft log, because its disk is full", (*err).Error()
	case err != nil:
		i.Reason, i.Detail = "cannot write to its Raft log: "+(*err).Error(), (*err).Error()
	case known && free < raftlog.MinFreeBytes:
		i.Cause, i.Reason = health.ImpairedDiskFull, fmt.Sprintf("has only %d MB of free disk space, and its Raft log will soon need %d MB", free>>20, raftlog.MinFreeBytes>>20)
	case n.rt() != nil && n.ContactAge() > max(impairedAfter, n.longElection()) && time.Since(n.opened) > impairedAfter:
		i.Cause, i.Reason = health.ImpairedUnreachable, "is not receiving the Raft log, because no Raft leader can reach it"
	default:
		return nil
	}
	return i
}

// handOverIfImpaired hands the leadership over when this witness may soon store nothing: each write that
// fails on a leader costs an election, and it may be elected again.
func (n *Node) handOverIfImpaired() {
	// Not more often: two witnesses whose disks fill together would pass it back and
	// forth.
	if !n.IsLeader() || time.Since(n.handedOver) < silentAfter {
		return
	}
	own := n.selfImpaired()
	if own == nil || own.Cause == health.ImpairedUnreachable {
		return
	}
	for _, m := range n.Witnesses() {
		if m.Name != n.opts.Name && m.Voter && m.Impaired == nil && time.Since(m.LastContact) < backWithin {
			n.handedOver = time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), 2*n.opts.ElectionTimeout)
			defer cancel()
			n.opts.Log.Warn("this witness is transferring the Raft leadership, because "+own.Text(), "to", m.Name, "err", n.transfer(ctx, n.rt(), m.Name))
			return
		}
	}
}

// impairment says why a member cannot be relied on as far as this witness knows; nil if it
// can, or if it is silent and nobody knows why.
//
// Raft knows only that a follower answers. One that answers and stores nothing still looks
// like the third of three, and the next failure stops all decisions: so it is named, and
// the rules for changes of membership do not count it as alive.
func (n *Node) impairment(name, addr string) *health.Impairment {
	if name == n.opts.Name {
		i := cmp.Or(n.ownMoveRefused(), n.selfImpaired())
		if i != nil && i.Cause == health.ImpairedUnreachable {
			return nil // whoever asks it is told that it is cut off
		}
		return i
	}
	p, now := n.peers.get(name), time.Now()
	i := &health.Impairment{Witness: name}
	if halted, ok := errors.AsType[haltedError](p.err); ok {
		i.Cause, i.Reason = textutil.TruncateDetail(halted.reason.Cause), textutil.TruncateDetail(halted.reason.Reason)
		return i
	}
	if now.Sub(p.heard) > impairedAfter {
		if w := p.elsewhere; w.err != nil && now.Sub(w.when) < 3*probeAgain {
			return refusedMove(name, w.to, w.err.Error())
		}
		return whySilent(i, &p, addr)
	}
	switch {
	// Of its own disk a witness knows best; why it is not reached is seen better from
	// here.
	case p.impaired != nil && p.impaired.Cause != health.ImpairedUnreachable:
		i.Cause, i.Reason, i.Detail = p.impaired.Cause, textutil.TruncateDetail(p.impaired.Reason), textutil.TruncateDetail(p.impaired.Detail)
	case p.impaired != nil || now.Sub(p.stored) > impairedAfter:
		i.Cause, i.Reason = health.ImpairedBehind, "responds, but is not storing new Raft log entries"
		if p.err != nil {
			whyUnreachable(i, &p, addr)
		}
	default:
		return nil
	}
	return i
}

// whyUnreachable is for a witness that reaches this one, and is not reached.
func whyUnreachable(i *health.Impairment, p *peerInfo, addr string) {
	i.Detail = p.err.Error()
	host, port, _ := net.SplitHostPort(addr)
	at := p.addr
	if h, _, err := net.SplitHostPort(at); err == nil && (at == addr || h == "") && net.ParseIP(host) != nil && p.from != "" {
		at = net.JoinHostPort(p.from, port) // it has not noticed itself
	}
	if at != "" && at != addr {
		i.Cause, i.Peer = health.ImpairedAddressMismatch, at
		i.Reason = fmt.Sprintf("is not receiving the Raft log, because it is at %s and the other witnesses connect to %s", at, addr)
		return
	}
	if whySilent(i, p, addr) == nil || i.Cause == health.ImpairedStopped {
		i.Cause, i.Reason = health.ImpairedUnreachable, "is not receiving the Raft log, because the other witnesses cannot connect to "+addr
	}
}

// whySilent reads in the last error what ails a witness; nil if that may be anything.
//
// The cases go from the most telling to the least: a refused connection is what every
// stopped witness gives, whatever stopped it.
func whySilent(i *health.Impairment, p *peerInfo, addr string) *health.Impairment {
	if p.err == nil {
		return nil
	}
	i.Detail = p.err.Error()
	reason := pki.HandshakeFailureReason(p.err)
	var refused refusedError
	switch {
	case p.impaired != nil && p.impaired.Cause == health.ImpairedDiskFull: // and then it stopped
		i.Cause, i.Reason = health.ImpairedDiskFull, "is unreachable, and last reported that its disk is full"
	case errors.Is(p.err, errWithoutLog):
		i.Cause, i.Reason = health.ImpairedWiped, "is rejected by the other witnesses, because it restarted without its Raft log"
	case errors.As(p.err, &refused):
		i.Cause, i.Reason = health.ImpairedRefused, "rejects connections from the other witnesses: "+textutil.TruncateDetail(string(refused))
	case reason == "expired certificate":
		i.Cause, i.Reason = health.ImpairedCertificate, "is not trusted, because its certificate has expired or the clocks differ"
	case reason == "unknown CA" || reason == "name mismatch" || reason == "invalid certificate":
		i.Cause, i.Reason = health.ImpairedCertificate, "is not trusted, because its certificate has the wrong CA, name or type"
	case reason == "rejected by peer":
		i.Cause, i.Reason = health.ImpairedCertificate, "rejects the certificates of the other witnesses (the certificates may have expired, or its clock may be wrong)"
	case errors.Is(p.err, syscall.ECONNREFUSED):
		i.Cause, i.Reason = health.ImpairedStopped, "is not running (nothing is listening on "+addr+")"
	default:
		return nil
	}
	return i
}

var errWithoutLog = errors.New("restarted without its Raft log")

// refusedError is what a witness answers that does not talk to this one.
type refusedError string

func (e refusedError) Error() string { return "connection rejected: " + string(e) }
