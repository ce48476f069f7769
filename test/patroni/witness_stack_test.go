//go:build integration

package patroni

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/api"
)

// variant is how a case's cluster differs from the usual one.
type variant struct {
	fast     string // default off
	failsafe bool
	quorum   bool   // a corosync cluster besides
	commit   string // whose programs run, if not those of this tree
	prepare  func(*lab.Node)
}

// witnessStack is a healthy database cluster over three witnesses, each database
// host with a BMC, guarded and fully protected.
func witnessStack(t *testing.T, v variant) *stack {
	t.Helper()
	var l *lab.Lab
	if v.commit == "" {
		l = lab.Open(t)
	} else {
		l, v.prepare = lab.Open(t, "against"), lab.WithCommit(t, v.commit)
	}
	w := NewWitnesses(t, l, v.prepare)
	if v.commit != "" {
		w.CtlPath = lab.BuildAt(t, v.commit, "dev", "cmd/witnessctl")
	}
	s := &stack{lab: l, client: w.Client, witnesses: w, endpoints: w.Addrs(lab.EtcdPort), bmcs: map[string]*lab.BMC{}}
	s.cluster = NewCluster(t, l, s.client, Settings{Endpoints: s.endpoints, Failsafe: v.failsafe})
	for i, m := range s.cluster.Members {
		s.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	w.ApplyConfig(t, s.cluster, s.bmcs, Policy{FastFailover: cmp.Or(v.fast, "off"), WithCorosync: v.quorum})
	s.cluster.Bootstrap(t)
	s.finder = probe.DNSFinder{Name: primaryName, Servers: w.Addrs(53), Dial: s.client.DialContext}
	s.waitProtected(t)
	if v.fast == "on" {
		s.proveDevices(t)
	}
	return s
}

// proveDevices powers every host off and on once, as an operator does in a quiet hour:
// fast fencing acts only by devices that were seen to follow their hosts.
func (s *stack) proveDevices(t *testing.T) {
	t.Helper()
	off := func(m *Member) {
		t.Helper()
		s.witnesses.Ctl(t, "fence", "off", m.Host.Name(), "--by", "alice", "--reason", "prove its BMC", "--yes", "--override", "fence.blast-radius")
		s.revive(t, m)
	}
	first := s.view(t).Primary
	next := ""
	for _, m := range s.cluster.Members {
		if m.Name != first {
			off(m)
			next = m.Name
		}
	}
	s.switchTo(t, next, "prove the last BMC")
	s.waitProtected(t)
	off(s.cluster.Member(t, first))
}

// waitProtected waits until the witnesses call the cluster fully protected: they
// would fence its holder, and somebody could take over.
func (s *stack) waitProtected(t *testing.T) {
	t.Helper()
	s.witnesses.WaitView(t, "full protection of the cluster", func(v ClusterView) bool {
		ready := 0
		for _, m := range v.Members {
			if m.Ready {
				ready++
			}
		}
		return v.SurvivesHostFailure() && ready == len(s.cluster.Members)
	})
}

// switchTo performs a switchover. A replica that has just started is eligible for a failover up to
// one loop_wait before Patroni reports it as streaming, so that one refusal is retried.
func (s *stack) switchTo(t *testing.T, member, reason string) {
	t.Helper()
	lab.Wait(t, bound, "Patroni to report that "+member+" is streaming", func(context.Context) error {
		out, err := s.witnesses.TryCtl(t.Context(), "switchover", scope, "--to", member, "--by", "alice", "--reason", reason)
		if err != nil && !strings.Contains(err.Error(), "it is not replicating from") {
			t.Fatalf("%v\n%s", err, out)
		}
		return err
	})
}

// view is the cluster as a quorum of the witnesses knows it.
func (s *stack) view(t *testing.T) ClusterView {
	t.Helper()
	return s.witnesses.WaitView(t, "an answer of the witnesses", func(ClusterView) bool { return true })
}

// assertHolder fails the test unless a member holds the cluster with this epoch.
func assertHolder(t *testing.T, v ClusterView, holder string, epoch uint64) {
	t.Helper()
	if v.Primary != holder || v.Epoch != epoch {
		t.Errorf("%s holds epoch %d, want %s and epoch %d", v.Primary, v.Epoch, holder, epoch)
	}
}

// assertPowered fails the test if a host was powered off since then, but for that of one member, which may be nil.
func (s *stack) assertPowered(t *testing.T, since time.Time, but *Member) {
	t.Helper()
	for _, m := range s.cluster.Members {
		if off, err := s.bmcs[m.Name].OffSince(since); err == nil && m != but {
			t.Errorf("the host of %s was powered off at %s", m.Name, off.At)
		}
	}
}

// waitRun waits until the newest run of the cluster, which is nil before the first, is as wanted.
func (s *stack) waitRun(t *testing.T, what string, want func(*api.Transition) bool) *api.Transition {
	t.Helper()
	return lab.WaitValue(t, bound, what, func(ctx context.Context) (newest *api.Transition, err error) {
		var body struct{ Runs []*api.Transition }
		if err = s.witnesses.Get(ctx, "/v1/clusters/"+scope+"/history?consistent=true", &body); len(body.Runs) > 0 {
			newest = body.Runs[len(body.Runs)-1]
		}
		return newest, cmp.Or(err, lab.ErrorUnless(want(newest), newest))
	})
}

// lastRun waits until the newest run is over and returns it.
func (s *stack) lastRun(t *testing.T) *api.Transition {
	t.Helper()
	return s.waitRun(t, "the end of the run", func(r *api.Transition) bool { return r != nil && r.State != "running" && r.State != "blocked" })
}

// assertPhases fails the test unless the run completed and has the named phases
// in this order, others between them or not.
func assertPhases(t *testing.T, run *api.Transition, kind string, names ...string) {
	t.Helper()
	if run.Kind != kind || run.State != "completed" {
		t.Errorf("the run is a %s that is %s, want a completed %s", run.Kind, run.State, kind)
	}
	var have []string
	for _, p := range run.Phases {
		have = append(have, p.Name)
	}
	rest := have
	for _, name := range names {
		i := slices.Index(rest, name)
		if i < 0 {
			t.Errorf("the run's phases %v lack %v in this order", have, names)
			return
		}
		rest = rest[i+1:]
	}
}

// revive gives a fenced host its power back by the witnesses, starts Patroni on
// it, and waits until the cluster is whole again.
func (s *stack) revive(t *testing.T, m *Member) {
	t.Helper()
	if s.witnesses != nil {
		s.witnesses.Ctl(t, "fence", "on", m.Host.Name(), "--by", "alice", "--reason", "repaired")
	}
	s.cluster.Start(t, m)
	s.cluster.WaitHealthy(t)
	if s.witnesses != nil {
		s.waitProtected(t)
	}
}
