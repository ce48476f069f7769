package check

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// BenchmarkLag measures the lag update that runs every second, with 10,000 clusters.
func BenchmarkLag(b *testing.B) {
	log, cfg := memlog.New("w1"), witness.Config{}
	for i := range 10_000 {
		one, two := fmt.Sprint("a", i), fmt.Sprint("b", i)
		cfg.Hosts = append(cfg.Hosts,
			host.Host{Name: one, Addresses: []string{fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250)}}, host.Host{
				Name:      two,
				Addresses: []string{fmt.Sprintf("10.2.%d.%d", i/250, 1+i%250)},
			})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name:    one,
			Kind:    "patroni",
			Fencing: "none",
			Members: []cluster.MemberSpec{{Name: "pg1", Host: one}, {Name: "pg2", Host: two}},
		})
	}
	log.Must(b, witness.Configure{Config: cfg})
	for i, c := range cfg.Clusters {
		id, at := int64(i+1), "/service/"+c.Name
		log.Must(b, cluster.LeaseGrant{ID: id, TTL: 30}, memlog.PutTxn(at+"/members/pg1", `{"state":"running"}`, id),
			memlog.PutTxn(at+"/leader", "pg1", id),
			memlog.PutTxn(at+"/members/pg2", `{"state":"running","xlog_location":9}`, id), memlog.PutTxn(at+"/status",
				`{"optime":9}`, 0))
	}
	c := newTestChecker(log, nil)
	for b.Loop() {
		c.updateLag(log.View())
	}
	b.ReportMetric(float64(len(c.lagTrends)), "clusters")
}
