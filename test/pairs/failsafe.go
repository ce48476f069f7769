package pairs

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// failureLog wraps a service and keeps the errors of its writes, which [Client] does not.
type failureLog struct {
	Service
	mu     sync.Mutex
	errors map[string][]error // The key is the member's name.
}

// Write calls the wrapped service, and records any error with its time.
func (f *failureLog) Write(ctx context.Context, m *Member, row int64) error {
	err := f.Service.Write(ctx, m, row)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.errors[m.Name] = append(f.errors[m.Name], fmt.Errorf("%s: %w", time.Now().Format(time.StampMilli), err))
	}
	return err
}

// takeErrors returns the recorded errors of a member, and clears them.
func (f *failureLog) takeErrors(m *Member) []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	taken := f.errors[m.Name]
	delete(f.errors, m.Name)
	return taken
}

// failsafeRun is a pair whose primary must keep serving.
type failsafeRun struct {
	*Pair
	failures *failureLog
	primary  *Member
	epoch    uint64
}

// RunFailsafe tests failsafe mode with a synchronous service. In that mode, a primary keeps running
// without the witnesses while its standby promises not to take over. No write may fail while the
// witnesses are stopped, while they return, or while both members are cut off from them. The first
// outage lasts five minutes in a full run. At the end, only the primary is cut off, and it must be
// replaced.
func RunFailsafe(t testing.TB, o Options) {
	failures := &failureLog{Service: o.Service, errors: map[string][]error{}}
	o.Service = failures
	o.TTL = 10 * time.Second // This is the product's default.
	o.ClusterYAML = "self_fencing: software"
	r := &failsafeRun{Pair: Open(t, o), failures: failures}
	r.primary = r.Heal(t)
	r.awaitFailsafe(t)
	r.Witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "a replica receives each write", "cluster", "show", LeaseName)
	r.epoch = must.Get(r.View(t.Context()))(t).Epoch
	failures.takeErrors(r.primary)

	outage := 3 * r.TTL
	if IsFullRun() {
		outage = 5 * time.Minute
	}
	r.Witnesses.Kill()
	lab.Sleep(t, outage/2)
	standby := r.primary.Peer
	standby.Agent.Signal(syscall.SIGKILL)
	standby.StartAgent(t)
	lab.Sleep(t, outage/2)
	r.checkWrites(t, fmt.Sprint("all witnesses were stopped for ", outage))
	for _, n := range r.Witnesses.Nodes {
		r.Witnesses.Start(t, n)
		lab.Sleep(t, r.TTL)
	}
	r.checkUndisturbed(t, "the witnesses returned one by one")

	r.Witnesses.Kill()
	lab.Sleep(t, 2*r.TTL)
	r.Witnesses.Start(t, r.Witnesses.Nodes...)
	r.checkUndisturbed(t, "the witnesses returned together")

	// The witnesses keep their quorum, so the lease expires.
	r.Lab.Partition(t, []*lab.Host{r.primary.Host, standby.Host}, r.Witnesses.Hosts())
	r.Witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "there is no primary with a valid lease",
		"cluster", "show", LeaseName)
	lab.Sleep(t, 2*r.TTL)
	for _, h := range append(r.Witnesses.Hosts(), r.primary.Host, standby.Host) {
		r.Lab.Heal(t, h)
	}
	r.checkUndisturbed(t, "both members were cut off from the witnesses")

	r.Lab.Partition(t, []*lab.Host{r.primary.Host}, r.Witnesses.Hosts())
	cut := time.Now()
	lab.Wait(t, lab.DefaultTimeout, "the standby to take over", func(context.Context) error {
		return r.Client.CheckAckedSince(cut, standby.Name)
	})
	r.CheckInvariants(t)
}

// awaitFailsafe waits until the witnesses report that failsafe mode is available.
func (r *failsafeRun) awaitFailsafe(t testing.TB) {
	t.Helper()
	r.Witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "failsafe    available", "cluster", "show", LeaseName)
}

// checkWrites requires that the primary accepts writes, and that none has failed.
func (r *failsafeRun) checkWrites(t testing.TB, when string) {
	t.Helper()
	since := time.Now()
	err := lab.Poll(t.Context(), r.TTL, "a write", func(context.Context) error {
		return r.Client.CheckAckedSince(since, r.primary.Name)
	})
	if failed := r.failures.takeErrors(r.primary); len(failed) > 0 {
		t.Fatalf("%s: %d writes failed; the first at %v", when, len(failed), failed[0])
	}
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	t.Logf("%s: no write failed (%d writes so far)", when, len(r.Client.Writes()))
}

// checkUndisturbed requires a healthy pair with the same primary and epoch (no new promotion), no
// fenced host, and an event that records the use of failsafe mode.
func (r *failsafeRun) checkUndisturbed(t testing.TB, when string) {
	t.Helper()
	r.awaitFailsafe(t)
	WaitReady(t, r.Witnesses, LeaseName, r.primary.Peer.Name)
	lab.Sleep(t, r.TTL) // A failover that the outage has started would show by now.
	r.checkWrites(t, when)
	view := must.Get(r.View(t.Context()))(t)
	if view.Primary != r.primary.Name || view.Epoch != r.epoch || !view.IsServing() {
		t.Fatalf("%s: want %s as the primary of epoch %d, got %+v", when, r.primary.Name, r.epoch, view)
	}
	for _, m := range r.Members {
		if power := m.BMC.Power(t); power != "On" || m.Agent.Exited() {
			t.Fatalf("%s: %s was stopped; its power is %s", when, m.Name, power)
		}
	}
	var body struct{ Events []*api.Event }
	must.NoError(t, r.Witnesses.Get(t.Context(), "/v1/events?consistent=true", &body))
	used := false
	for _, event := range body.Events {
		used = used || event.Kind == "failsafe-used"
		if event.Kind == "planned-"+cluster.ActionFenceOff {
			t.Errorf("%s: %s: %s", when, event.Kind, event.Text)
		}
	}
	if !used {
		t.Errorf("%s: no event records that failsafe mode was used", when)
	}
}
