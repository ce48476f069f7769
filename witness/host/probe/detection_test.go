package probe

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

// The tests in this file run the reporters of three witnesses in virtual time, on a model of a WAN.

const (
	primaryIP = "10.0.0.1"
	standbyIP = "10.0.0.2"

	// detectionBudget is what the failover targets leave for detection on a clean link.
	detectionBudget = 2100 * time.Millisecond
)

var witnessNames = []string{"w1", "w2", "w3"}

// wan models the network between the witnesses and the hosts.
type wan struct {
	log       *memlog.Node
	reporters []*Reporter

	mu        sync.Mutex
	rng       *rand.Rand
	roundTrip time.Duration
	jitter    time.Duration
	loss      float64
	gapEnd    time.Time            // gapEnd is the time until which every packet is lost.
	deadSince map[string]time.Time // deadSince is keyed by IP address.
	filtered  map[string]bool      // filtered is the set of IP addresses whose firewall drops new connections.
	witnessOf map[string]string    // witnessOf maps each IP address to the witness to which it is connected.
}

func (w *wan) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *wan) killHosts(ips ...string) {
	for _, ip := range ips {
		w.withLock(func() { w.deadSince[ip] = time.Now() })
	}
}

// deliversPacket reports whether one packet to or from a host arrives.
func (w *wan) deliversPacket(ip string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	isUp := w.deadSince[ip].IsZero() && !w.filtered[ip]
	return isUp && time.Now().After(w.gapEnd) && w.rng.Float64() >= w.loss
}

func (w *wan) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(addr)
	for range 2 { // The two packets are SYN and SYN-ACK.
		var delay time.Duration
		w.withLock(func() { delay = w.roundTrip/2 + time.Duration((w.rng.Float64()*2-1)*float64(w.jitter)) })
		time.Sleep(delay)
		if !w.deliversPacket(ip) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}
	conn, _ := net.Pipe()
	return conn, nil
}

// witnessPort is one witness's end of the WAN. Its kernel keeps the connections of a dead host
// open, so only their silence reveals the failure.
type witnessPort struct {
	*wan
	witness string
}

func (p witnessPort) SessionChanges() map[string]bool {
	edges := map[string]bool{}
	for _, ip := range []string{primaryIP, standbyIP} {
		p.withLock(func() { edges[ip] = p.witnessOf[ip] == p.witness })
	}
	return edges
}

func (p witnessPort) EnableKeepAlive(netip.Addr) {}

func (p witnessPort) LastReceived(from netip.Addr, _ time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.witnessOf[from.String()] != p.witness {
		return time.Time{}
	}
	if dead := p.deadSince[from.String()]; !dead.IsZero() {
		return dead.Truncate(keepAlivePeriod)
	}
	return time.Now().Truncate(keepAlivePeriod)
}

// overWAN runs a test for each kind of cluster. w2 leads, h1 is the primary and is connected to w1,
// and the links are clean and known.
func overWAN(t *testing.T, test func(*testing.T, *wan)) {
	for kind, setUp := range clusterSetups {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &wan{
					log:       memlog.New(witnessNames...).Witness("w2"),
					rng:       rand.New(rand.NewPCG(1, 2)),
					roundTrip: 30 * time.Millisecond,
					deadSince: map[string]time.Time{},
					filtered:  map[string]bool{},
					witnessOf: map[string]string{primaryIP: "w1", standbyIP: "w3"},
				}
				w.log.SetLeader("w2")
				setUp(t, w.log)
				for _, name := range witnessNames {
					r := &Reporter{
						Node:        w.log.Witness(name),
						Sessions:    witnessPort{w, name},
						Connections: witnessPort{w, name},
						Dial:        w.dial,
						Log:         slog.New(slog.DiscardHandler),
					}
					w.reporters = append(w.reporters, r)
					must.Run(t, r.Run)
				}
				time.Sleep(time.Minute + 100*time.Millisecond)
				test(t, w)
			})
		})
	}
}

var clusterSetups = map[string]func(*testing.T, *memlog.Node){
	"patroni": func(t *testing.T, l *memlog.Node) {
		l.SetUpPatroni(t, cluster.FastFailoverOn)
		for name, ip := range map[string]string{"pg1": primaryIP, "pg2": standbyIP} {
			l.Must(t,
				memlog.PutDemoKey("members/"+name, `{"state":"running","api_url":"http://`+ip+`:8008/patroni"}`, 0))
		}
	},
	"lease": func(t *testing.T, l *memlog.Node) {
		l.Must(t, witness.Configure{Config: witness.Config{
			Devices: []host.Device{{Name: "bmc", Driver: "fake"}},
			Hosts: []host.Host{
				{Name: "h1", Addresses: []string{primaryIP}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}},
				{Name: "h2", Addresses: []string{standbyIP}, Fence: []host.FenceStep{{Level: 1, Device: "bmc"}}},
			},
			Clusters: []cluster.ClusterSpec{{
				Name:    "demo",
				Kind:    lease.Name,
				Members: []cluster.MemberSpec{{Name: "a", Host: "h1"}, {Name: "b", Host: "h2"}},
			}},
		}})
		for i, member := range []string{"a", "b"} {
			l.Must(t, lease.MemberUpdate{
				Lease:   "demo",
				Member:  member,
				Session: int64(i + 1),
				Acquire: true,
				Report:  lease.MemberReport{Ready: true},
			})
		}
	},
}

// signalsAgree reports whether both the reach and the session signals show that the primary is
// down.
func (w *wan) signalsAgree() bool {
	v := w.log.View()
	hosts := host.View{State: &v.State.Inventory, Presence: v.Presence}
	_, all, _ := host.CheckUnreachable(hosts, "h1", 0)
	lost, _ := host.CheckSessionsLost(hosts, "h1")
	return all && lost
}

