package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const grantableRule = "candidate.grantable"

// ruleGrantable: would the witnesses themselves give the leader key to one of those whom Patroni lets take over?
func ruleGrantable(v View, c *Cluster) (bool, Finding) {
	var bad []string
	race := v.State.race(c)
	for i := range c.Members {
		m := &c.Members[i]
		if m.Name == c.Holder || race.unfit(m) != "" {
			continue
		}
		why := v.ungrantable(c, m)
		if why == "" {
			return true, Finding{Rule: grantableRule, Verdict: Yes, Text: m.Name + " would be given the leader key"}
		}
		bad = append(bad, m.Name+": "+why)
	}
	return false, Finding{
		Rule: grantableRule, Verdict: No,
		Text: fmt.Sprintf("nobody could be given the leader key of %s, so powering %s off would help nobody (%s)", c.Name, c.HolderHost, strings.Join(bad, "; ")),
	}
}

// ungrantable says what a member would be told who asks for the vacant key with the lease that it has now, or "".
func (v View) ungrantable(c *Cluster, m *Member) string {
	s := v.State
	if err := s.mayGrant(c, m.Name); err != nil {
		return err.Msg
	}
	if !s.OwnRoom([]byte(c.Spec.Prefix()+"leader")) && s.KV.Size() > SharedRoom {
		return "the store is full; delete keys, or upgrade all witnesses, which gives each cluster room of its own"
	}
	lease, ok := s.KV.Lease(m.Lease)
	if !ok {
		return ""
	}
	if other := s.alsoLeads(lease, c.Name); other != "" {
		return "its lease carries the leader key of " + other + "; restart its Patroni"
	}
	// A lease that outlives that of the holder by its whole time is renewed by somebody, whoever asked for it.
	renewed := c.Guard != nil && int64((v.Now-c.Guard.Since)/time.Second) > lease.TTL
	if !renewed && s.shutOut(lease.Owner, c) {
		return fmt.Sprintf("%s may not write its keys any more; see `witnessctl access list`", lease.Owner)
	}
	return ""
}

// shutOut says whether a principal has lost the keys of a cluster, and no other was given them in its place. Of the users
// of an etcd.auth file nothing is known here.
func (s *State) shutOut(owner string, c *Cluster) bool {
	if s.Principal(owner) == nil || slices.Contains(s.openClusters, c.Name) {
		return false
	}
	for name, p := range s.Principals() {
		if (name == owner || !p.Admin()) && Authorize(s, Who{Name: name, Kind: p.Kind}, MayUseKeys, Target{Cluster: c.Name}).OK {
			return false
		}
	}
	return true
}
