package etcdapi

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
)

func TestOnlyTheMemberRenewsItsLease(t *testing.T) {
	const own, otherHost, unknown = "10.0.0.1", "10.0.0.2", "192.0.2.99"
	type renewal struct {
		from     string
		admitted bool
	}
	for name, renewals := range map[string][]renewal{
		"another host":                     {{otherHost, false}, {own, true}},
		"a copy next to the original":      {{own, true}, {unknown, false}, {own, true}},
		"NAT between host and one witness": {{unknown, true}, {unknown, true}},
	} {
		t.Run(name, func(t *testing.T) {
			l := memlog.NewTwoSites(t)
			takeKey := memlog.CreateTxn("/service/crm/leader", "pg-n1", 1)
			takeKey.SourceAddress = own
			register := memlog.PutTxn("/service/crm/members/pg-n1", `{"role":"primary","state":"running"}`, 1)
			l.MustApply(cluster.LeaseGrant{ID: 1, TTL: 30}, register, takeKey)
			s := &l.State().Registry
			c, member := s.LeaseOwner(1)

			var seen renewalSources
			for i, r := range renewals {
				if err := seen.checkAndRecord(s, c, member, renewalSource{lease: 1, address: r.from}); (err == nil) !=
					r.admitted {
					t.Errorf("renewal %d from %s: %v", i, r.from, err)
				}
			}
		})
	}
}
