package view

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// A lease cluster has SRV records only if it configures a service, and they have the port of the
// primary.
func TestServiceOfALease(t *testing.T) {
	cfg := configWithRecords("")
	spec := &cfg.Clusters[0]
	spec.Kind, spec.Members[0].Port = lease.Name, 3307
	f := newFixture(t, cfg)
	f.MustApply(lease.MemberUpdate{
		Lease:   "demo",
		Member:  "pg1",
		Session: lease.SessionID("demo", &api.LeaseRequest{Member: "pg1", Session: "one life"}),
		Acquire: true,
		Report:  lease.MemberReport{Ready: true, Primary: true},
	})
	zone := func() string {
		return strings.Join(strings.Fields(zoneText(t, &f.builder, f.State(), "db.test.")), " ")
	}
	if wantAll(t, zone(), "primary.demo.db.test. 5 IN A 10.0.1.1"); strings.Contains(zone(), "SRV") {
		t.Errorf("SRV records without a service: %s", zone())
	}
	cfg = configWithRecords("")
	cfg.Clusters[0] = *spec
	cfg.Clusters[0].SRVService = "mysql"
	f.MustApply(witness.Configure{Config: cfg, By: "anna"})
	wantAll(t, zone(), "_mysql._tcp.primary.demo.db.test. 5 IN SRV 0 1 3307 pg1.demo.db.test.")
}