// awaitAgreement waits up to limit until signalsAgree is true, and returns the time that it waited.
func (w *wan) awaitAgreement(limit time.Duration) time.Duration {
	began := time.Now()
	for !w.signalsAgree() && time.Since(began) < limit {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

// loseWitness cuts w1 off. The leader notices that after a heartbeat timeout, but still counts w1
// as alive.
func (w *wan) loseWitness() {
	w.reporters[0].Node.(*memlog.Node).SetIsolated(true)
	time.AfterFunc(time.Second, func() { w.log.SetUnresponsive("w1") })
}

// downReports returns all down observations in the Raft log.
func (w *wan) downReports() (out []host.Observation) {
	for _, cmd := range memlog.Commands[host.Observe](w.log) {
		out = append(out, slices.DeleteFunc(slices.Clone(cmd.Items), func(o host.Observation) bool {
			return !o.Down
		})...)
	}
	return out
}

func TestSilentHostIsDetectedAsForecast(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		expected := w.reporters[1].DetectionTime("h1") - reportTime
		w.killHosts(primaryIP)
		took := w.awaitAgreement(time.Minute)
		if took > detectionBudget || (took-expected).Abs() > 300*time.Millisecond {
			t.Errorf("detected after %s; the budget is %s and the forecast was %s", took, detectionBudget, expected)
		}
	})
}

func TestHostIsDetectedThoughItsWitnessIsLost(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		w.killHosts(primaryIP)
		w.loseWitness()
		if took := w.awaitAgreement(time.Minute); took > detectionBudget {
			t.Errorf("detected after %s", took)
		}
	})
}

func TestFirewallIsOnlyOneSignal(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		w.withLock(func() { w.filtered[primaryIP] = true })
		w.awaitAgreement(time.Minute)
		if w.signalsAgree() {
			t.Fatal("a host whose connections are alive counts as gone")
		}
		if len(w.downReports()) == 0 {
			t.Fatal("the probes did not notice the firewall")
		}
		w.loseWitness()
		w.awaitAgreement(4 * time.Second)
		if w.signalsAgree() {
			t.Error("the host got no time to move to another witness")
		}
	})
}

// In TestStandbyIsNotReportedLaterThanPrimary, the standby answers one more probe than the primary,
// and its link has a longer timeout.
func TestStandbyIsNotReportedLaterThanPrimary(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		w.withLock(func() { w.filtered[standbyIP] = true })
		time.Sleep(1200 * time.Millisecond)
		w.withLock(func() { w.filtered[standbyIP] = false })
		time.Sleep(time.Minute)
		w.killHosts(primaryIP)
		time.Sleep(time.Second)
		w.killHosts(standbyIP)
		w.awaitAgreement(time.Minute)
		if v := w.log.View(); !w.signalsAgree() || len(v.State.UnreachableFrom(v.Now, "h2", 0)) < 2 {
			t.Errorf("reports: %+v", w.downReports())
		}
	})
}

// TestBadWANForAnHour checks that packet loss and gaps cause no false report. The first gap comes
// while the link still counts as clean.
func TestBadWANForAnHour(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		w.withLock(func() {
			w.roundTrip = 150 * time.Millisecond
			w.jitter = 30 * time.Millisecond
			w.loss = 0.02
		})
		for end := time.Now().Add(time.Hour); time.Now().Before(end); {
			var pause time.Duration
			w.withLock(func() {
				w.gapEnd = time.Now().Add(time.Second)
				pause = time.Second + time.Duration(w.rng.ExpFloat64()*float64(20*time.Second))
			})
			time.Sleep(pause)
		}
		if reports := w.downReports(); len(reports) > 0 {
			t.Fatalf("living hosts were reported as down: %+v", reports)
		}
		w.killHosts(primaryIP)
		if took := w.awaitAgreement(time.Minute); took <= detectionBudget || took > 8*time.Second {
			t.Errorf("a real failure was detected after %s", took)
		}
	})
}

// TestFencedRebootDoesNotExtendTheLinkTimeout checks that the silence of a fenced host does not
// lengthen the timeout of its link.
func TestFencedRebootDoesNotExtendTheLinkTimeout(t *testing.T) {
	overWAN(t, func(t *testing.T, w *wan) {
		reboot := func(whileOff func()) time.Duration {
			w.killHosts(standbyIP)
			whileOff()
			time.Sleep(4 * time.Second)
			w.withLock(func() { delete(w.deadSince, standbyIP) })
			time.Sleep(time.Minute)
			return w.reporters[1].DetectionTime("h2")
		}
		afterFencing := reboot(func() {
			request := cluster.Request{Kind: cluster.RequestFenceOff, Host: "h2", By: "anna", Reason: "a test"}
			w.log.Must(t, cluster.RequestCmd{Request: request})
			w.log.Must(t, cluster.DecisionCmd{Decision: *witness.Decide(w.log.View())})
			action := w.log.State().PendingActions()[0].ID
			w.log.Must(t, cluster.ActionResult{
				Action:       action,
				Executor:     "w2",
				Outcome:      cluster.OutcomeConfirmed,
				EvidenceKind: host.EvidenceObservedOff,
			})
		})
		if unexplained := reboot(func() {}); afterFencing > detectionBudget || unexplained < 2*detectionBudget {
			t.Errorf("detection takes %s after a fenced reboot, and %s after an unexplained silence",
				afterFencing, unexplained)
		}
	})
}
