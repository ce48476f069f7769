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

// unlockable lists the grades that the unlock policy may name. GradeAssumed is not among them,
// because it is chosen with on_unconfirmed_fencing or guard.
var unlockable = []host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceSyncReplication, host.EvidenceSelfFenced, host.EvidenceOperator}

// EffectiveEvidence returns the grades of evidence that may end the epoch of a primary. The default is
// every grade that rests on an observation.
func (c *ClusterSpec) EffectiveEvidence() []host.Evidence {
	if len(c.AcceptedEvidence) > 0 {
		return c.AcceptedEvidence
	}
	return unlockable
}

// AllowsAssumption reports whether the operator has chosen to fail over on an assumption.
func (c *ClusterSpec) AllowsAssumption() bool {
	return c.OnUnconfirmedFencing == UnconfirmedLeaseExpiry || c.SelfFencing == "software"
}

// AcceptsEvidence reports whether evidence of this grade may end the epoch of a primary.
func (c *ClusterSpec) AcceptsEvidence(g host.Evidence) bool {
	if g == host.EvidenceAssumed {
		return c.AllowsAssumption()
	}
	return slices.Contains(c.EffectiveEvidence(), g)
}

// ruleUnlock: does the policy of the cluster take evidence of this grade?
func ruleUnlock(spec *ClusterSpec, g host.Evidence) (bool, health.Finding) {
	ok := spec.AcceptsEvidence(g)
	names := make([]string, 0, len(unlockable))
	for _, u := range spec.EffectiveEvidence() {
		names = append(names, string(u))
	}
	text := fmt.Sprintf("%s is accepted as evidence that a failed member of %s has stopped", g, spec.Name)
	if !ok {
		text = gradeNotAccepted(spec, g).String()
	}
	return ok, health.Finding{Rule: "unlock.grade", Verdict: health.VerdictOf(ok), Inputs: "accepted_evidence=" + strings.Join(names, ","), Text: text}
}

// pendingFenceOf returns the cluster whose dead holder a host has to be proven off
// for, or nil.
func (s *Registry) pendingFenceOf(host string) *Cluster {
	return s.firstOn(host, func(c *Cluster, _ string) bool { return c.fences(host) })
}

// fences says whether a cluster waits for the proof that a host is off.
func (c *Cluster) fences(host string) bool {
	return c.PendingFence != nil && c.PendingFence.Host == host
}

// notProof says why the evidence of a finished power-off does not count, or "".
// Only a power state that was read counts here. Other evidence is checked by checkRelease.
func (s *Registry) notProof(name string, g host.Evidence) message.Message {
	if !g.ConfirmsPowerOff() {
		return message.New("fencing.no-evidence", "grade", g)
	}
	if cause := s.primaryElsewhere(name); cause != message.None {
		return cause
	}
	for c, member := range s.MembersOnHost(name) { // each that is held there, with a live lease or a dead one
		if !c.Spec.AcceptsEvidence(g) && c.Primary == member && c.ProtectsLeaderKey() {
			return gradeNotAccepted(c.Spec, g)
		}
	}
	return message.None
}

// provenRule is the rule by which nobody is taken for off while its old life may still
// serve, on the word of a device that was never seen to follow it.
const provenRule = "fence.confirmed"

// RemainingPrimaryTime returns for how long the member on a host may still take itself for the holder
// of its cluster, though no witness hears it. Patroni steps down when the time of its
// lease is over; while the lease is alive nobody knows the end, and it is for ever. So it is
// for a node of a corosync cluster that may still count the vote of the quorum device.
func (s *Registry) RemainingPrimaryTime(host string, now entry.Time) time.Duration {
	var longest time.Duration
	for c, member := range s.MembersOnHost(host) {
		longest = max(longest, c.kind.RemainingPrimaryTime(s, c, member, now))
	}
	return longest
}

// early returns why a power-off proves nothing yet, or "": the device may have switched
// another machine off, and the host may be cut off from all witnesses and still lead.
// A proven device counts at once. Any other counts once the holder must have stepped down by itself.
func (s *Registry) early(host string, f *ActionResult) message.Message {
	spec := s.HostSpec(host)
	if s.RemainingPrimaryTime(host, s.Now) == 0 || spec != nil && slices.ContainsFunc(s.ConfirmingLevels(spec, f.Paths), func(level int) bool { return s.IsLevelTested(spec, level) || spec.LevelFollowedHost(f.Paths, level) }) {
		return message.None
	}
	return message.New("fencing.device-untested", "host", host, "risk", s.leads(host))
}

