package pool

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// OverrideRequest is the word of a person about a pool.
type OverrideRequest struct {
	Pool     string        `json:"pool"`
	Target   string        `json:"target,omitempty"`
	State    string        `json:"state"`
	Duration time.Duration `json:"for,omitempty"` // how long it holds; 0 = until it is taken back
	By       string        `json:"by"`
	Reason   string        `json:"reason"`
	Force    bool          `json:"anyway,omitempty"` // fewer than min_up may be left
}

func (OverrideRequest) CommandName() string { return "pool-override" }

func (c OverrideRequest) Requester() (by string, what message.Message) {
	return c.By, message.New("command.override-pool", "state", c.State, "target", c.Target, "pool", c.Pool)
}

var _ entry.Attributable = OverrideRequest{}

// maxOverrides bounds what people can say about one pool.
const maxOverrides = 200

// ObservePool notes what a witness saw of a target. Only a verdict changes an answer.
func (tx Tx) ObservePool(from string, item host.Observation) {
	old := tx.State.Pool(item.Pool)
	if old == nil {
		return
	}
	i := slices.IndexFunc(old.Targets, func(t TargetState) bool { return t.Name == item.Target })
	if i < 0 {
		return
	}
	p := *old
	p.Targets = slices.Clone(old.Targets)
	t := &p.Targets[i]
	at, known := slices.BinarySearchFunc(t.Results, from, func(s ProbeResult, name string) int { return strings.Compare(s.Witness, name) })
	if known && t.Results[at].Down == item.Down {
		return
	}
	t.Results = slices.Clone(t.Results)
	if !known {
		t.Results = slices.Insert(t.Results, at, ProbeResult{})
	}
	t.Results[at] = ProbeResult{Witness: from, Down: item.Down, Since: tx.State.Now, Detail: textutil.TruncateName(item.Detail)}
	p.Version = tx.Entry.Index
	tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "sight %s %s %s %t;", p.Name, t.Name, from, item.Down)
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	tx.answersAgain(p.Spec.Target(t.Name), t.Results)
}

// answersAgain ends the "fenced" mark of a host that is in no cluster, so that nothing else on it reports,
// when most who look at it have seen it come up since the proof: somebody has switched it on by hand.
func (tx Tx) answersAgain(spec *TargetSpec, results []ProbeResult) {
	old := tx.State.Host(spec.Host)
	if _, member := tx.State.Placements[spec.Host]; !old.Fenced || member || len(spec.Addresses) > 0 { // those may be elsewhere by now
		return
	}
	up := 0
	for i := range results {
		if !results[i].Down && results[i].Since > old.FencedAt {
			up++
		}
	}
	if 2*up > len(results) {
		tx.MarkPoweredOn(spec.Host)
		tx.Emit(entry.Event{
			Kind: "host-returned", Host: spec.Host,
			Message: message.New("host.returned-pool", "host", spec.Host),
		})
	}
}

// DropProbeResults forgets what witnesses saw that are not there any more, but for the last result of a
// target: without any nobody would have looked at it yet, and what was decided would not hold.
func (tx Tx) DropProbeResults(of func(witness string) bool) {
	gone := func(s ProbeResult) bool { return of(s.Witness) }
	for name, old := range tx.State.pools.All() {
		p := *old
		p.Targets = slices.Clone(old.Targets)
		for i := range p.Targets {
			if left := slices.DeleteFunc(slices.Clone(p.Targets[i].Results), gone); len(left) > 0 {
				p.Targets[i].Results = left
			} else {
				p.Targets[i].Results = p.Targets[i].Results[:min(1, len(p.Targets[i].Results))]
			}
		}
		tx.State.pools = tx.State.pools.Set(name, &p)
	}
}

// poolVerdict takes a decision over, unless the state has moved on.
func (tx Tx) poolVerdict(c Decision) {
	old := tx.State.Pool(c.Pool)
	if old == nil || old.Version != c.BaseVersion {
		tx.Err = entry.Errorf(entry.CodeConflict, "pool %s changed while its DNS targets were being chosen, so that choice was discarded", c.Pool)
		return
	}
	for _, name := range c.Chosen {
		if !tx.State.mayAnswer(old, name, c.Up) {
			tx.Err = entry.Unsafef("target %s of pool %s is not healthy and cannot be included in DNS responses", name, c.Pool)
			return
		}
	}
	p := *old
	p.Targets = slices.Clone(old.Targets)
	turned := false
	for i := range p.Targets {
		t := &p.Targets[i]
		up := slices.Contains(c.Up, t.Name)
		if up != t.Up {
			t.Since, turned = tx.State.Now, true
		}
		t.Up, t.Evaluated = up, true
	}
	p.Overrides = slices.DeleteFunc(slices.Clone(p.Overrides), func(f entry.Override) bool {
		if f.IsExpired(tx.State.Now) {
			tx.Emit(entry.Event{
				Kind: "pool-override",
				Message: message.New("dns.pool-override-expired",
					"pool", p.Name, "by", f.By, "state", f.State, "target", f.Target),
			})
			return true
		}
		return false
	})
	moved := !slices.Equal(p.Chosen, c.Chosen)
	if moved {
		if len(p.Chosen) > 0 {
			p.LastChosen = p.Chosen
		}
		p.Chosen, p.Since = c.Chosen, tx.State.Now
	}
	if moved || p.LowTTL != c.LowTTL || p.Index == 0 {
		tx.State.DNSIndex = tx.Entry.Index
	}
	p.LowTTL, p.Reason, p.Index, p.Version = c.LowTTL, c.Reason, tx.Entry.Index, tx.Entry.Index
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	if moved || turned {
		level := entry.SeverityInfo
		if len(p.Chosen) == 0 || p.Spec.BelowMinUp == BelowMinUpAll && len(c.Up) < p.Spec.least() {
			level = entry.SeverityAlert
		} else if len(c.Up) < len(p.Targets) {
			level = entry.SeverityWarn
		}
		tx.Emit(entry.Event{
			Kind: "pool", Severity: level,
			Message: message.New("dns.pool-changed", "pool", p.Name, "reason", p.Reason),
		})
	}
}

