package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

const primaryStatus = `{"state":"running","role":"primary","xlog":{"location":7},"replication":[%s]}`

// outageFixture is three witnesses that watch the cluster demo in virtual time. pg1 is its primary.
type outageFixture struct {
	t    *testing.T
	node *memlog.Node

	mu sync.Mutex
	// drops reports whether packets from the witness to addr are lost silently.
	drops       func(witness, addr string) bool
	rejectsTLS  bool // rejectsTLS makes Patroni reject each connection with a TLS alert.
	replication string
	isolated    string // isolated is the witness that has no contact with a quorum.
}

// fixtureWitness is a witness that knows when it is isolated.
type fixtureWitness struct {
	*memlog.Node
	fixture *outageFixture
}

func (w fixtureWitness) View() witness.View {
	v := w.Node.View()
	w.fixture.withLock(func() {
		if w.fixture.isolated == w.Name() {
			v.NoQuorumFor = time.Second
		}
	})
	return v
}

// withOutageFixture runs a test after the three witnesses have watched a healthy primary for a
// minute.
func withOutageFixture(t *testing.T, test func(*outageFixture)) {
	synctest.Test(t, func(t *testing.T) {
		r := &outageFixture{t: t, node: memlog.New("w1", "w2", "w3"), drops: dropsNothing}
		r.node.SetUpPatroni(t, cluster.FastFailoverOff)
		for i := 1; i <= 3; i++ {
			key := fmt.Sprintf(`{"role":"replica","state":"running","api_url":"http://10.0.0.%d:8008/patroni",`+
				`"conn_url":"postgres://10.0.0.%[1]d:5432/postgres"}`, i)
			r.node.Must(t, memlog.PutDemoKey(fmt.Sprint("members/pg", i), key, int64(i)))
		}
		for _, name := range []string{"w1", "w2", "w3"} {
			node := fixtureWitness{Node: r.node.Witness(name), fixture: r}
			must.Run(t, (&WriteProber{Node: node, Dial: r.dialerFor(name), Log: slog.New(slog.DiscardHandler)}).Run)
		}
		time.Sleep(time.Minute)
		test(r)
	})
}

func dropsNothing(_, _ string) bool    { return false }
func dropsPrimary(_, addr string) bool { return strings.HasPrefix(addr, "10.0.0.1:") }

// withLock calls edit while holding the lock, and returns the current cluster time.
func (r *outageFixture) withLock(edit func()) entry.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	edit()
	return r.node.View().Now
}

// dropPackets replaces the packet filter, and returns the current cluster time.
func (r *outageFixture) dropPackets(drops func(witness, addr string) bool) entry.Time {
	return r.withLock(func() { r.drops = drops })
}

// dialerFor returns the dial function of a witness. It connects to a fake Patroni or PostgreSQL
// unless the packets are dropped.
func (r *outageFixture) dialerFor(name string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		r.mu.Lock()
		dropped, text := r.drops(name, addr), fmt.Sprintf(primaryStatus, r.replication)
		rejected := r.rejectsTLS && strings.HasSuffix(addr, ":8008")
		r.mu.Unlock()
		if rejected {
			return nil, &net.OpError{Op: "remote error", Err: errors.New("tls: certificate required")}
		}
		if dropped {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			<-ctx.Done()
			return nil, ctx.Err()
		}
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			if strings.HasSuffix(addr, ":5432") {
				_, _ = server.Read(make([]byte, 8))
				_, _ = server.Write([]byte("N"))
			} else if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				_, _ = fmt.Fprintf(server, "HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(text), text)
			}
		}()
		return client, nil
	}
}

// failOver confirms the power-off of h1, whose lease has ended, and promotes pg2.
func (r *outageFixture) failOver() entry.Time {
	r.node.Must(r.t, cluster.DecisionCmd{Decision: *witness.Decide(r.node.View())})
	off := r.node.State().PendingActions()[0]
	r.node.Must(r.t, cluster.ActionResult{
		Action:       off.ID,
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: host.EvidenceObservedOff,
	})
	time.Sleep(2100 * time.Millisecond)
	r.node.Must(r.t, memlog.PutDemoKey("leader", "pg2", 2))
	return r.node.View().Now
}