// leads words what a host may do that no witness hears, and how long.
func (s *Registry) leads(host string) message.Message {
	if c := s.Cluster(s.Placements[host].Cluster); c != nil && !c.Traits().SinglePrimary {
		return message.New("fencing.may-have-vote", "cluster", c.Name)
	}
	return message.New("fencing.may-be-primary")
}

// CheckDevicesTested: are the devices that would power the host off surely its own?
func (s *Registry) CheckDevicesTested(host string) (bool, health.Finding) {
	ok := s.IsFencingTested(host)
	text := "the fence device of " + host + " has been tested"
	if !ok {
		text = fmt.Sprintf("the fence device of %[1]s is untested and might control another machine. "+
			"Its power-off report is not trusted while %[1]s may %[2]s. "+
			"Test the device in a maintenance window with `%[3]s`",
			host, s.leads(host), proveBy(s.Cluster(s.Placements[host].Cluster), host))
	}
	return ok, health.Finding{Rule: provenRule, Verdict: health.VerdictOf(ok), Text: text}
}

// proveBy returns the command that tests the fence device of a host. c is its cluster, or nil.
func proveBy(c *Cluster, host string) string {
	if c != nil && c.Traits().SinglePrimary {
		return "witnessctl cluster test-fencing " + c.Name
	}
	return "witnessctl fence reboot " + host + " --reason 'test the fence device'"
}

// UntestedHosts returns the hosts of a cluster whose fence devices are not proven although its
// failover waits for that, what this costs, and the next step that ends it.
// A replica is named first, as its power can be cut without a switchover.
func (s *Registry) UntestedHosts(cluster string) (hosts []string, cost string, do []api.Remedy) {
	c := s.Cluster(cluster)
	if c == nil {
		return nil, "", nil
	}
	if cost = c.kind.UntestedDeviceEffect(c); cost == "" {
		return nil, "", nil
	}
	if hosts, do = s.untestedDevices(c); len(hosts) == 0 {
		return nil, "", nil
	}
	return hosts, cost, do
}

// untestedDevices returns the hosts of a cluster whose fence devices are untested, and the steps
// that test them.
func (s *Registry) untestedDevices(c *Cluster) (hosts []string, do []api.Remedy) {
	holds := func(m *MemberSpec) bool { return c.kind.MemberStatus(s, c, m.Name).IsPrimary }
	var next *MemberSpec // a replica first
	for i := range c.Spec.Members {
		m := &c.Spec.Members[i]
		if ok, _ := s.CheckHasDevice(m.Host); !ok || s.IsFencingTested(m.Host) || len(s.WrongDevices(m.Host)) > 0 || s.Host(m.Host).Fenced {
			continue
		}
		hosts = append(hosts, m.Host)
		if next == nil || holds(next) && !holds(m) {
			next = m
		}
	}
	if next == nil {
		return nil, nil
	}
	r := api.Remedy{
		Text:    "in a maintenance window, test the fence devices by power-cycling one host at a time:",
		Command: proveBy(c, next.Host),
	}
	if c.Traits().SinglePrimary { // The command switches over and waits for `fence_window` as needed.
		return hosts, []api.Remedy{r}
	}
	if holds(next) {
		r.Text = "in a maintenance window, move the resources off " + next.Host + ", and then power-cycle it to test its fence device:"
		r.Command += " --override fence.primary"
	}
	if ok, _ := ruleSpread(s, c, s.Now, next.Host); !ok {
		r.Text = "wait until `fence_window` (10 minutes by default) has passed since the other hosts were powered off. Then power-cycle " + next.Host + " to test its fence device:"
	}
	return hosts, []api.Remedy{r}
}

func gradeNotAccepted(spec *ClusterSpec, g host.Evidence) message.Message {
	return message.New("fencing.grade-not-accepted",
		"grade", g, "cluster", spec.Name, "accepted", spec.EffectiveEvidence())
}
