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

// OverrideRequest is the command with which an operator overrides the health checks of a pool or of
// one of its targets. State is one of the entry.Override constants, such as entry.OverrideDown.
type OverrideRequest struct {
	Pool   string `json:"pool"`
	Target string `json:"target,omitempty"`
	State  string `json:"state"`
	// Duration is how long the override lasts. Zero means until it is cleared.
	Duration time.Duration `json:"for,omitempty"`
	By       string        `json:"by"`
	Reason   string        `json:"reason"`
	// Force allows the override to leave fewer than min_up healthy targets.
	Force bool `json:"anyway,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (OverrideRequest) CommandName() string { return "pool-override" }

// Requester returns the operator who made the request, and a description of the request.
func (c OverrideRequest) Requester() (by string, what message.Message) {
	return c.By, message.New("command.override-pool", "state", c.State, "target", c.Target, "pool", c.Pool)
}

var _ entry.Attributable = OverrideRequest{}

// maxOverrides limits the number of overrides of one pool.
const maxOverrides = 200

// ObservePool records the health check result of the witness named from for one target. It ignores
// unknown targets and unchanged results. A result alone does not change which targets are chosen,
// because only the Raft leader's Decision does.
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
	at, known := slices.BinarySearchFunc(t.Results, from, func(s ProbeResult, name string) int {
		return strings.Compare(s.Witness, name)
	})
	if known && t.Results[at].Down == item.Down {
		return
	}
	t.Results = slices.Clone(t.Results)
	if !known {
		t.Results = slices.Insert(t.Results, at, ProbeResult{})
	}
	t.Results[at] = ProbeResult{
		Witness: from,
		Down:    item.Down,
		Since:   tx.State.Now,
		Detail:  textutil.TruncateName(item.Detail),
	}
	// This invalidates any decision that was made without the new result.
	p.Version = tx.Entry.Index
	// The result causes no event, so it is added to the state digest explicitly.
	tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "sight %s %s %s %t;", p.Name, t.Name, from, item.Down)
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	tx.unfenceIfReturned(p.Spec.Target(t.Name), t.Results)
}

// unfenceIfReturned clears the fenced mark of a target's host if most witnesses that check the
// target have seen it come up since the fencing. An operator has then powered the host on by hand.
// This applies only to hosts outside all clusters, because nothing else on them reports to the
// witnesses.
func (tx Tx) unfenceIfReturned(spec *TargetSpec, results []ProbeResult) {
	old := tx.State.Host(spec.Host)
	_, isInCluster := tx.State.Placements[spec.Host]
	hasOwnAddresses := len(spec.Addresses) > 0 // Such addresses may have moved to another host.
	if !old.Fenced || isInCluster || hasOwnAddresses {
		return
	}
	up := 0
	for i := range results {
		if !results[i].Down && results[i].Since > old.FencedAt {
			up++
		}
	}
	if 2*up > len(results) && !tx.KeepStorageFence(spec.Host) {
		tx.MarkPoweredOn(spec.Host)
		tx.Emit(entry.Event{
			Kind: "host-returned", Host: spec.Host,
			Message: message.New("host.returned-pool", "host", spec.Host),
		})
	}
}

// DropProbeResults deletes the health check results of the witnesses for which isRemoved returns
// true. It keeps one result of a target that would otherwise have none, because the target would
// then count as never checked and fall back to its initial state.
func (tx Tx) DropProbeResults(isRemoved func(witness string) bool) {
	gone := func(s ProbeResult) bool { return isRemoved(s.Witness) }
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

// applyDecision stores the Raft leader's decision for a pool: which targets are healthy (Up), and
// which DNS returns (Chosen). It also removes expired overrides. It refuses a decision that was
// made for an older version of the pool, or that chooses a target that must not be in DNS, such as
// one on a fenced host.
//
// It advances DNSIndex, the log index of the last change to a DNS response, only if the responses
// can change. That includes the pool's first decision, before which Pool.Index is 0.
func (tx Tx) applyDecision(decision Decision) {
	old := tx.State.Pool(decision.Pool)
	if old == nil || old.Version != decision.BaseVersion {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"an automatic update of the DNS responses of pool %s was skipped. "+
				"The pool changed while the update was being prepared", decision.Pool)
		return
	}
	for _, name := range decision.Chosen {
		if !tx.State.mayChooseTarget(old, name, decision.Up) {
			tx.Err = entry.Unsafef("an automatic DNS update was skipped. "+
				"It would have sent clients to target %s of pool %s, which is not healthy",
				name, decision.Pool)
			return
		}
	}
	p := *old
	p.Targets = slices.Clone(old.Targets)
	healthChanged := false
	for i := range p.Targets {
		t := &p.Targets[i]
		up := slices.Contains(decision.Up, t.Name)
		if up != t.Up {
			t.Since = tx.State.Now
			healthChanged = true
		}
		t.Up = up
		t.Evaluated = true
	}
	p.Overrides = slices.DeleteFunc(slices.Clone(p.Overrides), func(override entry.Override) bool {
		if override.IsExpired(tx.State.Now) {
			tx.Emit(entry.Event{
				Kind: "pool-override",
				Message: message.New("dns.pool-override-expired",
					"pool", p.Name, "by", override.By, "state", override.State, "target", override.Target),
			})
			return true
		}
		return false
	})
	chosenChanged := !slices.Equal(p.Chosen, decision.Chosen)
	if chosenChanged {
		if len(p.Chosen) > 0 {
			p.LastChosen = p.Chosen
		}
		p.Chosen = decision.Chosen
		p.Since = tx.State.Now
	}
	if chosenChanged || p.LowTTL != decision.LowTTL || p.Index == 0 {
		tx.State.DNSIndex = tx.Entry.Index
	}
	p.LowTTL = decision.LowTTL
	p.Reason = decision.Reason
	p.Index = tx.Entry.Index
	p.Version = tx.Entry.Index
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	if chosenChanged || healthChanged {
		level := entry.SeverityInfo
		// DNS returns no target, or so few are healthy that the pool ignores its health checks.
		if len(p.Chosen) == 0 || p.Spec.failsOpen(len(decision.Up)) {
			level = entry.SeverityAlert
		} else if len(decision.Up) < len(p.Targets) {
			level = entry.SeverityWarn
		}
		tx.Emit(entry.Event{
			Kind: "pool", Severity: level,
			Message: message.New("dns.pool-changed", "pool", p.Name, "reason", p.Reason),
		})
	}
}

// applyOverride records an operator's override, and removes the overrides that it supersedes. DNS
// responses change only with the Raft leader's next decision.
func (tx Tx) applyOverride(req OverrideRequest) {
	old := tx.State.Pool(req.Pool)
	if old == nil {
		tx.Err = entry.Errorf(entry.CodeNotFound, "pool %q does not exist", req.Pool)
		return
	}
	if err := tx.checkOverride(old, req); err != nil {
		tx.Err = err
		return
	}
	p := *old
	p.Overrides = slices.DeleteFunc(slices.Clone(old.Overrides), req.supersedes)
	if req.State != entry.OverrideClear && req.State != entry.OverrideRelease {
		override := entry.Override{
			Target: req.Target,
			State:  req.State,
			By:     textutil.TruncateName(req.By),
			Reason: textutil.TruncateName(req.Reason),
			Wall:   tx.State.Wall,
		}
		if req.Duration > 0 {
			override.Expires = tx.State.Now.Add(min(req.Duration, entry.Forever))
		}
		p.Overrides = append(p.Overrides, override)
	}
	p.Version = tx.Entry.Index
	tx.State.pools = tx.State.pools.Set(p.Name, &p)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "pool-override", Severity: entry.SeverityWarn,
		Message: message.New("dns.pool-override",
			"pool", p.Name, "state", req.State, "target", req.Target, "for_seconds", min(req.Duration, entry.Forever),
			"by", textutil.TruncateName(req.By), "reason", textutil.TruncateName(req.Reason)),
	})
}

// supersedes reports whether the request ends or replaces an existing override. A release ends a
// hold, which freezes the pool's DNS responses. A clear without a target ends all overrides.
func (c OverrideRequest) supersedes(existing entry.Override) bool {
	switch {
	case c.State == entry.OverrideRelease:
		return existing.State == entry.OverrideHold
	case c.State == entry.OverrideClear && c.Target == "":
		return true
	case c.State == entry.OverridePrimary && existing.State == entry.OverridePrimary:
		return true // Only one target can be the primary.
	case c.Target != "":
		return existing.Target == c.Target
	}
	// The whole pool has at most one override of each state.
	return existing.Target == "" && existing.State == c.State
}

// checkOverride returns an error if an override is invalid or not allowed. A pool on hold accepts
// only a new hold or a release. A target on a fenced host cannot be marked as up. Without Force, a
// target cannot be marked as down if that would leave fewer than min_up healthy targets.
func (tx Tx) checkOverride(p *Pool, req OverrideRequest) *entry.Error {
	target := p.Spec.Target(req.Target)
	hold := p.ActiveOverride(entry.OverrideHold, tx.State.Now)
	isHoldOrRelease := req.State == entry.OverrideHold || req.State == entry.OverrideRelease
	clearsAll := req.State == entry.OverrideClear && req.Target == ""
	switch {
	case !slices.Contains(overrideStates, req.State):
		return entry.Errorf(entry.CodeInvalid, "unknown override state %q. Use one of %s",
			req.State, strings.Join(overrideStates, ", "))
	case req.Duration < 0:
		return entry.Errorf(entry.CodeInvalid, "the duration of an override cannot be negative")
	case strings.TrimSpace(req.Reason) == "":
		return entry.Errorf(entry.CodeInvalid, "an override requires a reason (--reason) for the event log")
	case strings.TrimSpace(req.By) == "":
		return entry.Errorf(entry.CodeInvalid, "an override requires a user name (--by) for the event log")
	case req.State == entry.OverridePrepare && req.Target != "":
		return entry.Errorf(entry.CodeInvalid,
			"the override `prepare` does not accept a target, because it lowers the DNS TTL of a whole pool. "+
				"Omit the target %q", req.Target)
	case isHoldOrRelease && req.Target != "":
		return entry.Errorf(entry.CodeInvalid,
			"the overrides `hold` and `release` do not accept a target. "+
				"They freeze and unfreeze the DNS responses of a whole pool. Omit the target %q", req.Target)
	case req.State == entry.OverrideRelease && hold == nil:
		return entry.Errorf(entry.CodeConflict, "pool %s is not on hold. `release` only ends an earlier `hold` "+
			"override", p.Name)
	case hold != nil && !isHoldOrRelease:
		return entry.Refusedf("pool.on-hold", "cannot change pool %s because %s put it on hold (comment: %s). "+
			"A hold freezes the pool's DNS responses. "+
			"End the hold with `witnessctl dns override %s release`",
			p.Name, hold.By, hold.Reason, p.Name)
	case req.State == entry.OverridePrepare || isHoldOrRelease || clearsAll:
		return nil
	case target == nil:
		return entry.Errorf(entry.CodeNotFound, "pool %s has no target %q", p.Name, req.Target)
	case len(p.Overrides) >= maxOverrides:
		return entry.Errorf(entry.CodeExhausted,
			"pool %s has reached the limit of %d overrides. Clear some overrides first", p.Name, len(p.Overrides))
	case req.State == entry.OverrideUp && tx.State.IsTargetFenced(target):
		return entry.Refusedf("pool.fenced", "cannot mark target %s as up because its host %s is fenced. "+
			"The target can be used again when the host is back on", req.Target, target.Host)
	case req.State != entry.OverrideDown || req.Force:
		return nil
	}
	left := 0
	for i := range p.Targets {
		if p.Targets[i].Up && p.Targets[i].Name != req.Target {
			left++
		}
	}
	if need := p.Spec.effectiveMinUp(); left < need {
		return entry.Refusedf("pool.min-up", "removing %s would leave pool %s with too few healthy targets. "+
			"It would have %d, but `min_up` requires %d. "+
			"Use --force to remove the target anyway", req.Target, p.Name, left, need)
	}
	return nil
}
