package cluster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// This file restores redundancy after a failover: a host that the witnesses fenced on their own
// decision is powered on again once its successor is primary. The host is also powered on if no
// successor can be promoted, because its member may then be the only one that can end the outage.
//
// Invariant: an automatic power-on never starts a second primary, and never undoes a power-off that
// an operator requested or confirmed.

// The values of ClusterSpec.PowerOn.
const (
	PowerOnAuto   = "auto" // PowerOnAuto is the default.
	PowerOnManual = "manual"
)

// RulePowerOn is the rule of the decision that powers a host on automatically.
const RulePowerOn = "power-on.auto"

// The rules that delay or prevent an automatic power-on.
const (
	rulePowerOnPolicy    = "power-on.policy"
	rulePowerOnOperator  = "power-on.operator"
	rulePowerOnReadOnly  = "power-on.read-only"
	rulePowerOnAttempts  = "power-on.attempts"
	rulePowerOnSuccessor = "power-on.successor"
	rulePowerOnCandidate = "power-on.candidate"
	rulePowerOnRate      = "power-on.rate"
	rulePowerOnBackoff   = "power-on.backoff"
)

const (
	// minOffTime lets the power supplies discharge. Some BMCs refuse a power-on before that.
	minOffTime = 5 * time.Second

	// candidateTimeout is how long a cluster must have had no primary before the host of its former
	// primary is powered on. A replica may still become eligible in that time.
	candidateTimeout = 30 * time.Second

	firstPowerOnBackoff = 10 * time.Second
	maxPowerOnBackoff   = 5 * time.Minute

	// maxPowerOnAttempts ends the retries after about half an hour. A host that does not start
	// by then needs a repair, and must not start while a technician works on it.
	maxPowerOnAttempts = 10
)

// BootChecker is a [Kind] that knows how its members behave after a boot.
type BootChecker interface {
	// CheckStartsReadOnly returns nil if the member accepts no writes after a boot until the
	// witnesses make it primary. Otherwise the error says why it might. It runs inside Apply.
	CheckStartsReadOnly(c *Cluster, member string) error
}

// FormerPrimaryChecker is a [Kind] whose former primary can end an outage by starting again.
type FormerPrimaryChecker interface {
	// NeedsFormerPrimary reports whether the named member is the only one that could become the
	// primary again. The cluster has no primary. It runs inside Apply.
	NeedsFormerPrimary(s *Registry, c *Cluster, former string) bool
}

// CheckStartsReadOnly returns nil if no service on the host can start writable after a boot.
func (s *Registry) CheckStartsReadOnly(name string) error {
	if _, placed := s.Placements[name]; !placed {
		return errors.New(name + " belongs to no cluster, so the witnesses do not know which services start on it")
	}
	for c, member := range s.MembersOnHost(name) {
		booter, ok := c.kind.(BootChecker)
		if !ok {
			return fmt.Errorf("the host might start as a second primary of %s. "+
				"The witnesses do not know whether that cluster's service starts read-only", c.Name)
		}
		if err := booter.CheckStartsReadOnly(c, member); err != nil {
			return err
		}
	}
	return nil
}

// validatePowerOn checks the setting power_on.
func validatePowerOn(v *host.Validator, path string, spec *ClusterSpec, kind Kind) {
	v.OneOf(path+".power_on", spec.PowerOn, "", PowerOnAuto, PowerOnManual)
	if _, keyed := kind.(KeyedKind); !keyed && spec.PowerOn == PowerOnAuto {
		v.Add(path+".power_on", "hosts of cluster %q cannot be powered on automatically. Quorate does not support "+
			"this for Pacemaker clusters. Remove `power_on`, and use stonith-action=reboot in Pacemaker",
			spec.Name)
	}
}

// powerOnBlocker is the reason why a fenced host is not powered on now.
type powerOnBlocker struct {
	rule   string
	reason string

	// temporary is true if the power-on will follow without an operator.
	temporary bool
}

// checkPowerOnPolicy returns a blocker unless every cluster on the host allows the power-on.
func (s *Registry) checkPowerOnPolicy(name string) *powerOnBlocker {
	if s.Host(name).IsBlocklisted() {
		return &powerOnBlocker{rule: rulePowerOnPolicy, reason: "it may be on the Ceph blocklist"}
	}
	for c := range s.MembersOnHost(name) {
		if c.Spec.PowerOn == PowerOnManual {
			return &powerOnBlocker{rule: rulePowerOnPolicy, reason: c.Name + " has `power_on: manual`"}
		}
		// A Pacemaker node that boots during a partition may fence the survivor, depending on
		// corosync settings (two_node, wait_for_all) that the witnesses cannot see.
		if !c.Traits().SinglePrimary {
			return &powerOnBlocker{
				rule:   rulePowerOnPolicy,
				reason: "Pacemaker decides when a node of cluster " + c.Name + " is powered on",
			}
		}
	}
	return nil
}