// wantOutage compares the outage of the last transition with the true outage. The history must
// never show a shorter one.
func (r *outageFixture) wantOutage(from, to entry.Time, tolerance time.Duration) {
	r.t.Helper()
	time.Sleep(10 * time.Second)
	runs := r.node.DemoCluster().Transitions
	if len(runs) == 0 {
		r.t.Fatal("the history has no outage")
	}
	run := runs[len(runs)-1]
	if got, _, known := run.Outage(); !known || got < to.Sub(from) || got > to.Sub(from)+tolerance {
		r.t.Errorf("the history reports %s (known: %t), want %s: %+v", got, known, to.Sub(from), run.Phases)
	}
}

// outageResolution is the precision of three witnesses that take turns, plus one fast poll. The
// third is rounded up, because the worst case is reached when a probe coincides with each change.
const outageResolution = (500*time.Millisecond+2)/3 + fastPollInterval

func TestOutageOfASilentHost(t *testing.T) {
	for delay := 10 * time.Millisecond; delay < 2*time.Second; delay += 230 * time.Millisecond {
		withOutageFixture(t, func(r *outageFixture) {
			time.Sleep(delay)
			from := r.dropPackets(dropsPrimary)
			time.Sleep(6*time.Second + delay)
			r.node.ExpireLease(t, 1)
			r.wantOutage(from, r.failOver(), outageResolution)
		})
	}
}

// In this test, the WAN returns after 100 s, and the old primary answers until it is powered off.
func TestOutageContinuesWhenAPrimaryWithoutLeaseAnswersAgain(t *testing.T) {
	for name, healed := range map[string]func(witness, addr string) bool{
		"Patroni answers":         dropsNothing,
		"only PostgreSQL answers": func(_, addr string) bool { return addr == "10.0.0.1:8008" },
	} {
		for _, localWitness := range []string{"", "w3"} {
			t.Run(name+" "+localWitness, func(t *testing.T) {
				withOutageFixture(t, func(r *outageFixture) {
					from := r.dropPackets(func(witness, addr string) bool {
						return witness != localWitness && dropsPrimary(witness, addr)
					})
					time.Sleep(20 * time.Second)
					r.node.ExpireLease(t, 1)
					time.Sleep(80 * time.Second)
					r.dropPackets(healed)
					time.Sleep(5 * time.Second)
					r.dropPackets(dropsPrimary)
					r.wantOutage(from, r.failOver(), 2*outageResolution)
				})
			})
		}
	}
}

// In TestWitnessBehindTheCutDoesNotShortenTheOutage, the witness at the primary's site sees writes
// until Patroni steps down, and reports that later.
func TestWitnessBehindTheCutDoesNotShortenTheOutage(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		local := r.node.Witness("w3")
		local.SetIsolated(true)
		r.withLock(func() { r.isolated = "w3" })
		from := r.dropPackets(func(witness, addr string) bool { return witness != "w3" && dropsPrimary(witness, addr) })
		time.Sleep(11 * time.Second)
		r.dropPackets(dropsPrimary)
		time.Sleep(9 * time.Second)
		r.node.ExpireLease(t, 1)
		to := r.failOver()
		local.SetIsolated(false)
		r.wantOutage(from, to, 2*outageResolution)
	})
}

func TestOldPrimaryThatKeepsRunning(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		r.node.ExpireLease(t, 1)
		released := r.node.View().Now
		r.wantOutage(released, r.failOver(), outageResolution)
	})
}

func TestCommitsWaitForALostSynchronousStandby(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		r.withLock(func() { r.replication = `{"application_name":"pg2","sync_state":"sync"}` })
		time.Sleep(time.Second)
		from := r.node.View().Now
		time.Sleep(2 * time.Second)
		for _, name := range []string{"w1", "w2"} {
			down := host.Observation{Host: "h2", Kind: host.SignalReach, Down: true, ObservedAt: from}
			r.node.Must(t, host.Observe{Witness: name, Items: []host.Observation{down}})
		}
		time.Sleep(12 * time.Second)
		to := r.withLock(func() { r.replication = `{"application_name":"pg2","sync_state":"async"}` })
		r.wantOutage(from, to, outageResolution)
	})
}

