package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A fence device can belong to another machine, and an operator can confirm the wrong host. The
// witnesses may learn this only after they have released the primary.
//
// Invariant: no member is promoted while the host of a fenced primary is known to have run since it
// was reported off. Otherwise two primaries could accept writes.
//
// After Quorate has powered the host on, ordinary signs of life are expected and block nothing. The
// tracking continues, because a device of another machine confirms a power-on too.

// RuleHostRunning blocks a promotion because the host of a fenced primary is running.
const RuleHostRunning = "promotion.host-running"

// FencedPrimary is a member that may have been primary when its host was reported off. That report
// is the only evidence that the member accepts no writes.
type FencedPrimary struct {
	Member string `json:"member"`
	Host   string `json:"host"`
}

// mayBePrimary reports whether the safety of a promotion depends on the member's host being off.
func (c *Cluster) mayBePrimary(member, hostName string) bool {
	if !c.Traits().SinglePrimary {
		return true // Any node of a corosync cluster may run resources.
	}
	// The primary is unknown if the witnesses have not seen one yet, or after a restore from backup
	// (SettleUntil). Any member may then be the primary.
	primaryUnknown := c.Epoch == 0 || c.NeverHadPrimary || c.SettleUntil != 0
	wasPrimary := c.Primary == member || c.FormerPrimaryOn(hostName) != nil
	return c.ProtectsLeaderKey() && (primaryUnknown || wasPrimary)
}

// IsConfirmedOff reports whether a promotion in the cluster may rely on a host being fenced. After a
// restore, the host must have been fenced again. A confirmation from the backup is not trusted,
// because the host may have been running for months since then.
func (s *Registry) IsConfirmedOff(c *Cluster, hostName string) bool {
	h := s.Host(hostName)
	isRestored := c.SettleUntil != 0
	return h.Fenced && (!isRestored || h.FencedIndex > c.LastRelease.Index)
}

// trackFenced adds the member on a host that was just reported off to the FencedPrimaries of each
// cluster in which it may have been primary. It must run before the primary is released, because
// the cluster then no longer names that member.
func (tx Tx) trackFenced(hostName string) {
	for old, member := range tx.State.MembersOnHost(hostName) {
		fenced := FencedPrimary{Member: member, Host: hostName}
		if !old.mayBePrimary(member, hostName) || slices.Contains(old.FencedPrimaries, fenced) {
			continue
		}
		c := tx.CopyCluster(old.Name)
		c.FencedPrimaries = append(slices.Clone(c.FencedPrimaries), fenced)
		tx.Put(c, false)
	}
}

// ForgetFenced ends the tracking of a member in a copied cluster, because there is other evidence
// that it is not a second primary.
func (c *Cluster) ForgetFenced(member string) {
	c.dropFenced(func(f FencedPrimary) bool { return f.Member == member })
}

// dropFenced removes the matching fenced primaries from a copied cluster.
func (c *Cluster) dropFenced(drop func(FencedPrimary) bool) {
	if !slices.ContainsFunc(c.FencedPrimaries, drop) {
		return
	}
	c.FencedPrimaries = slices.DeleteFunc(slices.Clone(c.FencedPrimaries), drop)
	if len(c.FencedPrimaries) == 0 {
		c.FencedPrimaries = nil
	}
}

// ReliesOnPowerOff reports whether the confirmation of a fence device or an operator is still the
// only evidence that a former primary on the host has stopped. That remains true after Quorate has
// powered the host on.
func (s *Registry) ReliesOnPowerOff(hostName string) bool {
	if h := s.Host(hostName); h.SignOfLife != message.None || h.Blocklist == host.BlocklistConfirmed {
		return false
	}
	return s.findClusterOnHost(hostName, func(c *Cluster, member string) bool {
		return slices.Contains(c.FencedPrimaries, FencedPrimary{Member: member, Host: hostName})
	}) != nil
}

// RefuteIfDeviceWrong calls [Tx.RefutePowerOff] if the current entry has shown that one of the
// host's fence devices reports Off while the host is running.
func (tx Tx) RefuteIfDeviceWrong(hostName string) {
	if tx.State.Host(hostName).Evidence == host.EvidenceOperator {
		return // A wrong device does not contradict an operator's confirmation.
	}
	for _, device := range tx.State.WrongDevices(hostName) {
		if device.Index == tx.Entry.Index {
			tx.RefutePowerOff(hostName, message.Text(device.WrongReason))
		}
	}
}

