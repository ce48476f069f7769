package cluster

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A cloud can need minutes to stop an instance, which is longer than an executor may work on an
// action. A requested power-off then stays pending, so its executor makes another attempt. Its
// requests keep running, and no conflicting power action can start in between.

// maxSlowPowerOff is the age of a power-off after which no further attempt starts.
const maxSlowPowerOff = 10 * time.Minute

// attemptStart returns the time from which the current attempt of the executor is measured.
func (a *Action) attemptStart() entry.Time { return max(a.PlannedAt, a.ContinuedAt) }

// needsMoreTime reports whether a requested power-off stays pending after an unconfirmed attempt.
//
// That is never so while a failover waits for the host. A failover has its own retries, and it must
// learn of the failed attempt, because its policy may allow it to continue on other evidence.
func (s *Registry) needsMoreTime(action *Action, result *ActionResult) bool {
	request := s.Request(action.Request)
	if request == nil || action.Kind != ActionFenceOff || result.Outcome != OutcomeUnknown {
		return false
	}
	if s.Now.Sub(action.PlannedAt) >= min(result.SlowOffTimeout, maxSlowPowerOff) {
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
	act.ContinuedAt = tx.State.Now
	act.Reason = message.New("fencing.slow", "host", act.Host)
	tx.State.actions = tx.State.actions.Set(act.ID, &act)
	tx.Emit(entry.Event{
		Kind: "fence-off-continued", Cluster: act.Cluster, Host: act.Host, Epoch: act.Epoch,
		Request: act.Request, Action: act.ID, Message: act.Reason,
	})
}
