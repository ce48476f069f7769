package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// configurableEvidence lists the kinds of evidence that accepted_evidence may name. Evidence is the
// reason to believe that a failed primary has stopped. host.EvidenceAssumed is not in the list,
// because it is enabled with on_unconfirmed_fencing or self_fencing. host.EvidenceStorage may be
// named too, but only together with data_on_ceph.
var configurableEvidence = []host.Evidence{
	host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceSyncReplication, host.EvidenceSelfFenced,
	host.EvidenceOperator,
}

// EffectiveEvidence returns the kinds of evidence that may end the epoch of a primary. The default
// is every kind that is based on an observation.
func (c *ClusterSpec) EffectiveEvidence() []host.Evidence {
	if len(c.AcceptedEvidence) > 0 {
		return c.AcceptedEvidence
	}
	if c.DataOnCeph != "" {
		return append(slices.Clip(configurableEvidence), host.EvidenceStorage)
	}
	return configurableEvidence
}

// AllowsAssumption reports whether the operator has chosen to fail over on an assumption.
func (c *ClusterSpec) AllowsAssumption() bool {
	return c.OnUnconfirmedFencing == UnconfirmedLeaseExpiry || c.SelfFencing == "software"
}

// AcceptsEvidence reports whether this kind of evidence may end the epoch of a primary.
func (c *ClusterSpec) AcceptsEvidence(evidence host.Evidence) bool {
	if evidence == host.EvidenceAssumed {
		return c.AllowsAssumption()
	}
	return slices.Contains(c.EffectiveEvidence(), evidence)
}

// checkEvidenceAccepted passes if the cluster accepts this kind of evidence that a member has
// stopped.
func checkEvidenceAccepted(spec *ClusterSpec, evidence host.Evidence) (bool, health.Finding) {
	ok := spec.AcceptsEvidence(evidence)
	names := make([]string, 0, len(configurableEvidence))
	for _, u := range spec.EffectiveEvidence() {
		names = append(names, string(u))
	}
	text := fmt.Sprintf("`%s` is accepted as evidence that a failed member of cluster %s has stopped",
		evidence, spec.Name)
	if !ok {
		text = evidenceNotAcceptedMessage(spec, evidence).String()
	}
	return ok, health.Finding{
		Rule:    "unlock.grade",
		Verdict: health.VerdictOf(ok),
		Inputs:  "accepted_evidence=" + strings.Join(names, ","),
		Text:    text,
	}
}

// clusterAwaitingFence returns a cluster whose failover waits for confirmation that the host is
// off, or nil.
func (s *Registry) clusterAwaitingFence(host string) *Cluster {
	return s.findClusterOnHost(host, func(c *Cluster, _ string) bool { return c.awaitsFenceOf(host) })
}

// awaitsFenceOf reports whether the cluster's failover waits for confirmation that the host is off.
func (c *Cluster) awaitsFenceOf(host string) bool {
	return c.PendingFence != nil && c.PendingFence.Host == host
}

// describeInvalidEvidence explains why the evidence of a finished power-off of the named host does
// not count, or returns message.None if it counts. The evidence must be a power state that was read
// back, no primary may run on another host than its configured one, and each cluster whose primary
// is on the host must accept the evidence. checkRelease checks all other evidence.
func (s *Registry) describeInvalidEvidence(name string, evidence host.Evidence) message.Message {
	if !evidence.ConfirmsPowerOff() {
		return message.New("fencing.no-evidence", "grade", evidence)
	}
	if cause := s.describeMisplacedPrimary(name); cause != message.None {
		return cause
	}
	// This applies to every primary on the host, whether or not its lease is still valid.
	for c, member := range s.MembersOnHost(name) {
		if !c.Spec.AcceptsEvidence(evidence) && c.Primary == member && c.ProtectsLeaderKey() {
			return evidenceNotAcceptedMessage(c.Spec, evidence)
		}
	}
	return message.None
}

