package lease_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
)

func TestLeaseStartsWithoutOlderKeys(t *testing.T) {
	for key, refused := range map[string]bool{"leader": true, "config": true, "members/a": false, "failover": false} {
		for _, leaseID := range []int64{0, 7} {
			l := memlog.NewTwoSites(t)
			l.MustApply(cluster.LeaseGrant{ID: 7, TTL: 600}, memlog.PutTxn("/service/jobs/"+key, "a", leaseID))
			cfg := l.Config()
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name: "jobs", Kind: lease.Name, Fencing: cluster.FencingNone,
				Members: []cluster.MemberSpec{{Name: "a", Host: "lone"}},
			})
			if refused {
				l.ExpectRejectedAs(entry.CodeRefused, "config.leftover-keys", witness.Configure{Config: cfg},
					"/service/jobs/"+key)
				continue
			}
			l.MustApply(witness.Configure{Config: cfg})
			must.Equal(t, l.State().KV.Get("/service/jobs/"+key) == nil, true, key)
			must.Equal(t, lease.StateOf(l.State().Cluster("jobs")).Replica("a").Session, 0, key)
		}
	}
}
