package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

const ttl = 10 * time.Second

// testEnv is an in-memory Raft log with lease clusters. The members a, b and c run on hosts of the
// same names, at the sites site-a, site-b and site-c. Its methods identify a member as
// "cluster/member".
type testEnv struct {
	*memlog.Log
	// sessionNumbers has the number of the current session of each "cluster/member".
	sessionNumbers map[string]int
}

// leaseSpec returns the configuration of a lease cluster with one member for each letter in
// members.
func leaseSpec(name, members string, edits ...func(*cluster.ClusterSpec)) cluster.ClusterSpec {
	c := cluster.ClusterSpec{Name: name, Kind: lease.Name}
	for _, m := range strings.Split(members, "") {
		c.Members = append(c.Members, cluster.MemberSpec{Name: m, Host: m})
	}
	// Members report a watchdog. Most tests are about the power-off, so it is not accepted here.
	c.AcceptedEvidence = []host.Evidence{host.EvidenceObservedOff, host.EvidenceFeedsOff, host.EvidenceOperator}
	for _, edit := range edits {
		edit(&c)
	}
	if c.Fencing != "" {
		c.AcceptedEvidence = nil
	}
	return c
}

// newConfig returns a configuration with the given clusters and three hosts that have a fence
// device.
func newConfig(specs ...cluster.ClusterSpec) witness.Config {
	cfg := witness.Config{Devices: []host.Device{{Name: "bmc", Driver: "redfish"}}, Clusters: specs}
	for i, name := range []string{"a", "b", "c"} {
		cfg.Sites = append(cfg.Sites, host.Site{Name: "site-" + name})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Site:      "site-" + name,
			Addresses: []string{fmt.Sprint("10.0.0.", i+1)},
			Fence:     []host.FenceStep{{Level: 1, Device: "bmc"}},
		})
	}
	return cfg
}

// newTestEnv returns an environment with the given clusters. The state is restored from a snapshot
// after each entry, which checks that nothing is lost in a restart.
func newTestEnv(t *testing.T, specs ...cluster.ClusterSpec) *testEnv {
	env := &testEnv{Log: memlog.NewBootstrapped(t), sessionNumbers: map[string]int{}}
	env.RestartAfterEachEntry = true
	env.MustApply(witness.Configure{Config: newConfig(specs...)})
	return env
}

// newUpdate returns a renewal with the report r in the member's current session. It does not apply
// it.
func (env *testEnv) newUpdate(who string, r lease.MemberReport) lease.MemberUpdate {
	name, member, _ := strings.Cut(who, "/")
	return lease.MemberUpdate{
		Lease:   name,
		Member:  member,
		Report:  r,
		Session: lease.SessionID(name, &api.LeaseRequest{Member: member, Session: fmt.Sprint(env.sessionNumbers[who])}),
	}
}

// responseTo returns the response to an update whose session was renewed for 10 seconds.
func (env *testEnv) responseTo(m lease.MemberUpdate) api.LeaseResponse {
	return m.Response(&env.State().Registry, env.State().Cluster(m.Lease), env.Now(), 10)
}

// expectAcquire tries to acquire the lease. If want is "holds", the member must get the lease.
// Otherwise it must not, for a reason that contains want.
func (env *testEnv) expectAcquire(who string, r lease.MemberReport, want string) {
	env.T.Helper()
	m := env.newUpdate(who, r)
	m.Acquire = true
	env.MustApply(m)
	holds := want == "holds"
	if holds {
		want = m.Member + " is the primary of " + m.Lease
	}
	if a := env.responseTo(m); a.HoldsLease != holds || !strings.Contains(a.Reason, want) {
		env.T.Fatalf("%s: want %q, got %+v", who, want, a)
	}
}

// expectRenewal renews the member's session, and requires the action want in the response.
func (env *testEnv) expectRenewal(who string, r lease.MemberReport, want api.LeaseAction) {
	env.T.Helper()
	m := env.newUpdate(who, r)
	if env.MustApply(m); env.responseTo(m).Action != want {
		env.T.Fatalf("%s: want %s, got %+v", who, want, env.responseTo(m))
	}
}

