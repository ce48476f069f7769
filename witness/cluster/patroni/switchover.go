package patroni

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// EvaluateSwitchover decides a request for a graceful switchover. The primary must have a valid
// lease, no other failover or switchover may be in progress, Patroni must not be paused, and
// Patroni must accept the target. If the request names no target, the best candidate is chosen.
func (Kind) EvaluateSwitchover(eval *cluster.RequestEvaluator, c *cluster.Cluster) {
	if !eval.Require(checkPrimaryHasLease(c)) {
		return
	}
	// A host that is running although it was reported off blocks every promotion.
	if err := eval.State.CheckFencedHosts(c, c.Primary); err != nil {
		eval.Decide(err.Rule, err.Msg).Refuse = true
		return
	}
	if !eval.Require(checkNoTransitionInProgress(c)) {
		return
	}
	if !eval.Require(checkNotPaused(c)) {
		return
	}
	if !eval.Require(checkSwitchoverCandidate(eval.State, c, eval.Request.To)) {
		return
	}
	to := eval.Request.To
	if to == "" {
		to = bestCandidate(eval.State, c)
	}
	eval.Decide("switchover.request",
		fmt.Sprintf("%s requested a switchover of %s from %s to %s%s",
			eval.Request.By, c.Name, c.Primary, to, message.CommentSentence(eval.Request.Reason)),
		cluster.PlannedAction{Kind: cluster.ActionSwitchover, Member: c.Primary, To: to})
}

// checkPrimaryHasLease reports whether the cluster has a primary with a valid lease, which a
// switchover needs. The finding explains the result to an operator.
func checkPrimaryHasLease(c *cluster.Cluster) (bool, health.Finding) {
	ok := c.Primary != "" && c.PendingFence == nil
	text := c.Primary + " is the primary of " + c.Name + ", and its lease is valid"
	if !ok {
		text = fmt.Sprintf("cannot switch over %s, because it has no running primary. "+
			"Run `witnessctl cluster explain %s` to see the state of the failover",
			c.Name, c.Name)
	}
	return ok, health.Finding{Rule: "switchover.primary", Verdict: health.VerdictOf(ok), Text: text}
}

// checkNoTransitionInProgress reports whether the cluster has no failover or switchover in
// progress, including one that is only requested in Patroni's /failover key.
func checkNoTransitionInProgress(c *cluster.Cluster) (bool, health.Finding) {
	ok := c.CurrentTransition() == nil && StateOf(c).FailoverKey == ""
	text := "no other failover or switchover of " + c.Name + " is in progress"
	if !ok {
		text = "another failover or switchover of " + c.Name + " is in progress. Wait until it has finished, " +
			"and follow it with `witnessctl cluster history " + c.Name + "`"
	}
	return ok, health.Finding{Rule: "switchover.idle", Verdict: health.VerdictOf(ok), Text: text}
}

// checkSwitchoverCandidate reports whether the member named to can take over gracefully from the
// primary. If to is empty, any member will do. The check is stricter than for a failover: nothing
// forces a switchover, so it must not lose data.
func checkSwitchoverCandidate(registry *cluster.Registry, c *cluster.Cluster, to string) (bool, health.Finding) {
	if to == "" {
		return checkAnySwitchoverCandidate(registry, c)
	}
	var err error
	switch m := c.MemberNamed(to); {
	case to == c.Primary:
		err = errors.New("it is already the primary")
	case m == nil && c.Spec.Member(to) == nil:
		err = errors.New("it is not a member of cluster " + c.Name)
	case m == nil:
		err = errors.New("it is not connected to the witnesses")
	default:
		err = newLeaderRace(registry, c).checkSwitchoverTarget(m)
	}
	ok := err == nil
	text := to + " can take over"
	if !ok {
		text = fmt.Sprintf("%s cannot take over: %s", to, err.Error())
	}
	return ok, health.Finding{Rule: "switchover.target", Verdict: health.VerdictOf(ok), Text: text}
}

// checkAnySwitchoverCandidate reports whether any replica can take over gracefully from the
// primary. If none can, the finding lists the reason for each replica.
func checkAnySwitchoverCandidate(registry *cluster.Registry, c *cluster.Cluster) (bool, health.Finding) {
	best := bestCandidate(registry, c)
	if best != "" {
		return true, health.Finding{
			Rule:    "candidate.exists",
			Verdict: health.Yes,
			Text:    best + " can take over from " + c.Primary,
			Inputs:  "best=" + best,
		}
	}
	if ok, finding := checkCandidateExists(registry, c); !ok {
		finding.Text = fmt.Sprintf("no replica of %s can take over from %s. %s",
			c.Name, c.Primary, newLeaderRace(registry, c).describeIneligibleMembers())
		return false, finding
	}
	// A replica could take over in a failover, but none meets the stricter rules for a switchover.
	race := newLeaderRace(registry, c)
	var ineligible []string
	for i := range c.Members {
		if m := &c.Members[i]; m.Name != c.Primary {
			reason := textutil.ErrorText(race.checkSwitchoverTarget(m))
			ineligible = append(ineligible, cluster.FormatIneligible(m.Name, reason))
		}
	}
	return false, health.Finding{
		Rule: "candidate.exists", Verdict: health.No,
		Text: fmt.Sprintf("cannot switch over %[2]s, because no replica can safely take over from %[1]s. %[3]s",
			c.Primary, c.Name, cluster.FormatIneligibleList(ineligible)),
	}
}

// bestCandidate returns the default target of a switchover, or "" if no replica is eligible. It
// prefers the highest failover_priority tag, and then the least lag.
func bestCandidate(s *cluster.Registry, c *cluster.Cluster) string {
	race := newLeaderRace(s, c)
	var best string
	var bestPriority, bestLag int64
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || race.checkSwitchoverTarget(m) != nil {
			continue
		}
		reported := race.keys.Member(m.Name)
		priority := reported.Tags.Priority(reported.Version)
		lag := c.Lag(m)
		isBetter := priority > bestPriority || (priority == bestPriority && lag < bestLag)
		if best == "" || isBetter {
			best = m.Name
			bestPriority = priority
			bestLag = lag
		}
	}
	return best
}

// RequestedSwitchover implements [cluster.ExternalSwitchovers]. It reports whether Patroni's
// /failover key requests a switchover, and returns the scheduled time, which is zero if there is no
// schedule.
func (Kind) RequestedSwitchover(c *cluster.Cluster) (at time.Time, requested bool) {
	if StateOf(c).FailoverKey == "" {
		return at, false
	}
	var key struct {
		At time.Time `json:"scheduled_at"`
	}
	_ = json.Unmarshal([]byte(StateOf(c).FailoverKey), &key) // The oldest format is not JSON, and has no schedule.
	return key.At, true
}

// WakePrimary makes Patroni read the failover key now instead of up to loop_wait later. Only a
// change of /config wakes a primary (dcs/etcd3.py, KVCache), so this adds or removes a trailing
// space there.
func (Kind) WakePrimary(tx cluster.Tx, c *cluster.Cluster) {
	settings := tx.State.KV.Get(c.Spec.Prefix() + "config")
	if settings == nil {
		return
	}
	value, hadSpace := bytes.CutSuffix(settings.Value, []byte(" "))
	if !hadSpace {
		value = append(slices.Clone(value), ' ')
	}
	tx.ReplaceValue(settings.Key, value)
}
