package patroni

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// EvaluateSwitchover lets a living holder hand over to a member that Patroni would accept.
func (Kind) EvaluateSwitchover(q *cluster.RequestEvaluator, c *cluster.Cluster) {
	held := c.Primary != "" && c.PendingFence == nil
	if !q.Require(held, health.Finding{Rule: "switchover.primary", Verdict: health.VerdictOf(held), Text: textutil.Either(held, c.Primary+" is the primary of "+c.Name+", and its lease is valid",
		fmt.Sprintf("cannot switch over %s, because it has no running primary. Run `witnessctl cluster explain %s` to see the state of the failover",
			c.Name, c.Name))}) {
		return
	}
	if err := q.State.CheckFencedHosts(c, c.Primary); err != nil {
		q.Decide(err.Rule, err.Msg).Refuse = true
		return
	}
	idle := c.CurrentTransition() == nil && StateOf(c).FailoverKey == ""
	if !q.Require(idle, health.Finding{Rule: "switchover.idle", Verdict: health.VerdictOf(idle), Text: textutil.Either(idle, "no other failover or switchover of "+c.Name+" is in progress",
		"another failover or switchover of "+c.Name+" is in progress. Wait until it has finished, and follow it with `witnessctl cluster history "+c.Name+"`")}) ||
		!q.Require(rulePaused(c)) || !q.Require(ruleHandover(q.State, c, q.Request.To)) {
		return
	}
	to := q.Request.To
	if to == "" {
		to = bestCandidate(q.State, c)
	}
	q.Decide("switchover.request",
		fmt.Sprintf("%s requested a switchover of %s from %s to %s%s",
			q.Request.By, c.Name, c.Primary, to, message.Comment(q.Request.Reason)),
		cluster.PlannedAction{Kind: cluster.ActionSwitchover, Member: c.Primary, To: to})
}

// ruleHandover: is there a member to whom the holder can hand over in good order, or can
// the wanted one take it?
// That asks more than a failover does: nothing forces it, so nothing may be lost by it.
func ruleHandover(s *cluster.Registry, c *cluster.Cluster, to string) (bool, health.Finding) {
	if to == "" {
		best := bestCandidate(s, c)
		if best != "" {
			return true, health.Finding{Rule: "candidate.exists", Verdict: health.Yes, Text: best + " can take over from " + c.Primary, Inputs: "best=" + best}
		}
		if ok, f := ruleCandidate(s, c); !ok {
			f.Text = fmt.Sprintf("no replica of %s can take over from %s. %s",
				c.Name, c.Primary, whyUnfit(cluster.View{State: s}, c))
			return false, f
		}
		r := raceOf(s, c)
		var bad []string
		for i := range c.Members {
			if m := &c.Members[i]; m.Name != c.Primary {
				bad = append(bad, cluster.FormatIneligible(m.Name, r.unfitNow(m)))
			}
		}
		return false, health.Finding{
			Rule: "candidate.exists", Verdict: health.No,
			Text: fmt.Sprintf("cannot switch over %[2]s, because no replica can safely take over from %[1]s. %[3]s", c.Primary, c.Name, cluster.FormatIneligibleList(bad)),
		}
	}
	why := ""
	switch m := c.MemberNamed(to); {
	case to == c.Primary:
		why = "it is already the primary"
	case m == nil && c.Spec.Member(to) == nil:
		why = "it is not a member of " + c.Name
	case m == nil:
		why = "it is not connected to the witnesses"
	default:
		why = raceOf(s, c).unfitNow(m)
	}
	text := to + " can take over"
	if why != "" {
		text = fmt.Sprintf("%s cannot take over: %s", to, why)
	}
	return why == "", health.Finding{Rule: "switchover.target", Verdict: health.VerdictOf(why == ""), Text: text}
}

// bestCandidate returns the member that a switchover goes to: the one that Patroni's tags
// prefer, and of those the one with the least lag.
func bestCandidate(s *cluster.Registry, c *cluster.Cluster) string {
	r := raceOf(s, c)
	best, first, least := "", int64(0), int64(0)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Primary || r.unfitNow(m) != "" {
			continue
		}
		p := r.p.Member(m.Name)
		priority, lag := p.Tags.Priority(p.Version), c.Lag(m)
		if best == "" || priority > first || priority == first && lag < least {
			best, first, least = m.Name, priority, lag
		}
	}
	return best
}

// RequestedSwitchover implements [cluster.ExternalSwitchovers].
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

// WakePrimary makes Patroni read the failover key now instead of up to loop_wait later. Only a change
// of /config wakes a primary (dcs/etcd3.py, KVCache), so this adds or removes a trailing space there.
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
