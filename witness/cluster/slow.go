package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A cloud can need minutes to stop an instance, which is longer than an executor may work on an
// action. A requested power-off then stays pending, so its executor makes another attempt. The
// requests that wait for the power-off keep running, and no conflicting power action can start in
// between.

// maxSlowPowerOff is the age of a power-off after which no further attempt starts.
const maxSlowPowerOff = 10 * time.Minute

// attemptStart returns the time from which the current attempt of the executor is measured.
func (a *Action) attemptStart() entry.Time { return max(a.PlannedAt, a.ContinuedAt) }

// powerOffStart returns the time from which all attempts of a power-off are measured.
func (a *Action) powerOffStart() entry.Time {
	if a.ContinuedAt != 0 {
		return a.FirstPlannedAt
	}
	return a.PlannedAt
}

// inheritAttempts copies the record of the earlier attempts from the replaced action, which may be
// nil. A reassignment must neither extend the time limit nor hide that a command was sent.
func (a *Action) inheritAttempts(replaced *Action) {
	if replaced != nil {
		a.ContinuedAt = replaced.ContinuedAt
		a.FirstPlannedAt = replaced.FirstPlannedAt
	}
}

// checkMayRepeat returns an error if a continued power-off must not make another attempt. The rules
// were evaluated minutes ago, and a new command must not hit a host that has been started again or
// has become a primary since.
func (s *Registry) checkMayRepeat(action *Action) error {
	if s.hasReconnectedSince(action) || s.Host(action.Host).SignOfLifeIndex > action.Index {
		return fmt.Errorf("the power-off was not retried, because %s seems to have restarted and may be running",
			action.Host)
	}
	for id := range s.openRequests.All() {
		r := s.Request(id)
		if r.Kind == RequestFenceOn && r.Host == action.Host {
			return fmt.Errorf("the power-off was not retried, because %s has requested a power-on of %s", r.By,
				action.Host)
		}
		if id != action.Request {
			continue
		}
		for _, now := range s.currentPreconditions(r) {
			wasPrimary := func(was Precondition) bool { return was.Cluster == now.Cluster && was.Role == RolePrimary }
			if now.Role == RolePrimary && !slices.ContainsFunc(r.Preconditions, wasPrimary) {
				return fmt.Errorf("the power-off was not retried, because %s became the primary of %s in the "+
					"meantime", action.Host, now.Cluster)
			}
		}
	}
	return nil
}

// needsMoreTime reports whether a requested power-off stays pending after an unconfirmed attempt.
//
// A power-off never stays pending while a failover waits for the host. A failover has its own retries,
// and it must learn of the failed attempt, because its policy may allow it to continue on other
// evidence. An attempt that may have changed the Ceph blocklist also ends, so that this is recorded.
func (s *Registry) needsMoreTime(action *Action, result *ActionResult) bool {
	request := s.Request(action.Request)
	if request == nil || action.Kind != ActionFenceOff || result.Outcome != OutcomeUnknown {
		return false
	}
	if action.AllowStorage || s.Now.Sub(action.powerOffStart()) >= min(result.SlowOffTimeout, maxSlowPowerOff) {
		return false
	}
	// The timeout of a request without a deadline limits the whole action.
	hasOwnLimit := action.Timeout > 0 && request.Deadline == 0
	isConfirmedOtherwise := s.Host(action.Host).FencedIndex > action.Index
	return !hasOwnLimit && !isConfirmedOtherwise && s.clusterAwaitingFence(action.Host) == nil
}

// continuePowerOff gives the executor of a pending power-off the time for another attempt.
func (tx Tx) continuePowerOff(old *Action, result *ActionResult) {
	// A device that needs more time has not failed, so only the last attempt decides which devices
	// count as usable. The other observations can keep the next attempt from a false confirmation.
	isPathReport := func(o host.Observation) bool { return o.Kind == host.SignalFence }
	tx.RecordFenceAttempt(old.Host, result.Executor, slices.DeleteFunc(slices.Clone(result.Paths), isPathReport))
	act := *old
	act.FirstPlannedAt = old.powerOffStart()
	act.ContinuedAt = tx.State.Now
	act.Reason = message.New("fencing.slow", "host", act.Host)
	tx.State.storeAction(&act)
	tx.Emit(entry.Event{
		Kind: "fence-off-continued", Cluster: act.Cluster, Host: act.Host, Epoch: act.Epoch,
		Request: act.Request, Action: act.ID, Message: act.Reason,
	})
}
