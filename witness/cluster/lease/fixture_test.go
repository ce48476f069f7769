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

// world is a log with leases whose members a, b, c run on hosts of the same names, at the sites site-a and so on.
type world struct {
	*memlog.Log
	lives map[string]int // by lease/member: which session
}

// spec declares a lease on the members that are the letters of a text.
func spec(name, members string, edits ...func(*cluster.ClusterSpec)) cluster.ClusterSpec {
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

func config(specs ...cluster.ClusterSpec) witness.Config {
	cfg := witness.Config{Devices: []host.Device{{Name: "bmc", Driver: "redfish"}}, Clusters: specs}
	for i, name := range []string{"a", "b", "c"} {
		cfg.Sites = append(cfg.Sites, host.Site{Name: "site-" + name})
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Site: "site-" + name, Addresses: []string{fmt.Sprint("10.0.0.", i+1)}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}})
	}
	return cfg
}

// open begins a story, in which each entry is followed by a restart from a snapshot.
func open(t *testing.T, specs ...cluster.ClusterSpec) *world {
	w := &world{Log: memlog.NewBootstrapped(t), lives: map[string]int{}}
	w.RestartAfterEachEntry = true
	w.Must(witness.Configure{Config: config(specs...)})
	return w
}

// said makes a call of lease/member in its present session.
func (w *world) said(who string, r lease.MemberReport) lease.MemberUpdate {
	name, member, _ := strings.Cut(who, "/")
	return lease.MemberUpdate{Lease: name, Member: member, Report: r, Session: lease.SessionID(name, &api.LeaseRequest{Member: member, Session: fmt.Sprint(w.lives[who])})}
}

func (w *world) answer(m lease.MemberUpdate) api.LeaseResponse {
	return m.Response(&w.State().Registry, w.State().Cluster(m.Lease), w.Now(), 10)
}

// asks acquires, and wants "holds" or a part of why not.
func (w *world) asks(who string, r lease.MemberReport, want string) {
	w.T.Helper()
	m := w.said(who, r)
	m.Acquire = true
	w.Must(m)
	holds := want == "holds"
	if holds {
		want = m.Member + " is the primary of " + m.Lease
	}
	if a := w.answer(m); a.HoldsLease != holds || !strings.Contains(a.Reason, want) {
		w.T.Fatalf("%s: want %q, got %+v", who, want, a)
	}
}

// renews wants advice.
func (w *world) renews(who string, r lease.MemberReport, want api.LeaseAction) {
	w.T.Helper()
	m := w.said(who, r)
	if w.Must(m); w.answer(m).Action != want {
		w.T.Fatalf("%s: want %s, got %+v", who, want, w.answer(m))
	}
}

func (w *world) release(who string, r lease.MemberReport) lease.MemberUpdate {
	m := w.said(who, r)
	m.Release, m.Epoch = true, w.State().Cluster(m.Lease).Epoch
	return m
}

// silent ends sessions, and the next calls are of new ones.
func (w *world) silent(all ...string) {
	for _, who := range all {
		w.ExpireLease(w.T, w.said(who, lease.MemberReport{}).Session)
		w.lives[who]++
	}
}

// decide takes all plans that are due; devices answer with an outcome, or with "" not yet.
func (w *world) decide(outcome cluster.Outcome) {
	w.T.Helper()
	for range 20 {
		if plan := witness.Decide(w.View()); plan != nil {
			w.Must(cluster.DecisionCmd{Decision: *plan})
		} else if pending := w.State().PendingActions(); len(pending) > 0 && outcome != "" {
			w.Must(cluster.ActionResult{Action: pending[0].ID, Executor: "w1", Outcome: outcome, EvidenceKind: host.EvidenceObservedOff})
		} else {
			return
		}
	}
	w.T.Fatal("the decisions do not end")
}

// stands wants a holder, or none, and a part of what people are told.
func (w *world) stands(name, holder, says string) {
	w.T.Helper()
	h := w.View().Health(name)
	if got := fmt.Sprint(h); w.State().Cluster(name).Primary != holder || !strings.Contains(got, says) {
		w.T.Fatalf("%s is held by %q, want %q and %q: %s", name, w.State().Cluster(name).Primary, holder, says, got)
	}
}

func (w *world) order(r cluster.Request) *cluster.Request {
	w.T.Helper()
	r.By, r.Reason = "anna", "a test"
	id := w.Do(cluster.RequestCmd{Request: r}).ID
	w.decide(cluster.OutcomeConfirmed)
	return w.State().Request(id)
}

func (w *world) wait(d time.Duration) { w.AdvanceTo(w.Now().Add(d)) }

var (
	ready   = lease.MemberReport{Ready: true, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 4}
	serving = lease.MemberReport{Ready: true, Primary: true, SelfFencing: api.SelfFencingWatchdog, SelfFencingTimeout: 4}
)

// at is the report of a member that has n of one history.
func at(n, follows, after uint64) lease.MemberReport {
	return lease.MemberReport{Ready: true, Position: api.Position{"h": n}, Follows: follows, After: after, Seq: 1}
}

func writing(n uint64, mode api.ReplicationMode, seq uint64) lease.MemberReport {
	return lease.MemberReport{Ready: true, Primary: true, Position: api.Position{"h": n}, Mode: mode, Seq: seq}
}

// database has a write in epoch 1 of db, which the others follow at 10.
func database(t *testing.T, members string, mode api.ReplicationMode, edits ...func(*cluster.ClusterSpec)) *world {
	w := open(t, spec("db", members, edits...))
	for _, m := range members[1:] {
		w.asks("db/"+string(m), at(0, 0, 0), "has not reported")
	}
	w.asks("db/a", at(0, 0, 0), "holds")
	w.renews("db/a", writing(10, mode, 1), api.LeaseActionServe)
	for _, m := range members[1:] {
		w.renews("db/"+string(m), at(10, 1, 0), api.LeaseActionFollow)
	}
	return w
}

// loses ends the session of a holder, and its host is proven off.
func (w *world) loses(who string) {
	w.T.Helper()
	w.silent(who)
	w.decide(cluster.OutcomeConfirmed)
}
