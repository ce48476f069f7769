package witness

import (
	"fmt"
	"slices"
	"time"
)

// provenRule is the rule by which nobody is taken for off while its old life may still
// serve, on the word of a device that was never seen to follow it.
const provenRule = "fence.proven"

// Proven says whether the level by which a host would be powered off now is proven: each
// of its devices was seen to follow the host, so what they say, they say of no other machine.
func (s *State) Proven(host string) bool {
	spec := s.hostSpec[host]
	if spec == nil {
		return false
	}
	for _, level := range spec.levels() {
		if !s.Misleads(host, level) {
			return s.provenLevel(spec, level)
		}
	}
	return false
}

func (s *State) provenLevel(spec *Host, level int) bool {
	return !slices.ContainsFunc(spec.Fence, func(step FenceStep) bool { return step.Level == level && !s.Host(spec.Name).trust(step.Device).Follows })
}

// Leading returns for how long the member on a host may still take itself for the holder
// of its cluster, though no witness hears it. Patroni steps down when the time of its
// lease is over; while the lease is alive nobody knows the end, and it is maxWait. So it is
// for a node of a corosync cluster that may still count the vote of the quorum device.
func (s *State) Leading(host string, now Time) time.Duration {
	ref, ok := s.members[host]
	if !ok || s.Level < powerLevel {
		return 0
	}
	c := s.Cluster(ref.cluster)
	switch {
	case c.Quorum != nil:
		if n := c.Quorum.Node(c.Spec.Member(ref.member).Node); n != nil && n.May {
			return maxWait
		}
		return 0
	case c.Holder != ref.member || !c.Spec.Guarded():
		return 0
	case c.Guard == nil:
		return maxWait
	}
	return max(leaseOver(s, c)-now, 0)
}

// leaseOver returns the time from which the lease of a guarded holder is over for the
// holder, too. One that expired had no renewal for its whole TTL; one that died in
// another way may have been renewed just before.
func leaseOver(s *State, c *Cluster) Time {
	at := c.Guard.Since
	if lease, ok := s.KV.Lease(c.HolderLease); ok && c.Guard.Cause != causeExpired {
		at += Time(min(lease.TTL, int64(maxWait/time.Second))) * time.Second
	}
	return at
}

// early returns why a power-off proves nothing yet, or "": the device may have switched
// another machine off, and the host may be cut off from all witnesses and still lead.
func (s *State) early(host string, f *Finished) string {
	spec := s.hostSpec[host]
	if s.Leading(host, s.Now) == 0 || spec != nil && slices.ContainsFunc(s.provers(spec, f), func(level int) bool { return s.provenLevel(spec, level) || f.followed(spec, level) }) {
		return ""
	}
	return fmt.Sprintf("no device that said so was ever seen to follow %s, which may %s", host, s.leads(host))
}

// leads words what a host may do that no witness hears, and how long.
func (s *State) leads(host string) string {
	if c := s.Cluster(s.members[host].cluster); c != nil && c.Quorum != nil {
		return "still count the vote of " + c.Name
	}
	return "lead until its lease is over"
}

// ruleProven: are the devices that would power the host off surely its own?
func ruleProven(s *State, host string) (bool, Finding) {
	ok := s.Level < powerLevel || s.Proven(host)
	text := "what powers " + host + " off has followed it before, so it is surely its own"
	if !ok {
		text = fmt.Sprintf("what would power %[1]s off was never seen to go off together with it, and may be the device of another machine: its off proves nothing as long as %[1]s may %[2]s. `%[3]s` proves it, in a quiet hour",
			host, s.leads(host), proveBy(host))
	}
	return ok, Finding{Rule: provenRule, Verdict: verdict(ok), Text: text}
}

func proveBy(host string) string {
	return "witnessctl fence reboot " + host + " --reason 'prove its fence device'"
}

// Unproven returns the hosts of a cluster whose fence devices are not proven although its
// failover waits for that, what this costs, and the next step that ends it.
func (s *State) Unproven(cluster string) (hosts []string, cost string, do []Remedy) {
	c := s.Cluster(cluster)
	if c == nil || s.Level < powerLevel {
		return nil, "", nil
	}
	holds := func(m *MemberSpec) bool { return c.Holder == m.Name }
	cost = "a failover waits for the end of the lease, in spite of `fast: on`"
	switch {
	case c.Quorum != nil && c.Spec.quorumFencing() != FencingOff && c.Spec.sticky(c.Quorum.Algorithm):
		cost = "a node that keeps the vote without the witnesses is taken for off by a person's word only"
		holds = func(m *MemberSpec) bool { return slices.Contains(c.Quorum.Partition, m.Node) }
	case c.Quorum != nil || !c.Spec.Guarded() || c.Spec.Fast != FastOn:
		return nil, "", nil
	}
	var next *MemberSpec // a replica first
	for i := range c.Spec.Members {
		m := &c.Spec.Members[i]
		if ok, _ := ruleDevice(s, m.Host); !ok || s.Proven(m.Host) || len(s.Misled(m.Host)) > 0 || s.Host(m.Host).Fenced {
			continue
		}
		hosts = append(hosts, m.Host)
		if next == nil || holds(next) && !holds(m) {
			next = m
		}
	}
	if next == nil {
		return nil, "", nil
	}
	r := Remedy{Text: "in a quiet hour, one host after another; this cuts its power for a moment:", Run: proveBy(next.Host)}
	switch {
	case !holds(next):
	case c.Quorum != nil:
		r.Text = "in a quiet hour, when the resources of " + next.Host + " are elsewhere; this cuts its power for a moment:"
		r.Run += " --override fence.holder"
	default:
		do = append(do, Remedy{Text: "in a quiet hour, move " + c.Name + " to another member:", Run: "witnessctl switchover " + c.Name + " --reason 'prove a fence device'"})
		r.Text = "and then, which cuts the power of " + next.Host + " for a moment:"
	}
	if ok, _ := ruleSpread(s, c, s.Now, next.Host); !ok {
		r.Text = "not before ten minutes after the other hosts, or it is refused as too many at once. This cuts the power of " + next.Host + " for a moment:"
	}
	return hosts, cost, append(do, r)
}
