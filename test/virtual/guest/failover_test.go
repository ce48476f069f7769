//go:build integration

package guest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/api"
)

// These are Patroni's ttl, loop_wait and retry_timeout. They are long, so that a slow guest or a
// slow witness does not cause a failover.
const (
	ttlSeconds   = 100
	loopSeconds  = 10
	retrySeconds = 40
)

const (
	// slowTimeout limits each wait for an emulated machine.
	slowTimeout = 10 * time.Minute
	// slowPollInterval is the pause between two requests to an emulated machine.
	slowPollInterval = 3 * time.Second
)

// slowWitnessConfig suits emulated machines. The default probes would use all the CPU time of the
// guest.
const slowWitnessConfig = `probe: {interval: 20s, timeout: 10s, down_after: 10s}
timing: {heartbeat: 5s}
`

// manifestTemplate takes the addresses of both hosts, the settings of the libvirt device, and the
// BMC of the replica.
const manifestTemplate = `
hosts:
- {name: db1, addresses: [%s], fence: [{level: 1, device: vm1}]}
- {name: db2, addresses: [%s], fence: [{level: 1, device: bmc2}]}
devices:
- {name: vm1, driver: libvirt, settings: %s}
%s
clusters:
- name: demo
  kind: patroni
  namespace: service
  scope: demo
  fencing: required
  fast_failover: "off"
  on_unconfirmed_fencing: block
  power_on: manual
  members: [{name: pg1, host: db1}, {name: pg2, host: db2}]
`

// TestFailover fences the guest with three ordinary witnesses, which connect to libvirt with TLS.
func TestFailover(t *testing.T) {
	requireFullRun(t)
	lab.Build(t, "cmd/witness-vmfence")
	l := lab.Open(t)
	witnesses := l.StartWitnesses(t, lab.WitnessOptions{
		Config: lab.SeparateSitesConfig + lab.EtcdConfig + slowWitnessConfig,
	})
	s := newStack(t, witnesses)
	s.configure(t, s.guest.libvirt.TLSSettings(t, s.guest.uuid))
	s.waitUntilProtected(t)
	s.checkFailover(t)
}

// requireFullRun skips the test unless QUORATE_FULL is 1 and the guest can run this machine's programs.
func requireFullRun(t *testing.T) {
	t.Helper()
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1, or run make integration RUN=virtual")
	}
	if runtime.GOARCH != "amd64" {
		t.Skip("the guest requires the amd64 programs of this machine")
	}
}

// stack is a Patroni cluster with asynchronous replication and without a watchdog, so only a fence
// device can allow a failover. The primary runs in a guest, and the replica in a namespace.
type stack struct {
	witnesses        *lab.WitnessCluster
	cluster          *patroni.Cluster
	primary, replica *patroni.Member
	guest            *guest
	replicaBMC       *lab.BMC
}

// newStack starts to boot the guest. It does not start the replica.
func newStack(t *testing.T, witnesses *lab.WitnessCluster) *stack {
	t.Helper()
	l := witnesses.Lab
	s := &stack{witnesses: witnesses}
	s.cluster = patroni.NewCluster(t, l, witnesses.Client, patroni.Settings{
		Endpoints: witnesses.Addrs(lab.EtcdPort), Identity: witnesses.Admin, Size: 2, SmallWAL: true,
		TTL: ttlSeconds, LoopWait: loopSeconds, RetryTimeout: retrySeconds,
	})
	s.primary, s.replica = s.cluster.Members[0], s.cluster.Members[1]
	s.replicaBMC = l.AddBMC(t, 2, s.replica.Host)
	s.guest = startGuest(t, l, s.primary)
	// The probe and package patroni connect to the socket of each member. The socket of the primary
	// leads to the guest through the client's host, which is never cut off.
	witnesses.Client.MustStart(t, lab.Command{Argv: []string{
		"socat", "UNIX-LISTEN:" + s.primary.SocketDir() + "/.s.PGSQL.5432,fork", "TCP:" + s.primary.Host.IP() + ":5432",
	}})
	return s
}

// configure applies the configuration of the cluster, with the given settings for the fence device
// of the guest.
func (s *stack) configure(t *testing.T, settings map[string]string) {
	t.Helper()
	settings["call_timeout"] = "20s" // An emulated witness needs much longer to log in.
	s.witnesses.Apply(t, fmt.Sprintf(manifestTemplate, s.primary.Host.IP(), s.replica.Host.IP(),
		must.Get(json.Marshal(settings))(t), s.replicaBMC.DeviceYAML("bmc2")))
}

