package consensus

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus/lessor"
	"github.com/quorate/quorate/witness/entry"
)

// watchLeaseDeadlines expires overdue leases until the leadership ends. It also commits
// checkpoints, which record the remaining TTL of leases that are not being renewed.
//
// A lease must never expire early. If this loop has not run for several ticks, the process was
// paused and has not served renewals either. Every lease then gets its full time again, as after an
// election.
func (n *Node) watchLeaseDeadlines(lead *leadership, raftNode *raft.Raft) {
	ticker := tick.NewTicker(lessor.TickInterval)
	defer ticker.Stop()
	var work panics.Jobs
	defer work.Wait()
	// busy allows one expiry or checkpoint at a time. They are committed outside the loop, which
	// must keep ticking to detect pauses.
	busy := make(chan struct{}, 1)
	detector := pauseDetector{last: time.Now(), threshold: n.pauseThreshold()}
	for {
		select {
		case <-ticker.C:
		case <-lead.ctx.Done():
			return
		}
		now := time.Now() // The time of the tick itself could be from before a pause.
		if pause := detector.detectPause(now); pause > 0 {
			n.metrics.pauses.Inc()
			n.opts.Log.Warn(
				"this witness process was paused, for example by an overloaded or suspended machine. It may have "+
					"missed lease renewals, so all leases were reset to their full TTL",
				"pause", pause,
			)
			lead.lessor.Resume(now, n.State())
			continue
		}
		n.verifyLeadershipIfDue(lead)
		// Under overload, a leader keeps its term through a loss of contact that would otherwise
		// cause an election. No lease could be renewed meanwhile, so each lease gets its full TTL.
		if now.Sub(*n.verifiedAt.Load()) > 2*n.pauseThreshold() && n.isOverloaded() {
			lead.lessor.Resume(now, n.State())
			continue
		}
		if n.isInSilenceGrace() {
			continue
		}
		select {
		case busy <- struct{}{}:
		default:
			continue
		}
		ids, epochs := lead.lessor.StartExpiry(now, n.State())
		checkpoints := lead.lessor.StartCheckpoints(now, n.State(), n.HasRecentStall())
		if len(ids)+len(checkpoints) == 0 {
			<-busy
			continue
		}
		work.Go(func() {
			defer func() { <-busy }()
			if len(checkpoints) > 0 {
				n.commitCheckpoints(lead, raftNode, checkpoints)
			}
			if len(ids) > 0 {
				n.expireLeases(lead, raftNode, cluster.LeaseExpire{IDs: ids, Epochs: epochs, Term: lead.term}, now)
			}
		})
	}
}

// pauseDetector detects that its caller has not run for a while, for example because of SIGSTOP, a
// frozen virtual machine or CPU starvation.
type pauseDetector struct {
	last      time.Time
	threshold time.Duration
}

// detectPause returns the time since its previous call if that exceeds the threshold, and otherwise
// 0.
func (g *pauseDetector) detectPause(now time.Time) time.Duration {
	gap := now.Sub(g.last)
	g.last = now
	if gap > g.threshold {
		return gap
	}
	return 0
}

// pauseThreshold returns the longest time between two ticks that does not count as a pause.
func (n *Node) pauseThreshold() time.Duration {
	return max(3*lessor.TickInterval, n.opts.HeartbeatTimeout)
}

// verifyLeadershipIfDue verifies the leadership in the background if the last verification would
// be nearly an election timeout old at the next tick. This keeps [Node.ContactAge] current on an
// idle leader.
func (n *Node) verifyLeadershipIfDue(lead *leadership) {
	if time.Since(*n.verifiedAt.Load())+lessor.TickInterval < n.opts.ElectionTimeout*7/10 {
		return
	}
	// A failure shows as a growing contact age.
	n.background.start(func() { _, _ = n.verifyLeadership(lead.ctx, lead) })
}

