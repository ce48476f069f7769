package consensus

import (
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

// impairedAfter is how long a witness may go without hellos or log entries before it counts as
// impaired, which means that it cannot be relied on. It tolerates the loss of two hellos out of
// three.
const impairedAfter = 3 * helloInterval

// ownImpairment returns the reason why this witness cannot be relied on, or nil. Hellos pass the
// result on to the witnesses that they still reach.
//
// The cases are ordered so that the root cause is reported. A witness that waits after a rollback
// stores nothing by design, and a witness with a broken disk would also look as if the leader could
// not reach it.
func (n *Node) ownImpairment() *health.Impairment {
	if o := n.service.outage.Load(); o != nil {
		return new(o.reason)
	}
	impairment := &health.Impairment{Witness: n.opts.Name, Cause: health.ImpairedDiskError}
	err := n.stores.log.failed.Load()
	free, known := freeSpace(n.opts.DataDir)
	rollbackErr := n.checkRollbackResolved()
	switch {
	case rollbackErr != nil:
		impairment.Cause = health.ImpairedRolledBack
		impairment.Reason = rollbackErr.Error()
	case err != nil && isDiskFullError(*err):
		impairment.Cause = health.ImpairedDiskFull
		impairment.Reason = "cannot write to its Raft log, because its disk is full"
		impairment.Detail = (*err).Error()
	case err != nil:
		impairment.Reason = "cannot write to its Raft log: " + (*err).Error()
		impairment.Detail = (*err).Error()
	case known && free < raftlog.MinFreeBytes:
		impairment.Cause = health.ImpairedDiskFull
		impairment.Reason = fmt.Sprintf("has only %d MB of free disk space, and its Raft log will soon need %d MB",
			free>>20, raftlog.MinFreeBytes>>20)
	case n.isCutOffFromLeader():
		impairment.Cause = health.ImpairedUnreachable
		impairment.Reason = "is not receiving the Raft log, because no Raft leader can reach it"
	default:
		return nil
	}
	return impairment
}

// isDiskFullError reports whether a write to the Raft log failed for lack of disk space.
func isDiskFullError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, raftlog.ErrSegmentCreate)
}

// isCutOffFromLeader reports whether Raft is running, but has had no contact with a quorum for
// longer than an election can explain. It returns false shortly after the node was opened.
func (n *Node) isCutOffFromLeader() bool {
	if n.runningRaft() == nil {
		return false
	}
	return n.ContactAge() > max(impairedAfter, n.electionTimeBound()) && time.Since(n.opened) > impairedAfter
}

// handOverIfImpaired transfers the Raft leadership to a healthy voter if this witness is the leader
// and may soon be unable to store entries. Otherwise each failed write would cause an election,
// which this witness might win again.
func (n *Node) handOverIfImpaired() {
	// Transfers are rate-limited, because two witnesses whose disks fill up together would pass the
	// leadership back and forth.
	if !n.IsLeader() || time.Since(n.handedOverAt) < unreachableAfter {
		return
	}
	own := n.ownImpairment()
	if own == nil || own.Cause == health.ImpairedUnreachable {
		return
	}
	for _, peer := range n.Witnesses() {
		isOtherVoter := peer.Name != n.opts.Name && peer.Voter
		if isOtherVoter && peer.Impaired == nil && time.Since(peer.LastContact) < reachableWithin {
			n.handedOverAt = time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), 2*n.opts.ElectionTimeout)
			defer cancel()
			message := n.opts.Name + " is transferring the Raft leadership. " + own.Text()
			err := n.transferLeadershipTo(ctx, n.runningRaft(), peer.Name)
			n.opts.Log.Warn(message, "to", peer.Name, "err", err)
			return
		}
	}
}

// impairmentOf returns the reason why the named witness, whose address in the Raft configuration is
// addr, cannot be relied on. It returns nil if the witness is healthy, or if it is unreachable for
// an unknown reason.
//
// Raft only knows whether a follower responds. A follower that responds but stores nothing still
// looks like the third of three voters, although the next failure would stop all decisions. Such a
// witness is therefore reported, and the rules for membership changes do not count it as alive.
func (n *Node) impairmentOf(name, addr string) *health.Impairment {
	if name == n.opts.Name {
		impairment := n.ownMoveRejection()
		if own := n.ownImpairment(); impairment == nil {
			impairment = own
		}
		if impairment != nil && impairment.Cause == health.ImpairedUnreachable {
			return nil // A client of this witness is already told that the witness has no quorum.
		}
		return impairment
	}
	peer, now := n.peers.get(name), time.Now()
	impairment := &health.Impairment{Witness: name}
	if halted, ok := errors.AsType[haltedError](peer.err); ok {
		impairment.Cause, impairment.Reason = textutil.TruncateDetail(halted.reason.Cause), textutil.TruncateDetail(
			halted.reason.Reason,
		)
		return impairment
	}
	// The peer has sent no recent hello. If it has just tried to move to a new address and was
	// rejected, that is the reason.
	if now.Sub(peer.lastHello) > impairedAfter {
		if move := peer.relocation; move.err != nil && now.Sub(move.probedAt) < 3*probeCacheTime {
			return rejectedMoveImpairment(name, move.to, move.err.Error())
		}
		return diagnoseConnectionError(impairment, &peer, addr)
	}
	switch {
	// A witness knows best about its own disk. The reason why it is unreachable is easier to
	// diagnose from this side.
	case peer.impaired != nil && peer.impaired.Cause != health.ImpairedUnreachable:
		impairment.Cause = peer.impaired.Cause
		impairment.Reason = textutil.TruncateDetail(peer.impaired.Reason)
		impairment.Detail = textutil.TruncateDetail(peer.impaired.Detail)
	case peer.impaired != nil || now.Sub(peer.caughtUpAt) > impairedAfter:
		// The peer says that it is cut off from the leader, or its applied index has not kept up.
		impairment.Cause, impairment.Reason = health.ImpairedBehind, "responds, but is not storing new Raft log entries"
		if peer.err != nil {
			diagnoseOneWayConnection(impairment, &peer, addr)
		}
	default:
		return nil
	}
	return impairment
}