// checkPowerOnSafe returns a blocker unless the host may be powered on automatically in this state.
// It ignores the waiting times, which checkPowerOnDue adds.
func (s *Registry) checkPowerOnSafe(name string) *powerOnBlocker {
	h := s.Host(name)
	if blocker := s.checkPowerOnPolicy(name); blocker != nil {
		return blocker
	}
	if h.PowerOn.KeepOff {
		return &powerOnBlocker{rule: rulePowerOnOperator, reason: "an operator requested or confirmed the power-off"}
	}
	if h.PowerOn.Attempts >= maxPowerOnAttempts {
		reason := fmt.Sprintf("%d attempts failed. Last error: %s", h.PowerOn.Attempts, h.PowerOn.LastError)
		return &powerOnBlocker{rule: rulePowerOnAttempts, reason: reason}
	}
	if err := s.CheckStartsReadOnly(name); err != nil {
		return &powerOnBlocker{rule: rulePowerOnReadOnly, reason: err.Error()}
	}
	if !h.AwaitsPowerOn() {
		return &powerOnBlocker{
			rule: rulePowerOnPolicy,
			reason: "no power-on is scheduled. The host may not have qualified for one when it was fenced. An " +
				"operator's action, such as restoring a backup, can also cancel a power-on. To power the host on, " +
				"use `witnessctl fence on`",
		}
	}
	for c := range s.MembersOnHost(name) {
		if !hasPromotedPrimary(c, name) && !s.needsFormerPrimary(c, name) {
			reason := "cluster " + c.Name + " has not finished promoting a new primary"
			return &powerOnBlocker{rule: rulePowerOnSuccessor, reason: reason, temporary: true}
		}
	}
	return nil
}

// hasPromotedPrimary reports whether a member on another host has the lease and has completed its
// promotion. It does not require a commit: a strictly synchronous primary needs the fenced host.
func hasPromotedPrimary(c *Cluster, fenced string) bool {
	if c.LacksLivePrimary() || c.PrimaryHost == fenced || c.CurrentTransition() != nil {
		return false
	}
	m := c.MemberNamed(c.Primary)
	return m != nil && m.Healthy() && m.ReportsPrimary()
}

// needsFormerPrimary reports whether a cluster has no primary, its last primary ran on the fenced
// host, and no other member is eligible to replace it. In maintenance mode, it returns false.
func (s *Registry) needsFormerPrimary(c *Cluster, fenced string) bool {
	if c.Primary != "" || c.LastRelease == nil || c.Settings.Pause {
		return false
	}
	former := c.LastRelease.Member
	// A host that runs although it was fenced blocks every promotion. A power-on would not help.
	if hostOf(c.Spec, former) != fenced || s.CheckFencedHosts(c, "") != nil {
		return false
	}
	checker, ok := c.kind.(FormerPrimaryChecker)
	return ok && checker.NeedsFormerPrimary(s, c, former)
}

// checkPowerOnDue returns a blocker unless the host should be powered on at the given time.
func (s *Registry) checkPowerOnDue(name string, now entry.Time) *powerOnBlocker {
	if blocker := s.checkPowerOnSafe(name); blocker != nil {
		return blocker
	}
	for c := range s.MembersOnHost(name) {
		if s.needsFormerPrimary(c, name) && now.Sub(c.LastRelease.At) < candidateTimeout {
			reason := fmt.Sprintf("the witnesses first wait up to %s for another member of %s to become eligible",
				candidateTimeout, c.Name)
			return &powerOnBlocker{rule: rulePowerOnCandidate, reason: reason, temporary: true}
		}
	}
	state := s.Host(name).PowerOn
	window := defaultFenceWindow
	if spec := s.Cluster(s.Placements[name].Cluster).Spec; spec.FenceWindow > 0 {
		window = min(time.Duration(spec.FenceWindow), entry.Forever)
	}
	blocker := &powerOnBlocker{rule: rulePowerOnBackoff, temporary: true}
	switch {
	case state.LastSuccess != 0 && now.Sub(state.LastSuccess) < window:
		blocker.rule = rulePowerOnRate
		blocker.reason = fmt.Sprintf("its last automatic power-on was less than %s ago (`fence_window`)", window)
	case now >= state.NotBefore:
		return nil
	case state.Attempts == 0:
		blocker.reason = fmt.Sprintf("a fenced host stays off for at least %s", minOffTime)
	default:
		blocker.reason = fmt.Sprintf("attempt %d of %d failed and will be retried. Last error: %s",
			state.Attempts, maxPowerOnAttempts, state.LastError)
	}
	return blocker
}