// waitFor waits until check succeeds, and logs the progress.
func waitFor(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	start, reported := time.Now(), time.Now()
	must.NoError(t, lab.PollEvery(t.Context(), slowTimeout, slowPollInterval, what, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil && time.Since(reported) > time.Minute {
			reported = time.Now()
			t.Logf("still waiting for %s: %v", what, err)
		}
		return err
	}))
	t.Logf("waited %s for %s", time.Since(start).Round(time.Second), what)
}

// waitUntilProtected waits until the guest is the primary, and starts the replica. It returns when
// the witnesses report that the cluster would survive the failure of a host.
func (s *stack) waitUntilProtected(t *testing.T) {
	t.Helper()
	waitFor(t, "the primary in the guest", func(ctx context.Context) error {
		s.guest.requireAlive(t)
		view, err := s.readCluster(ctx)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(view.Primary == s.primary.Name, view)
	})
	s.cluster.Start(t, s.replica)
	waitFor(t, "the protection of the cluster", func(ctx context.Context) error {
		s.guest.requireAlive(t)
		view, err := s.readCluster(ctx)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(view.SurvivesHostFailure(), view)
	})
}

// readCluster returns the status of the cluster as the witnesses see it.
func (s *stack) readCluster(ctx context.Context) (patroni.ClusterView, error) {
	var body struct{ Cluster patroni.ClusterView }
	err := s.witnesses.Get(ctx, "/v1/clusters/demo", &body)
	return body.Cluster, err
}

// checkFailover freezes Patroni in the guest, and cuts the guest off from the witnesses and the
// replica. PostgreSQL keeps accepting the writes of the client, so nothing but a power-off prevents
// a split-brain.
func (s *stack) checkFailover(t *testing.T) {
	t.Helper()
	writes := &probe.SplitBrainProbe{Targets: s.cluster.ProbeTargets(), Interval: time.Second / 2, Timeout: time.Minute}
	stopWrites := must.Run(t, writes.Run)
	waitForWrite := func(m *patroni.Member) {
		t.Helper()
		waitFor(t, "a write on "+m.Name, func(context.Context) error {
			return lab.ErrorUnless(len(acceptedBy(writes, m)) > 0, "none was accepted")
		})
	}
	waitForWrite(s.primary)
	s.freezePatroni(t)
	s.witnesses.Lab.Partition(t, []*lab.Host{s.primary.Host}, append(s.witnesses.Hosts(), s.replica.Host))
	cutAt := time.Now()

	lab.Wait(t, slowTimeout, "the end of the QEMU process", func(context.Context) error {
		if len(acceptedBy(writes, s.replica)) > 0 && s.guest.isRunning(t) {
			t.Fatalf("the replica accepts writes while the guest runs: %q", probe.Conflicts(writes.Accepted()))
		}
		return lab.ErrorUnless(!s.guest.isRunning(t), "the guest still runs")
	})
	offAt := time.Now()
	waitForWrite(s.replica)
	failover := s.waitForFailover(t)
	stopWrites()

	promotedAt := s.readPromotionTime(t)
	oldWrites := acceptedBy(writes, s.primary)
	lastWriteAt := oldWrites[len(oldWrites)-1].End
	t.Logf("after the cut: last write of the guest at %s, guest off at %s, replica promoted at %s",
		lastWriteAt.Sub(cutAt), offAt.Sub(cutAt), promotedAt.Sub(cutAt))
	// A Patroni that is not frozen demotes its PostgreSQL after loop_wait and retry_timeout.
	if lastWriteAt.Before(cutAt.Add((2*loopSeconds + retrySeconds) * time.Second)) {
		t.Error("the guest stopped accepting writes before it was fenced, so there was no risk of a split-brain")
	}
	if !offAt.Before(promotedAt) {
		t.Error("the replica was promoted before the QEMU process was seen to have exited")
	}
	if !lastWriteAt.Before(promotedAt) {
		t.Error("the guest acknowledged a write after the promotion")
	}
	for _, conflict := range probe.Conflicts(writes.Accepted()) {
		t.Error(conflict)
	}
	must.Equal(t, s.guest.hypervisor.Virsh(t, "domstate", "--reason", s.guest.uuid), "shut off (destroyed)")
	s.checkHistory(t, failover)
	s.checkEvidence(t)
}