// RefutePowerOff blocks the promotions that rely on the host having been off. Unlike
// [Tx.RecordSignOfLife], it is for signs that a power-on cannot explain.
func (tx Tx) RefutePowerOff(hostName string, sign message.Message) {
	if tx.State.ReliesOnPowerOff(hostName) {
		tx.setRunning(hostName, sign)
		tx.reportBlock(hostName)
	}
}

// isPoweringOn reports whether Quorate may already have told a device to power the host on.
func (s *Registry) isPoweringOn(hostName string) bool {
	return slices.ContainsFunc(s.PendingActions(), func(a *Action) bool {
		return a.Host == hostName && a.Kind == ActionFenceOn && !a.Cancelable
	})
}

// observeProbeAnswer handles a probe that a host has answered after being unreachable. The probe
// counts as a sign of life only if it started after the host was reported off. An older probe may
// be late, and proves nothing.
func (tx Tx) observeProbeAnswer(from string, observation host.Observation) {
	// The witness sets AfterFencedIndex to the index of the power-off that it knew of before it
	// started the probe.
	fencedIndex := tx.State.Host(observation.Host).FencedIndex
	if observation.AfterFencedIndex == 0 || observation.AfterFencedIndex != fencedIndex {
		return
	}
	tx.reportRunning(observation.Host, message.New("host.accepts-connections", "witness", from))
}

// ObservePoweredOn withdraws the record that a host is off, because a fence device has read On since
// that record was made. A host without a working network shows no other sign of life.
func (tx Tx) ObservePoweredOn(observation host.Observation) {
	if observation.AfterFencedIndex == tx.State.Host(observation.Host).FencedIndex {
		tx.reportRunning(observation.Host, message.New("host.device-reports-on", "device", observation.Device))
	}
}

// InFlightTime is how long after a power-off a call that the host sent before it may still arrive.
const InFlightTime = 2 * time.Second

// IsBelievedOff reports whether a call from a host would contradict the state, because the host is
// recorded as off or a confirmation for it is waiting. A sign of life from such a host must be
// recorded, and its expired lease must not be reinstated.
func (s *Registry) IsBelievedOff(hostName string, now entry.Time) bool {
	for id := range s.openRequests.All() {
		if r := s.Request(id); r.Kind == RequestConfirmOff && r.Host == hostName {
			return true
		}
	}
	h := s.Host(hostName)
	return h.IsOff() && now.Sub(h.FencedAt) > InFlightTime && !s.isPoweringOn(hostName)
}

// RecordSignOfLife voids the waiting confirmations for a host, and blocks the promotions that rely
// on the host being off.
func (tx Tx) RecordSignOfLife(hostName string, sign message.Message) {
	tx.voidConfirmations(hostName, sign)
	tx.reportRunning(hostName, sign)
}

// noteRunning records a sign of life of a host that counts as off, and reports whether it did. It
// ignores the sign while Quorate is powering the host on.
func (tx Tx) noteRunning(hostName string, sign message.Message) bool {
	if !tx.State.Host(hostName).IsOff() || tx.State.isPoweringOn(hostName) || tx.KeepStorageFence(hostName) {
		return false
	}
	tx.setRunning(hostName, sign)
	return true
}

// setRunning stores a sign of life in the state of a host.
func (tx Tx) setRunning(hostName string, sign message.Message) {
	h := *tx.State.Host(hostName)
	h.SignOfLife = sign
	h.SignOfLifeIndex = tx.Entry.Index
	tx.SetHost(&h)
}

// reportRunning calls noteRunning, and records an event if a promotion is now blocked.
func (tx Tx) reportRunning(hostName string, sign message.Message) {
	if tx.noteRunning(hostName, sign) {
		tx.reportBlock(hostName)
	}
}

// reportBlock records an event if the running host blocks a promotion.
func (tx Tx) reportBlock(hostName string) {
	for c := range tx.State.MembersOnHost(hostName) {
		if err := tx.State.CheckFencedHosts(c, ""); err != nil {
			tx.Emit(entry.Event{
				Kind:     "fenced-host-alive",
				Severity: entry.SeverityWarn,
				Cluster:  c.Name,
				Host:     hostName,
				Epoch:    c.Epoch,
				Rule:     RuleHostRunning,
				Message:  err.Cause(),
			})
			return
		}
	}
}

// runningFenced returns a fenced primary other than the given member whose host is running, or nil.
func (s *Registry) runningFenced(c *Cluster, except string) *FencedPrimary {
	for i := range c.FencedPrimaries {
		if f := &c.FencedPrimaries[i]; f.Member != except && s.Host(f.Host).SignOfLife != message.None {
			return f
		}
	}
	return nil
}