// toFinding explains the blocker for the named host. A temporary blocker has the verdict Wait.
func (b *powerOnBlocker) toFinding(name string) health.Finding {
	if b.temporary {
		text := fmt.Sprintf("%s will be powered on automatically later. Reason for the wait: %s", name, b.reason)
		return health.Finding{Rule: b.rule, Verdict: health.Wait, Text: text}
	}
	text := fmt.Sprintf("%s will not be powered on automatically. Reason: %s", name, b.reason)
	return health.Finding{Rule: b.rule, Verdict: health.No, Text: text}
}

// explainPowerOn returns why a fenced host is, or is not, powered on automatically.
func (s *Registry) explainPowerOn(name string, now entry.Time) health.Finding {
	if blocker := s.checkPowerOnDue(name, now); blocker != nil {
		return blocker.toFinding(name)
	}
	cause := "A new primary was promoted"
	for c := range s.MembersOnHost(name) {
		if s.needsFormerPrimary(c, name) {
			cause = "No other member of " + c.Name + " can be promoted"
		}
	}
	text := name + " is being powered on automatically. " + cause +
		", and the services on this host will start read-only"
	return health.Finding{Rule: RulePowerOn, Verdict: health.Yes, Text: text}
}

// explainPowerOns adds a finding for each fenced host of the cluster.
func (j *Evaluator) explainPowerOns() {
	s := j.View.State
	for _, m := range j.Cluster.Spec.Members {
		if h := s.Host(m.Host); h.Fenced && !h.IsStorageFenced() {
			// The decision shares the findings, so they are clipped before the append.
			j.Verdict.Findings = append(slices.Clip(j.Verdict.Findings), s.explainPowerOn(m.Host, j.View.Now))
		}
	}
}

// decidePowerOn returns the decision that powers the host on, or nil if that is not due.
func (v View) decidePowerOn(name string) *Decision {
	s := v.State
	if v.Now < s.Host(name).PowerOn.NotBefore || s.checkPowerOnDue(name, v.Now) != nil {
		return nil
	}
	c := s.Cluster(s.Placements[name].Cluster)
	finding := s.explainPowerOn(name, v.Now)
	return &Decision{
		Cluster:        c.Name,
		ClusterVersion: c.Version,
		Epoch:          c.Epoch,
		Rule:           RulePowerOn,
		Reason:         finding.Text,
		Findings:       []health.Finding{finding},
		Actions: []PlannedAction{
			{Kind: ActionFenceOn, Host: name, Executor: host.PowerOnExecutor(v.Hosts(), name, "")},
		},
	}
}

// checkAutoPowerOn is the part of [Registry.CheckDecision] for a power-on that has no request. It
// refuses the power-on unless the host is fenced and the power-on is safe and due.
func checkAutoPowerOn(s *Registry, planned *PlannedAction) *entry.Error {
	if !s.Host(planned.Host).Fenced {
		return entry.Unsafef("the automatic power-on of %s was skipped, because the host is not fenced", planned.Host)
	}
	if blocker := s.checkPowerOnDue(planned.Host, s.Now); blocker != nil {
		return entry.Unsafef("%s", blocker.toFinding(planned.Host).Text)
	}
	return nil
}

// checkPowerOnStillAllowed returns an error if a pending automatic power-on must not start any
// more. It always allows a power-on that a request started or has joined.
func (s *Registry) checkPowerOnStillAllowed(action *Action) error {
	if action.Request != 0 || len(s.requestsWaitingFor(action.ID)) > 0 {
		return nil
	}
	if blocker := s.checkPowerOnSafe(action.Host); blocker != nil {
		return errors.New(blocker.reason)
	}
	return nil
}

// advisePowerOn adds a step that says whether a fenced host will be powered on automatically, where
// that helps the operator. It returns false if an operator has to power the host on.
func (w *RemediationBuilder) advisePowerOn(name string) bool {
	blocker := w.State.checkPowerOnDue(name, w.State.Now)
	switch {
	case blocker == nil, blocker.rule == rulePowerOnBackoff && w.State.Host(name).PowerOn.Attempts == 0:
		w.AddStep(name+" will be powered on automatically", "", "")
	case blocker.rule == rulePowerOnSuccessor && w.Cluster.LacksLivePrimary():
		return false // Without a successor, the fenced host may be the only member that can be primary.
	case blocker.temporary, blocker.rule == rulePowerOnReadOnly, blocker.rule == rulePowerOnAttempts:
		w.AddStep(blocker.toFinding(name).Text, "", "")
		return blocker.temporary
	default:
		return false
	}
	return true
}