// expireLeases verifies the leadership, and then commits the expiry of leases that were found
// overdue at detectedAt.
//
// Only the leader that watched a deadline may act on it, because a later leader may have renewed
// the lease. The entry therefore carries the term, Apply ignores it in any other term, and it is
// never forwarded.
func (n *Node) expireLeases(lead *leadership, raftNode *raft.Raft, expiry cluster.LeaseExpire, detectedAt time.Time) {
	defer lead.lessor.FinishExpiry(expiry.IDs)
	ctx, cancel := context.WithTimeout(lead.ctx, requestTimeout)
	defer cancel()
	if _, err := n.verifyLeadership(ctx, lead); err != nil {
		return
	}
	if time.Since(detectedAt) > n.pauseThreshold() {
		return // The process was paused, or the verification was slow. The next tick decides again.
	}
	if n.isInSilenceGrace() {
		return // The majority was silent during the verification.
	}
	// The timeout of ctx does not apply here. The leases must stay marked as expiring until the
	// outcome of the entry is known, or a renewal could be acknowledged for a lease that this entry
	// ends.
	if _, err := n.commitCommand(lead.ctx, lead, raftNode, expiry); err != nil {
		n.opts.Log.Warn("cannot record expired leases in the Raft log, which may delay a failover",
			"leases", len(expiry.IDs), "err", backgroundCause(err))
	}
}

// KeepAlive renews a lease and returns its TTL in seconds. It returns 0 if the lease does not exist
// or is dead (expired or revoked, but not deleted yet).
//
// The result comes from a leader that has verified its leadership after the call began. If there is
// no such leader, KeepAlive returns a no-quorum error, and it is unknown whether the lease was
// renewed.
func (n *Node) KeepAlive(ctx context.Context, id int64) (ttl int64, err error) {
	err = n.runOnLeader(ctx, idempotent, methodKeepAlive, encodeLeaseID(id),
		func(ctx context.Context, lead *leadership) error {
			ttl, err = n.renewLease(ctx, lead, id)
			return err
		}, func(resp []byte) error { return json.Unmarshal(resp, &ttl) })
	return ttl, err
}

// renewLease is [Node.renewAll] for one lease, and returns only the TTL.
func (n *Node) renewLease(ctx context.Context, lead *leadership, id int64) (int64, error) {
	response, err := n.renewAll(ctx, lead, []int64{id})
	if err != nil {
		return 0, err
	}
	return response.TTLs[0], nil
}

// renewLeases renews leases on the leader, and returns their TTLs in seconds, in the order of ids.
// The TTL is 0 for a lease that does not exist or is dead.
//
// An acknowledged renewal must last for a full TTL, also under the next leader. renewLeases
// therefore requires a recent verification of the leadership, waits for any expiry or checkpoint of
// a lease that is being committed, and resets a committed checkpoint before it returns.
//
// The leases that have to wait do so together. With a goroutine for each of them, an overloaded
// leader would take so long to run all goroutines that no verification would be recent enough.
func (n *Node) renewLeases(ctx context.Context, lead *leadership, ids []int64) ([]int64, error) {
	ttls := make([]int64, len(ids))
	isRenewed := make([]bool, len(ids))
	for slices.Contains(isRenewed, false) {
		verifiedAt, err := n.verifyLeadership(ctx, lead)
		if err != nil {
			return nil, err
		}
		var resets []lessor.CheckpointReset
		var pendingEntries []<-chan struct{}
		for i, id := range ids {
			if isRenewed[i] {
				continue
			}
			now := time.Now()
			if now.Sub(verifiedAt) > n.opts.ElectionTimeout {
				// The process was paused after the verification. A new leader may have been elected
				// since, and its deadlines have a margin of only one election timeout.
				break
			}
			switch renewal := lead.lessor.Renew(now, n.State(), id); {
			case renewal.CheckpointReset != nil:
				// The next leader would count down from the checkpoint. After the reset is committed,
				// the leadership is verified again, because the commit may have taken a while.
				resets = append(resets, *renewal.CheckpointReset)
			case renewal.Wait != nil:
				pendingEntries = append(pendingEntries, renewal.Wait)
			default:
				ttls[i], isRenewed[i] = renewal.TTL, true
			}
		}
		if err := n.resetCheckpoints(ctx, lead, resets); err != nil {
			return nil, err
		}
		for _, finished := range pendingEntries {
			select {
			case <-finished:
			case <-ctx.Done():
				return nil, errNotLeading
			}
		}
	}
	if lead.ctx.Err() != nil {
		return nil, errNotLeading
	}
	return ttls, nil
}

