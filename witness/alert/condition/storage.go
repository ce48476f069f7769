package condition

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
)

// blocklistConditions returns a condition if the named host is on the Ceph blocklist, or should be.
func blocklistConditions(s *witness.State, name string) []alert.Condition {
	h := s.Host(name)
	if !h.IsBlocklisted() {
		return nil
	}
	kind := alert.StorageFenced
	if h.HasLostStorageFence() {
		kind = alert.StorageFenceLost
	}
	c := alert.NewCondition(kind, name, "%s", cluster.DescribeBlocklist(h).String())
	c.Host = name
	c.Site = siteOf(s, name)
	return []alert.Condition{withSteps(c, cluster.BlocklistSteps(h)...)}
}