// freezePatroni sends SIGSTOP to the Patroni in the guest. PostgreSQL runs the command, because the
// guest has no other way to log in.
func (s *stack) freezePatroni(t *testing.T) {
	t.Helper()
	conn := must.Get(s.primary.Connect(t.Context()))(t)
	defer conn.Close(t.Context())
	must.Get(conn.Exec(t.Context(), "COPY (SELECT WHERE false) TO PROGRAM 'kill -STOP $(cat "+patroniPIDFile+")'"))(t)
}

// acceptedBy returns the writes that the member has acknowledged, in chronological order.
func acceptedBy(writes *probe.SplitBrainProbe, m *patroni.Member) []probe.AcceptedWrite {
	return slices.DeleteFunc(writes.Accepted(), func(w probe.AcceptedWrite) bool { return w.Host != m.Name })
}

// readPromotionTime returns the time at which the replica started its current timeline. PostgreSQL
// writes the history file of a timeline before it accepts the first write.
func (s *stack) readPromotionTime(t *testing.T) time.Time {
	t.Helper()
	files := must.Get(filepath.Glob(filepath.Join(s.replica.Dir(), "data", "pg_wal", "*.history")))(t)
	if len(files) == 0 {
		t.Fatal("the replica has no timeline history")
	}
	return must.Get(os.Stat(slices.Max(files)))(t).ModTime()
}

// waitForFailover returns the latest transition of the cluster when it has ended.
func (s *stack) waitForFailover(t *testing.T) *api.Transition {
	t.Helper()
	var latest *api.Transition
	waitFor(t, "the end of the failover", func(ctx context.Context) error {
		var body struct{ Runs []*api.Transition }
		if err := s.witnesses.Get(ctx, "/v1/clusters/demo/history?consistent=true", &body); err != nil {
			return err
		}
		if len(body.Runs) == 0 {
			return errors.New("the history is empty")
		}
		latest = body.Runs[len(body.Runs)-1]
		return lab.ErrorUnless(latest.State != "running", latest)
	})
	return latest
}

// checkHistory verifies that the Raft log has the power-off before the promotion.
func (s *stack) checkHistory(t *testing.T, failover *api.Transition) {
	t.Helper()
	for _, phase := range failover.Phases {
		t.Logf("%s: %s", phase.Name, phase.Text)
	}
	must.Equal(t, failover.Kind+" "+failover.State, "failover completed")
	must.Equal(t, failover.From+" to "+failover.To, s.primary.Name+" to "+s.replica.Name)
	fenced, promoted := failover.Phase("fenced"), failover.Phase("promoted")
	if fenced == nil || promoted == nil || fenced.Index >= promoted.Index {
		t.Error("the history does not have the power-off before the promotion")
	}
}

// checkEvidence verifies that the guest was the only target of a power action, and that the libvirt
// driver saw the guest with the right UUID go from On to Off.
func (s *stack) checkEvidence(t *testing.T) {
	t.Helper()
	var body struct{ Actions []*api.Action }
	waitFor(t, "the power actions", func(ctx context.Context) error {
		return s.witnesses.Get(ctx, "/v1/fences?consistent=true", &body)
	})
	if len(body.Actions) == 0 {
		t.Fatal("the witnesses have recorded no power action")
	}
	for _, action := range body.Actions {
		t.Logf("%s of %s by %s is %s: %s", action.Kind, action.Host, action.ExecutedBy, action.Outcome, action.Evidence)
		must.Equal(t, action.Kind+" "+action.Host, "fence-off "+s.primary.Host.Name())
	}
	last := body.Actions[len(body.Actions)-1]
	must.Equal(t, last.Outcome, string(fencing.Confirmed))
	must.Equal(t, last.EvidenceKind, api.EvidenceObservedOff)
	var evidence fencing.Evidence
	must.NoError(t, json.Unmarshal(last.Evidence, &evidence))
	must.Equal(t, len(evidence.Devices), 1, "the number of devices in the evidence")
	must.Equal(t, evidence.Devices[0].Device, "vm1", "the device in the evidence")
	must.Contain(t, string(last.Evidence), s.guest.uuid)
}
