package recovery_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
)

const storageRule = `checks: [{name: files, driver: gluster, settings: {hosts: db-n}}]
rules: [{name: storage, clusters: [db], precondition: storage-healthy, check: files}]`

func TestStorageRule(t *testing.T) {
	r := newFixture(t, storageRule)
	planned := recovery.StartRequest{Plan: "db"}
	failover := recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover}
	for _, r.storageState = range []string{"suspect", "split-brain", "down"} {
		r.expectRefusal(planned, "rule.storage", "The storage's state is "+r.storageState)
		r.expectRefusal(failover, "rule.storage", "The storage's state is "+r.storageState)
	}
	powerOff := &cluster.Request{Kind: cluster.RequestFenceOff, Host: "db-s", Status: cluster.StatusPending}
	must.Equal(t, len(r.view().State.Refusals(r.view().Presence, powerOff)), 0, "the rule blocks fencing")

	r.storageState = api.StorageHealthy
	id := r.startExecution(planned)
	r.run(id, time.Second)
	r.storageState = api.StorageDegraded // A brick fails while the plan waits for the old TTL to expire.
	must.Contain(t, r.expectEnd(id, recovery.Stopped, "nn").Reason.String(), "The storage's state is degraded")

	r.expectRefusal(planned, "rule.storage")
	r.run(r.startExecution(failover), 5*time.Minute)
	must.Equal(t, r.State().Cluster("db").Primary, "s")
}

// A site failure can leave the state unknown, for example if the site had the only Ceph manager.
func TestUnknownStorageDoesNotBlockFailover(t *testing.T) {
	r := newFixture(t, storageRule)
	r.storageState = api.StorageUnknown
	r.expectRefusal(recovery.StartRequest{Plan: "db"}, "rule.storage", "The storage's state is unknown")
	r.run(r.startExecution(recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover}), 5*time.Minute)
	must.Equal(t, r.State().Cluster("db").Primary, "s")
}

func TestStorageRuleCanBeOverridden(t *testing.T) {
	r := newFixture(t, storageRule)
	r.storageState = api.StorageDown
	request := recovery.StartRequest{Plan: "db", Mode: recovery.ModeFailover, Override: []string{"rule.storage"}}
	r.run(r.startExecution(request), 5*time.Minute)
	must.Equal(t, r.State().Cluster("db").Primary, "s")
}

func TestStorageRuleValidation(t *testing.T) {
	cfg := parseConfig(t, `checks: [{name: files, driver: ceph, interval: 1h, settings: {hosts: nosuch}}]
rules: [{name: a, clusters: [db], invariant: storage-healthy, check: other},
        {name: b, clusters: [db], precondition: storage-healthy, at_least: 1}]`)
	must.Contain(t, fmt.Sprint(cfg.Validate(nil)), "at most 5m", `host "nosuch"`, "rules[0].invariant",
		`check "other"`, "must set `check`", "`at_least` and")
}