func TestSynchronousStandbyBehindAFirewallIsNotLost(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		r.withLock(func() { r.replication = `{"application_name":"pg2","sync_state":"sync"}` })
		r.node.Must(t, host.Observe{Witness: "w2", Items: []host.Observation{{Host: "h2", Kind: host.SignalSession}}})
		for _, name := range []string{"w1", "w2", "w3"} {
			down := host.Observation{Host: "h2", Kind: host.SignalReach, Down: true}
			r.node.Must(t, host.Observe{Witness: name, Items: []host.Observation{down}})
		}
		time.Sleep(5 * time.Second)
		if c := r.node.DemoCluster(); !c.AcceptsWrites() {
			t.Errorf("the standby is connected, but the witnesses report no writes: %+v", c.WritesStopped)
		}

		// If the standby fails later, the outage does not start when the firewall was set up.
		report := func(name, kind string) {
			down := host.Observation{Host: "h2", Kind: kind, Down: true}
			r.node.Must(t, host.Observe{Witness: name, Items: []host.Observation{down}})
		}
		for range 12 {
			report("w1", host.SignalReach)
			report("w2", host.SignalReach)
			time.Sleep(5 * time.Second)
		}
		from := r.node.View().Now
		report("w2", host.SignalSession)
		time.Sleep(5 * time.Second)
		to := r.withLock(func() { r.replication = `{"application_name":"pg2","sync_state":"async"}` })
		r.wantOutage(from, to, time.Second)
	})
}

func TestStrictlySynchronousSuccessorWaitsForAStandby(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		from := r.dropPackets(dropsPrimary)
		r.node.Must(t, memlog.PutDemoKey("config", `{"synchronous_mode":true,"synchronous_mode_strict":true}`, 0))
		r.node.Must(t, memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2"}`, 0))
		time.Sleep(20 * time.Second)
		r.node.ExpireLease(t, 1)
		r.failOver()
		time.Sleep(time.Minute)
		to := r.withLock(func() { r.replication = `{"application_name":"pg3","sync_state":"sync"}` })
		r.wantOutage(from, to, outageResolution)
	})
}

// A REST API that the witnesses could not use for an hour does not show when the writes began.
func TestLateAccessToPatroniDoesNotEndTheOutage(t *testing.T) {
	dropsRESTAPI := func(witness, addr string) bool { return dropsPrimary(witness, addr) || addr == "10.0.0.2:8008" }
	for name, block := range map[string]func(*outageFixture){
		"firewall":           func(r *outageFixture) { r.drops = dropsRESTAPI },
		"client certificate": func(r *outageFixture) { r.rejectsTLS = true },
	} {
		withOutageFixture(t, func(r *outageFixture) {
			r.dropPackets(dropsPrimary)
			r.withLock(func() { block(r) })
			time.Sleep(20 * time.Second)
			r.node.ExpireLease(t, 1)
			r.failOver()
			time.Sleep(time.Hour)
			r.withLock(func() { r.drops, r.rejectsTLS = dropsPrimary, false })
			time.Sleep(2 * rejectionPause)
			if outage, _, known := r.node.DemoCluster().Transitions[0].Outage(); known {
				r.t.Errorf("%s: the history reports an outage of %s, which no witness has observed", name, outage)
			}
		})
	}
}

func TestEarlierRejectionDoesNotProlongAnOutage(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		r.withLock(func() { r.rejectsTLS = true })
		time.Sleep(5 * time.Second)
		r.withLock(func() { r.rejectsTLS = false })
		from := r.dropPackets(dropsPrimary)
		time.Sleep(10 * time.Second)
		r.wantOutage(from, r.dropPackets(dropsNothing), 3*time.Second)
	})
}

// TestOutdatedStopReportIsWithdrawn checks the reports that a witness made before it restarted. They
// would otherwise keep the health status at "suspect" until the primary changes.
func TestOutdatedStopReportIsWithdrawn(t *testing.T) {
	withOutageFixture(t, func(r *outageFixture) {
		now, c := r.node.View().Now, r.node.DemoCluster()
		r.node.Must(t, cluster.WriteObservation{
			Witness: "w1", Cluster: c.Name, Epoch: c.Epoch, Member: c.Primary, After: now, Before: now,
		})
		time.Sleep(5 * time.Second)
		if c := r.node.DemoCluster(); len(c.WritesStopped) > 0 {
			t.Errorf("the primary accepts writes, but these reports remain: %+v", c.WritesStopped)
		}
	})
}