// diagnoseOneWayConnection fills in the impairment of a peer that can connect to this witness, but
// cannot be reached at addr, its address in the Raft configuration. It reports an address mismatch
// if the peer seems to be elsewhere. peer.err must not be nil.
func diagnoseOneWayConnection(impairment *health.Impairment, peer *peerInfo, addr string) {
	impairment.Detail = peer.err.Error()
	host, port, _ := net.SplitHostPort(addr)
	at := peer.advertisedAddr
	advertisedHost, _, err := net.SplitHostPort(at)
	advertisesNoNewAddr := err == nil && (at == addr || advertisedHost == "")
	if advertisesNoNewAddr && net.ParseIP(host) != nil && peer.sourceHost != "" {
		// The peer may not have noticed its own move, so use the host that it connects from.
		at = net.JoinHostPort(peer.sourceHost, port)
	}
	if at != "" && at != addr {
		impairment.Cause, impairment.Peer = health.ImpairedAddressMismatch, at
		impairment.Reason = fmt.Sprintf(
			"is not receiving the Raft log. Its address has changed to %s, and the other witnesses still use %s",
			at, addr,
		)
		return
	}
	if diagnoseConnectionError(impairment, peer, addr) == nil || impairment.Cause == health.ImpairedStopped {
		impairment.Cause, impairment.Reason = health.ImpairedUnreachable, "is not receiving the Raft log, "+
			"because the other witnesses cannot connect to "+addr
	}
}

// diagnoseConnectionError fills in and returns the impairment that the last error in contacting the
// peer indicates. It returns nil if there was no error, or if the error has no specific cause.
//
// The cases go from the most specific to the least. Every stopped witness refuses connections,
// whatever has stopped it.
func diagnoseConnectionError(impairment *health.Impairment, peer *peerInfo, addr string) *health.Impairment {
	if peer.err == nil {
		return nil
	}
	impairment.Detail = peer.err.Error()
	reason := pki.HandshakeFailureReason(peer.err)
	var refused refusedError
	switch {
	// The peer reported a full disk before it became unreachable.
	case peer.impaired != nil && peer.impaired.Cause == health.ImpairedDiskFull:
		impairment.Cause, impairment.Reason = health.ImpairedDiskFull, "is unreachable, and last reported that its "+
			"disk is full"
	case errors.Is(peer.err, errWithoutLog):
		impairment.Cause, impairment.Reason = health.ImpairedWiped, "is rejected by the other witnesses, "+
			"because it restarted without its Raft log"
	case errors.As(peer.err, &refused):
		impairment.Cause, impairment.Reason = health.ImpairedRefused, "rejects connections from the other witnesses. "+
			"Cause: "+textutil.TruncateDetail(string(refused))
	case reason == "expired certificate":
		impairment.Cause, impairment.Reason = health.ImpairedCertificate, "is not trusted, because its certificate "+
			"has expired or the clocks of the witnesses differ"
	case reason == "unknown CA" || reason == "name mismatch" || reason == "invalid certificate":
		impairment.Cause, impairment.Reason = health.ImpairedCertificate, "is not trusted, because its certificate "+
			"is from an unknown CA or is not valid for that witness"
	case reason == "rejected by peer":
		impairment.Cause, impairment.Reason = health.ImpairedCertificate, "rejects the certificates of the other "+
			"witnesses. The certificates may have expired, or its clock may be wrong"
	case errors.Is(peer.err, syscall.ECONNREFUSED):
		impairment.Cause, impairment.Reason = health.ImpairedStopped, "is not running (nothing is listening on "+addr+
			")"
	default:
		return nil
	}
	return impairment
}

var errWithoutLog = errors.New("restarted without its Raft log")

// refusedError is the reason why a handshake with another witness was rejected.
type refusedError string

func (e refusedError) Error() string { return "connection rejected: " + string(e) }