// ruleFenceConfirmed keeps a host from counting as off on the report of an untested device, while a
// primary on that host may still be running.
const ruleFenceConfirmed = "fence.confirmed"

// RemainingPrimaryTime returns how long a member on the host may still act as a primary although no
// witness hears from it. Patroni steps down when its lease runs out. While the lease is valid, its
// end is not known, and the result is entry.Forever. The same applies to a corosync node that may
// still count the vote of the quorum device.
func (s *Registry) RemainingPrimaryTime(host string, now entry.Time) time.Duration {
	var longest time.Duration
	for c, member := range s.MembersOnHost(host) {
		longest = max(longest, c.kind.RemainingPrimaryTime(s, c, member, now))
	}
	return longest
}

// describeUntestedPowerOff explains why a power-off through an untested device does not count yet,
// or returns message.None if it counts.
//
// An untested device may have switched off another machine, while the host is cut off from all
// witnesses and still acts as a primary. Its report therefore counts only once that primary must
// have stepped down on its own. A device counts at once if it was tested, or if the host was seen
// to follow it in this power-off.
func (s *Registry) describeUntestedPowerOff(host string, result *ActionResult) message.Message {
	if s.RemainingPrimaryTime(host, s.Now) == 0 {
		return message.None
	}
	spec := s.HostSpec(host)
	isTrusted := func(level int) bool {
		return s.IsLevelTested(spec, level) || spec.LevelFollowedHost(result.Paths, level)
	}
	if spec != nil && slices.ContainsFunc(s.ConfirmingLevels(spec, result.Paths), isTrusted) {
		return message.None
	}
	return message.New("fencing.device-untested", "host", host, "risk", s.describePrimaryRisk(host))
}

// observationsToRecord returns the observations of a power-off, without those that would mark a
// device as tested although the host had already failed. A watchdog resets such a host at about the
// time of the power-off, so a device that controls another machine could pass the test.
func (s *Registry) observationsToRecord(action *Action, observed []host.Observation) []host.Observation {
	if !s.targetsFailedHost(action) {
		return observed
	}
	observed = slices.Clone(observed)
	for i := range observed {
		observed[i].FollowsHost = false // The device has still reported On while the host was alive.
	}
	return observed
}

// targetsFailedHost reports whether a power-off is a response to a failure. That applies if it is
// automatic, if a cluster member has requested it, or if its target is a failed primary.
func (s *Registry) targetsFailedHost(action *Action) bool {
	request := s.Request(action.Request)
	if request == nil || request.Requester != "" {
		return true
	}
	// The primary may have failed while the request waited for approval. A lease that expires after
	// the decision is an effect of the power-off.
	if c := s.clusterAwaitingFence(action.Host); c != nil && c.PendingFence.Index < action.Index {
		return true
	}
	return slices.ContainsFunc(request.Preconditions, func(p Precondition) bool { return p.Role == RoleFailedPrimary })
}

// describePrimaryRisk returns a phrase for what an unreachable host may still be doing: acting as a
// primary, or using the vote of the quorum device.
func (s *Registry) describePrimaryRisk(host string) message.Message {
	if c := s.Cluster(s.Placements[host].Cluster); c != nil && !c.Traits().SinglePrimary {
		return message.New("fencing.may-have-vote", "cluster", c.Name)
	}
	return message.New("fencing.may-be-primary")
}

// CheckDevicesTested passes if a test has shown that the host's fence devices control this host and
// not another machine.
func (s *Registry) CheckDevicesTested(host string) (bool, health.Finding) {
	ok := s.IsFencingTested(host)
	text := "the fence device of " + host + " has passed a fencing test"
	if s.HostSpec(host).HasOnlyStorageDevice(s.Config) {
		text = host + " can be fenced only through the Ceph blocklist, which leaves the host running"
	} else if !ok {
		text = fmt.Sprintf("the fence device of %[1]s is untested and might control another machine. "+
			"Even if the device reports that the power is off, %[1]s may %[2]s. "+
			"Test the device in a maintenance window with `%[3]s`",
			host, s.describePrimaryRisk(host), fenceTestCommand(s.Cluster(s.Placements[host].Cluster), host))
	}
	return ok, health.Finding{Rule: ruleFenceConfirmed, Verdict: health.VerdictOf(ok), Text: text}
}