// CheckFencedHosts returns an error if the member must not be promoted, because another member may
// still be primary on a host that was reported off and is running.
func (s *Registry) CheckFencedHosts(c *Cluster, member string) *entry.Error {
	f := s.runningFenced(c, member)
	if f == nil {
		return nil
	}
	if s.Host(f.Host).IsStorageFenced() {
		return entry.Refuse(RuleHostRunning, message.New("promotion.storage-fence-lost",
			"cluster", c.Name, "host", f.Host, "member", f.Member))
	}
	return entry.Refuse(RuleHostRunning, message.New("promotion.fenced-host-running",
		"cluster", c.Name, "host", f.Host, "sign", s.Host(f.Host).SignOfLife, "member", f.Member))
}

// checkRunningFencedKept refuses a configuration that would unblock a failover by removing, renaming
// or moving a fenced primary whose host is running. The argument next must not be nil.
//
// While another member is the primary, the change is accepted, because no promotion is waiting. An
// operator can then remove a host that was fenced long ago and now has another purpose.
func (s *Registry) checkRunningFencedKept(c *Cluster, next *ClusterSpec) *entry.Error {
	isFailingOver := c.LacksLivePrimary() || c.kind.Status(c).VoteMoving
	disablesFencing := c.Traits().SinglePrimary && !s.protectsLeaderKey(next)
	if !isFailingOver || disablesFencing {
		return nil
	}
	for _, f := range c.FencedPrimaries {
		if s.Host(f.Host).SignOfLife != message.None && hostOf(next, f.Member) != f.Host {
			return entry.Refusedf("config.primary",
				"cannot remove %s from cluster %s or move it to another host. "+
					"It may still accept writes, because its host %s was fenced but is running. "+
					"Run `witnessctl status` for the steps that unblock the failover",
				f.Member, c.Name, f.Host)
		}
	}
	return nil
}

// explainRunning adds the finding of CheckFencedHosts to a verdict.
func (j *Evaluator) explainRunning() {
	err := j.View.State.CheckFencedHosts(j.Cluster, j.Cluster.Primary)
	if err == nil {
		return
	}
	// The decision shares the findings, so they are clipped before the append.
	j.Verdict.Findings = slices.Clip(j.Verdict.Findings)
	j.AddFinding(err.Rule, health.No, "", err.Msg)
	if j.Cluster.Primary == "" {
		j.Conclude(err.Rule, "%s", err.Msg)
	}
}

// blockedHealth returns the health of a cluster whose promotions CheckFencedHosts blocks, or whose
// primary may have no access to its storage.
func (v View) blockedHealth(c *Cluster) (h health.Health, blocked bool) {
	if on := v.State.Host(c.PrimaryHost); on.IsBlocklisted() && !c.LacksLivePrimary() {
		return health.New(c.Name, health.CausePrimaryUnhealthy, "", "primary %s may be unable to write. Host %s",
			c.Primary, DescribeBlocklist(on)), true
	}
	err := v.State.CheckFencedHosts(c, c.Primary)
	if err == nil {
		return h, false
	}
	cause := health.CauseNoCandidate
	if c.LacksLivePrimary() {
		cause = health.CauseFailoverBlocked
	}
	return health.New(c.Name, cause, "", "%s", err.Msg), true
}

// adviseRunning reports whether the running host of a fenced primary blocks promotions, and if so
// adds the steps that end the block.
func (w *RemediationBuilder) adviseRunning() bool {
	f := w.State.runningFenced(w.Cluster, w.Cluster.Primary)
	if f == nil {
		return false
	}
	if w.State.Host(f.Host).IsStorageFenced() {
		return w.AddStepsIfHostOff(&MemberSpec{Name: f.Member, Host: f.Host})
	}
	w.AddIneligible(&MemberSpec{Name: f.Member, Host: f.Host}, "is running although it was reported off")
	w.AddStep(fmt.Sprintf("stop the service on host %[1]s, then let member %[2]s rejoin as a replica. The witnesses "+
		"then know that it is no longer a primary, so a failover can continue",
		f.Host, f.Member), "", "")
	if len(w.State.ReadyWitnesses(f.Host)) > 0 {
		w.AddStep("or power the host off with a fence device that works:", "",
			"witnessctl fence off "+f.Host+" --reason 'it is running after it was fenced'")
	}
	w.AddStep("or verify that the service is stopped and cannot start, and only then confirm the host as off:", "",
		"witnessctl fence confirm-off "+f.Host+" --reason 'verified that it is off'")
	w.NextSteps = append(w.NextSteps, host.WrongDeviceSteps(f.Host, w.State.WrongDevices(f.Host)...)...)
	return true
}