// LeaseInfo returns the remaining time of a lease and the time since its last renewal, according to
// the deadlines on this node. ok is false if this node is not the leader or has no such lease.
func (n *Node) LeaseInfo(id int64) (remaining, sinceRenewal time.Duration, ok bool) {
	lead := n.leadership.Load()
	if lead == nil || !lead.isReady() {
		return 0, 0, false
	}
	return lead.lessor.Info(time.Now(), n.State(), id)
}

// timeToLiveResponse is the leader's response to a forwarded TimeToLive call, in seconds.
type timeToLiveResponse struct {
	Remaining int64 `json:"remaining"`
	Granted   int64 `json:"granted"`
}

// TimeToLive returns the remaining seconds of a lease, rounded up, and the TTL that it was granted
// with. remaining is -1 if there is no such lease, and 0 if the lease is dead. The errors are those
// of [Node.KeepAlive].
func (n *Node) TimeToLive(ctx context.Context, id int64) (remaining, granted int64, err error) {
	var t timeToLiveResponse
	err = n.runOnLeader(ctx, idempotent, methodTimeToLive, encodeLeaseID(id),
		func(ctx context.Context, lead *leadership) error {
			t, err = n.timeToLive(ctx, lead, id)
			return err
		}, func(resp []byte) error { return json.Unmarshal(resp, &t) })
	return t.Remaining, t.Granted, err
}

// timeToLive implements [Node.TimeToLive] on the leader, with a linearizable read.
func (n *Node) timeToLive(ctx context.Context, lead *leadership, id int64) (timeToLiveResponse, error) {
	index, err := n.readIndex(ctx, lead)
	if err == nil {
		err = n.waitApplied(ctx, index)
	}
	if err != nil {
		return timeToLiveResponse{}, err
	}
	s := n.State()
	left, _, ok := lead.lessor.Info(time.Now(), s, id)
	if !ok {
		return timeToLiveResponse{Remaining: -1}, nil
	}
	granted, _ := s.KV.Lease(id)
	return timeToLiveResponse{Remaining: int64((left + time.Second - 1) / time.Second), Granted: granted.TTL}, nil
}

// minLeaseTTL returns the shortest allowed TTL in seconds. It is 1.5 election timeouts, rounded up,
// because a lease must outlive an election.
func (n *Node) minLeaseTTL() int64 {
	return int64((n.opts.ElectionTimeout*3/2 + time.Second - 1) / time.Second)
}

func encodeLeaseID(id int64) []byte { return fmt.Appendf(nil, "%d", id) }

// handleKeepAlive serves a KeepAlive call that a follower has forwarded.
func (n *Node) handleKeepAlive(ctx context.Context, _ string, req []byte) ([]byte, error) {
	return n.handleLeaseCall(ctx, req, func(lead *leadership, id int64) (any, error) {
		return n.renewLease(ctx, lead, id)
	})
}

// handleTimeToLive serves a TimeToLive call that a follower has forwarded.
func (n *Node) handleTimeToLive(ctx context.Context, _ string, req []byte) ([]byte, error) {
	return n.handleLeaseCall(ctx, req, func(lead *leadership, id int64) (any, error) {
		return n.timeToLive(ctx, lead, id)
	})
}

// handleLeaseCall decodes the lease ID of a forwarded call, runs handle under the active
// leadership, and encodes the result. It returns errNotExecuted if this node is not the leader.
func (n *Node) handleLeaseCall(
	ctx context.Context, req []byte, handle func(*leadership, int64) (any, error),
) ([]byte, error) {
	var id int64
	if err := json.Unmarshal(req, &id); err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: "another witness forwarded a malformed lease ID"}
	}
	lead, err := n.awaitActiveLeadership(ctx)
	if err != nil {
		return nil, errNotExecuted
	}
	response, err := handle(lead, id)
	if err != nil {
		return nil, err
	}
	return json.Marshal(response)
}