// fenceTestCommand returns the command with which an operator tests the fence devices of a host.
// c is the host's cluster, or nil.
func fenceTestCommand(c *Cluster, host string) string {
	if c != nil && c.Traits().SinglePrimary {
		return "witnessctl cluster test-fencing " + c.Name
	}
	command := "witnessctl fence reboot " + host + " --reason 'test the fence device'"
	if c != nil { // Every healthy corosync node has the vote, and so counts as a primary.
		command += " --override fence.primary"
	}
	return command
}

// UntestedHosts returns the hosts of a cluster that have untested fence devices, the effect of that
// on a failover, and the steps that test the next host. It returns nothing if untested devices do
// not affect the cluster's failover.
func (s *Registry) UntestedHosts(cluster string) (hosts []string, effect string, steps []api.Remedy) {
	c := s.Cluster(cluster)
	if c == nil {
		return nil, "", nil
	}
	if effect = c.kind.UntestedDeviceEffect(c); effect == "" {
		return nil, "", nil
	}
	if hosts, steps = s.untestedDevices(c); len(hosts) == 0 {
		return nil, "", nil
	}
	return hosts, effect, steps
}

// untestedDevices returns the hosts of a cluster whose fence devices are untested, and the steps
// that test them. It skips hosts that are fenced, are known to have a wrong device, or have only a
// storage fence device.
func (s *Registry) untestedDevices(c *Cluster) (hosts []string, steps []api.Remedy) {
	isPrimary := func(m *MemberSpec) bool { return c.kind.MemberStatus(s, c, m.Name).IsPrimary }
	// A replica is tested first, because its power can be cut without a switchover.
	var next *MemberSpec
	for i := range c.Spec.Members {
		m := &c.Spec.Members[i]
		if hasDevice, _ := s.CheckHasDevice(m.Host); !hasDevice || s.IsFencingTested(m.Host) {
			continue
		}
		isStorageOnly := s.HostSpec(m.Host).HasOnlyStorageDevice(s.Config)
		if len(s.WrongDevices(m.Host)) > 0 || s.Host(m.Host).Fenced || isStorageOnly {
			continue
		}
		hosts = append(hosts, m.Host)
		if next == nil || (isPrimary(next) && !isPrimary(m)) {
			next = m
		}
	}
	if next == nil {
		return nil, nil
	}
	step := api.Remedy{
		Text:    "in a maintenance window, test the fence devices by power-cycling one host at a time:",
		Command: fenceTestCommand(c, next.Host),
	}
	if c.Traits().SinglePrimary { // The command switches over and waits for `fence_window` as needed.
		return hosts, []api.Remedy{step}
	}
	if isPrimary(next) {
		step.Text = "in a maintenance window, move the resources off " + next.Host +
			". Then power-cycle the host to test its fence device. The command needs `--override`, because " +
			"Quorate protects every node that has quorum, even one without resources:"
	}
	// checkFenceSpread fails if too many hosts of the cluster would have been powered off within
	// the fence window.
	if ok, _ := checkFenceSpread(s, c, s.Now, next.Host); !ok {
		step.Text = "a safety limit blocks the test, because other hosts of this cluster were powered off recently. " +
			"First wait for `fence_window` (10 minutes by default) to pass. Then power-cycle " + next.Host + " to " +
			"test its fence device:"
	}
	return hosts, []api.Remedy{step}
}

// evidenceNotAcceptedMessage says that a cluster does not accept a kind of evidence, and which
// kinds it accepts.
func evidenceNotAcceptedMessage(spec *ClusterSpec, evidence host.Evidence) message.Message {
	return message.New("fencing.grade-not-accepted",
		"grade", evidence, "cluster", spec.Name, "accepted", spec.EffectiveEvidence())
}
