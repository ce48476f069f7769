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

// stackOptions describes how a test's cluster differs from the default.
type stackOptions struct {
	fastFailover string // The default is "off".
	failsafe     bool
	withCorosync bool   // A corosync cluster is configured too.
	commit       string // If this is set, the programs of that commit run instead of this tree's.
	prepare      func(*lab.Node)
}

// newWitnessStack returns a healthy database cluster whose store is three witnesses. Each database
// host has a BMC, fencing is required, and the cluster can survive the failure of a host.
func newWitnessStack(t *testing.T, options stackOptions) *stack {
	t.Helper()
	var l *lab.Lab
	if options.commit == "" {
		l = lab.Open(t)
	} else {
		l = lab.Open(t, "against")
		options.prepare = lab.WithCommit(t, options.commit)
	}
	w := NewWitnesses(t, l, options.prepare)
	if options.commit != "" {
		w.CtlPath = lab.BuildAt(t, options.commit, "dev", "cmd/witnessctl")
	}
	s := &stack{lab: l, client: w.Client, witnesses: w, endpoints: w.Addrs(lab.EtcdPort), bmcs: map[string]*lab.BMC{}}
	s.cluster = NewCluster(t, l, s.client, Settings{Endpoints: s.endpoints, Failsafe: options.failsafe})
	for i, m := range s.cluster.Members {
		s.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	w.ApplyConfig(t, s.cluster, s.bmcs, Policy{
		FastFailover: cmp.Or(options.fastFailover, "off"),
		WithCorosync: options.withCorosync,
	})
	s.cluster.Bootstrap(t)
	s.finder = probe.DNSFinder{Name: primaryName, Servers: w.Addrs(53), Dial: s.client.DialContext}
	s.waitProtected(t)
	if options.fastFailover == "on" {
		s.testFenceDevices(t)
	}
	return s
}

// testFenceDevices powers every host off and on once, as an operator would in a maintenance window.
// Fast failover uses only fence devices that were seen to control their hosts.
func (s *stack) testFenceDevices(t *testing.T) {
	t.Helper()
	powerCycle := func(m *Member) {
		t.Helper()
		s.witnesses.Ctl(t, "fence", "off", m.Host.Name(), "--by", "alice", "--reason", "prove its BMC",
			"--yes", "--override", "fence.blast-radius")
		s.restoreMember(t, m)
	}
	first := s.getClusterView(t).Primary
	next := ""
	for _, m := range s.cluster.Members {
		if m.Name != first {
			powerCycle(m)
			next = m.Name
		}
	}
	s.switchTo(t, next, "prove the last BMC")
	s.waitProtected(t)
	powerCycle(s.cluster.Member(t, first))
}

// waitProtected waits until all members are ready, and the witnesses report that the cluster would
// survive a host failure: they could fence the primary, and a replica could take over.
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
	lab.Wait(t, waitTimeout, "Patroni to report that "+member+" is streaming", func(context.Context) error {
		out, err := s.witnesses.TryCtl(t.Context(), "switchover", scope, "--to", member, "--by", "alice", "--reason",
			reason)
		if err != nil && !strings.Contains(err.Error(), "it is not replicating from") {
			t.Fatalf("%v\n%s", err, out)
		}
		return err
	})
}

// getClusterView returns the cluster's status from a consistent read.
func (s *stack) getClusterView(t *testing.T) ClusterView {
	t.Helper()
	return s.witnesses.WaitView(t, "an answer of the witnesses", func(ClusterView) bool { return true })
}

// assertPrimary fails the test unless the view has the given primary and epoch (the number of
// promotions).
func assertPrimary(t *testing.T, v ClusterView, primary string, epoch uint64) {
	t.Helper()
	if v.Primary != primary || v.Epoch != epoch {
		t.Errorf("%s holds epoch %d, want %s and epoch %d", v.Primary, v.Epoch, primary, epoch)
	}
}

// assertNotPoweredOff fails the test if the host of any member has been powered off since the given
// time. except, which may be nil, is exempt.
func (s *stack) assertNotPoweredOff(t *testing.T, since time.Time, except *Member) {
	t.Helper()
	for _, m := range s.cluster.Members {
		if off, err := s.bmcs[m.Name].OffSince(since); err == nil && m != except {
			t.Errorf("the host of %s was powered off at %s", m.Name, off.At)
		}
	}
}

// waitForTransition waits until the cluster's latest transition, such as a failover or a
// switchover, satisfies want, and returns it. The transition is nil if there has been none yet.
func (s *stack) waitForTransition(t *testing.T, what string, want func(*api.Transition) bool) *api.Transition {
	t.Helper()
	return lab.WaitValue(t, waitTimeout, what, func(ctx context.Context) (newest *api.Transition, err error) {
		var body struct{ Runs []*api.Transition }
		err = s.witnesses.Get(ctx, "/v1/clusters/"+scope+"/history?consistent=true", &body)
		if len(body.Runs) > 0 {
			newest = body.Runs[len(body.Runs)-1]
		}
		isWanted := want(newest)
		if err != nil {
			return newest, err
		}
		return newest, lab.ErrorUnless(isWanted, newest)
	})
}

// waitForFinishedTransition waits until the latest transition has ended, and returns it.
func (s *stack) waitForFinishedTransition(t *testing.T) *api.Transition {
	t.Helper()
	return s.waitForTransition(t, "the end of the run", func(r *api.Transition) bool {
		return r != nil && r.State != "running" && r.State != "blocked"
	})
}

// assertPhases fails the test unless the transition is of the given kind, has completed, and has
// the named phases in this order. Other phases may lie between them.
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

// restoreMember powers a fenced host on through the witnesses, if there are any, starts Patroni on
// it, and waits until the cluster is healthy again.
func (s *stack) restoreMember(t *testing.T, m *Member) {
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