// newRelease returns a release of the current epoch. It does not apply it.
func (env *testEnv) newRelease(who string, r lease.MemberReport) lease.MemberUpdate {
	update := env.newUpdate(who, r)
	update.Release = true
	update.Epoch = env.State().Cluster(update.Lease).Epoch
	return update
}

// expireSessions expires the sessions of the members. Their next requests use new sessions.
func (env *testEnv) expireSessions(all ...string) {
	for _, who := range all {
		env.ExpireLease(env.T, env.newUpdate(who, lease.MemberReport{}).Session)
		env.sessionNumbers[who]++
	}
}

// runDecisions applies all decisions that are due. Fence actions end with the given outcome, or
// remain pending if it is "".
func (env *testEnv) runDecisions(outcome cluster.Outcome) {
	env.T.Helper()
	for range 20 {
		if plan := witness.Decide(env.View()); plan != nil {
			env.MustApply(cluster.DecisionCmd{Decision: *plan})
		} else if pending := env.State().PendingActions(); len(pending) > 0 && outcome != "" {
			env.MustApply(cluster.ActionResult{
				Action:       pending[0].ID,
				Executor:     "w1",
				Outcome:      outcome,
				EvidenceKind: host.EvidenceObservedOff,
			})
		} else {
			return
		}
	}
	env.T.Fatal("the decisions do not end")
}

// expectPrimary requires that holder is the primary of the named cluster ("" for none), and that
// the health status contains wantText.
func (env *testEnv) expectPrimary(name, holder, wantText string) {
	env.T.Helper()
	h := env.View().Health(name)
	if got := fmt.Sprint(h); env.State().Cluster(name).Primary != holder || !strings.Contains(got, wantText) {
		env.T.Fatalf("%s is held by %q, want %q and %q: %s",
			name, env.State().Cluster(name).Primary, holder, wantText, got)
	}
}

// submitRequest submits an operator's request, runs the decisions, and returns the request's
// status.
func (env *testEnv) submitRequest(r cluster.Request) *cluster.Request {
	env.T.Helper()
	r.By = "anna"
	r.Reason = "a test"
	id := env.Do(cluster.RequestCmd{Request: r}).ID
	env.runDecisions(cluster.OutcomeConfirmed)
	return env.State().Request(id)
}

func (env *testEnv) advanceTime(d time.Duration) { env.AdvanceTo(env.Now().Add(d)) }

var (
	ready   = lease.MemberReport{Ready: true, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 4}
	serving = lease.MemberReport{
		Ready:              true,
		Primary:            true,
		SelfFencing:        api.SelfFencingWatchdog,
		SelfFencingTimeout: 4,
	}
)

// replicaReport returns the report of a ready replica at position n. follows is the epoch that it
// replicates from, and after is the epoch that had ended when it read its position.
func replicaReport(n, follows, after uint64) lease.MemberReport {
	return lease.MemberReport{Ready: true, Position: api.Position{"h": n}, Follows: follows, After: after, Seq: 1}
}

// primaryReport returns the report of a writable primary at position n.
func primaryReport(n uint64, mode api.ReplicationMode, seq uint64) lease.MemberReport {
	return lease.MemberReport{Ready: true, Primary: true, Position: api.Position{"h": n}, Mode: mode, Seq: seq}
}

// newDatabase returns the cluster db with the primary a in epoch 1. All members are at position 10.
func newDatabase(t *testing.T, members string, mode api.ReplicationMode, edits ...func(*cluster.ClusterSpec)) *testEnv {
	env := newTestEnv(t, leaseSpec("db", members, edits...))
	for _, m := range members[1:] {
		env.expectAcquire("db/"+string(m), replicaReport(0, 0, 0), "has not reported")
	}
	env.expectAcquire("db/a", replicaReport(0, 0, 0), "holds")
	env.expectRenewal("db/a", primaryReport(10, mode, 1), api.LeaseActionServe)
	for _, m := range members[1:] {
		env.expectRenewal("db/"+string(m), replicaReport(10, 1, 0), api.LeaseActionFollow)
	}
	return env
}

// expireAndFence expires the session of a primary and runs the decisions. Any power-off succeeds.
func (env *testEnv) expireAndFence(who string) {
	env.T.Helper()
	env.expireSessions(who)
	env.runDecisions(cluster.OutcomeConfirmed)
}