// editPowerOn changes the power-on state of a host.
func (tx Tx) editPowerOn(name string, edit func(*host.AutoPowerOn)) {
	old := tx.State.Host(name)
	h := *old
	edit(&h.PowerOn)
	if h.PowerOn != old.PowerOn {
		tx.SetHost(&h)
	}
}

// schedulePowerOn resets the power-on state of a host after a confirmed power-off. It schedules an
// automatic power-on if the power-off was automatic and the policy allows it. The successor may
// have been promoted already.
func (tx Tx) schedulePowerOn(action *Action) {
	s := tx.State
	automatic := action.Request == 0 && !s.Host(action.Host).PowerOn.KeepOff
	allowed := automatic && s.checkPowerOnPolicy(action.Host) == nil && s.mayStartReadOnlyLater(action.Host)
	tx.editPowerOn(action.Host, func(state *host.AutoPowerOn) {
		*state = host.AutoPowerOn{LastSuccess: state.LastSuccess, KeepOff: state.KeepOff}
		if allowed {
			// The index ties the power-on to this power-off. A later confirmation that the host is
			// off has another index, and thus cancels the power-on.
			state.FencedIndex = tx.Entry.Index
			state.NotBefore = s.Now.Add(minOffTime)
		}
	})
}

// mayStartReadOnlyLater reports whether a power-on is worth scheduling, because the host's service
// starts read-only or may do so later. Patroni's maintenance mode (pause) can end while the host is
// off, so it is no obstacle yet. What an agent has reported about its service cannot change while
// its host is off.
func (s *Registry) mayStartReadOnlyLater(name string) bool {
	c := s.Cluster(s.Placements[name].Cluster)
	return c != nil && (c.Settings.Pause || s.CheckStartsReadOnly(name) == nil)
}

// recordPowerOn updates the power-on state of a host after an automatic power-on has ended. After a
// failure it schedules a retry with exponential backoff, until maxPowerOnAttempts is reached.
func (tx Tx) recordPowerOn(action *Action) {
	if action.Request != 0 {
		return
	}
	tx.editPowerOn(action.Host, func(state *host.AutoPowerOn) {
		if action.Outcome == OutcomeConfirmed {
			*state = host.AutoPowerOn{LastSuccess: max(tx.State.Now, 1), KeepOff: state.KeepOff}
			return
		}
		state.LastError = action.Reason.Truncate(textutil.MaxNoteBytes)
		state.NotBefore = tx.State.Now.Add(min(firstPowerOnBackoff<<min(state.Attempts, maxPowerOnAttempts),
			maxPowerOnBackoff))
		state.Attempts++
		if state.Attempts >= maxPowerOnAttempts {
			// This cancels the scheduled power-on.
			state.FencedIndex = 0
		}
	})
}

// recordPowerRequest lets the latest request about the power of a host decide whether it stays off.
// A requested or confirmed power-off sets KeepOff, which prevents automatic power-ons, and cancels
// one that is scheduled. A requested power-on clears KeepOff. A power-off is ignored if no cluster
// on the host has had a single primary yet, or if it is aimed at a healthy primary and will be
// refused.
func (tx Tx) recordPowerRequest(request *Request) {
	switch request.Kind {
	case RequestFenceOff, RequestConfirmOff:
		hasHadPrimary := func(c *Cluster, _ string) bool { return c.Traits().SinglePrimary && c.Epoch > 0 }
		if tx.State.findClusterOnHost(request.Host, hasHadPrimary) == nil || tx.State.protectsPrimaryFrom(request) {
			return
		}
		tx.editPowerOn(request.Host, func(state *host.AutoPowerOn) {
			state.KeepOff = true
			state.FencedIndex = 0
		})
	case RequestFenceOn:
		tx.clearKeepOff(request.Host)
	}
}

// protectsPrimaryFrom reports whether the request is aimed at a healthy primary and lacks the
// override for that. Such a request is refused, and must not affect a failover months later.
func (s *Registry) protectsPrimaryFrom(request *Request) bool {
	healthyPrimary := func(c *Cluster, member string) bool {
		return c.Primary == member && !c.LacksLivePrimary() && c.OverdueRenewal == nil
	}
	if request.Overrides("fence.primary") || len(s.UnreachableFrom(s.Now, request.Host, 0)) > 0 {
		return false
	}
	return s.findClusterOnHost(request.Host, healthyPrimary) != nil
}

// clearKeepOff allows automatic power-ons again for a host that an operator wanted to stay off.
func (tx Tx) clearKeepOff(name string) {
	tx.editPowerOn(name, func(state *host.AutoPowerOn) { state.KeepOff = false })
}