// poolOrder writes down what somebody says. The leader's next verdict follows it.
func (tx Tx) poolOrder(c OverrideRequest) {
	old := tx.State.Pool(c.Pool)
	if old == nil {
		tx.Err = entry.Errorf(entry.CodeNotFound, "pool %q does not exist", c.Pool)
		return
	}
	if err := tx.checkOverride(old, c); err != nil {
		tx.Err = err
		return
	}
	p := *old
	p.Overrides = slices.DeleteFunc(slices.Clone(old.Overrides), func(f entry.Override) bool {
		if c.State == entry.OverrideRelease {
			return f.State == entry.OverrideHold
		}
		return f.Target == c.Target && (c.Target != "" || f.State == c.State) || c.State == entry.OverrideClear && c.Target == "" || c.State == entry.OverridePrimary && f.State == entry.OverridePrimary
	})
	if c.State != entry.OverrideClear && c.State != entry.OverrideRelease {
		f := entry.Override{Target: c.Target, State: c.State, By: textutil.TruncateName(c.By), Reason: textutil.TruncateName(c.Reason), Wall: tx.State.Wall}
		if c.Duration > 0 {
			f.Expires = tx.State.Now.Add(min(c.Duration, entry.Forever))
		}
		p.Overrides = append(p.Overrides, f)
	}
	p.Version = tx.Entry.Index
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "pool-override", Severity: entry.SeverityWarn,
		Message: message.New("dns.pool-override",
			"pool", p.Name, "state", c.State, "target", c.Target, "for_seconds", min(c.Duration, entry.Forever),
			"by", textutil.TruncateName(c.By), "reason", textutil.TruncateName(c.Reason)),
	})
}

func (tx Tx) checkOverride(p *Pool, c OverrideRequest) *entry.Error {
	t, hold := p.Spec.Target(c.Target), p.ActiveOverride(entry.OverrideHold, tx.State.Now)
	switch {
	case !slices.Contains(overrideStates, c.State):
		return entry.Errorf(entry.CodeInvalid, "unknown override state %q. Use one of %s", c.State, strings.Join(overrideStates, ", "))
	case c.Duration < 0:
		return entry.Errorf(entry.CodeInvalid, "the duration of an override cannot be negative")
	case strings.TrimSpace(c.Reason) == "" || strings.TrimSpace(c.By) == "":
		return entry.Errorf(entry.CodeInvalid, "an override requires a user name and a reason, which are recorded in the event log")
	case c.State == entry.OverridePrepare && c.Target != "":
		return entry.Errorf(entry.CodeInvalid, "the override `prepare` lowers the DNS TTL of a whole pool. Omit the target")
	case (c.State == entry.OverrideHold || c.State == entry.OverrideRelease) && c.Target != "":
		return entry.Errorf(entry.CodeInvalid, "the overrides `hold` and `release` freeze and unfreeze a whole pool. Omit the target")
	case c.State == entry.OverrideRelease && hold == nil:
		return entry.Errorf(entry.CodeConflict, "pool %s is not on hold, so there is nothing to release", p.Name)
	case hold != nil && c.State != entry.OverrideHold && c.State != entry.OverrideRelease:
		return entry.Refusedf("pool.on-hold", "cannot change pool %s because %s put it on hold (comment: %s). A hold freezes the pool's DNS responses. "+
			"End the hold with `witnessctl dns override %s release`",
			p.Name, hold.By, hold.Reason, p.Name)
	case c.State == entry.OverridePrepare, c.State == entry.OverrideHold, c.State == entry.OverrideRelease, c.State == entry.OverrideClear && c.Target == "":
		return nil
	case t == nil:
		return entry.Errorf(entry.CodeNotFound, "pool %s has no target %q", p.Name, c.Target)
	case len(p.Overrides) >= maxOverrides:
		return entry.Errorf(entry.CodeExhausted, "pool %s has reached the limit of %d overrides. Clear some overrides first", p.Name, len(p.Overrides))
	case c.State == entry.OverrideUp && tx.State.IsTargetFenced(t):
		return entry.Refusedf("pool.fenced", "cannot mark the target as up because its host %s is fenced. The target can be used again when the host is back on", t.Host)
	case c.State != entry.OverrideDown || c.Force:
		return nil
	}
	left := 0
	for i := range p.Targets {
		if p.Targets[i].Up && p.Targets[i].Name != c.Target {
			left++
		}
	}
	if need := p.Spec.least(); left < need {
		return entry.Refusedf("pool.min-up", "removing %s would leave pool %s with too few healthy targets. "+
			"It would have %d, but `min_up` requires %d. "+
			"Use --force to remove the target anyway", c.Target, p.Name, left, need)
	}
	return nil
}
