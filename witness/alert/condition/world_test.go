package condition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

// world has three witnesses at the sites s1 to s3, of which w3 leads, and Patroni clusters c0… whose members m1 to m3 stand there
// too, on hosts like c0-1. m1 holds each.
type world struct {
	*memlog.Node
	t        testing.TB
	table    Evaluator
	tracker  alert.Tracker
	impaired []health.Impairment
	lost     time.Duration
	said     map[string][]alert.Condition
	told     []string
}

var trio = []string{"w1", "w2", "w3"}

func newWorld(t testing.TB, clusters int) *world {
	w := &world{Node: memlog.New(trio...).Witness("w3"), t: t, said: map[string][]alert.Condition{}}
	w.table.Observe = w.observe
	w.FreezeClocks(time.Now())
	w.SetLeader("w3")
	w.SetAlive(trio...)
	cfg := witness.Config{Sites: []host.Site{{Name: "s1"}, {Name: "s2"}, {Name: "s3"}}, Receivers: []alert.Receiver{{Name: "ops", Driver: alert.DriverWebhook}}}
	cfg.Alerts.ResolveAfter = entry.Duration(5 * time.Second)
	for i := range clusters {
		spec := cluster.ClusterSpec{Name: fmt.Sprint("c", i), Kind: "patroni", FastFailover: cluster.FastFailoverOn}
		for m := 1; m <= 3; m++ {
			name := fmt.Sprint(spec.Name, "-", m)
			cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "fake"})
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Site: fmt.Sprint("s", m), Addresses: []string{fmt.Sprintf("10.%d.%d.%d", m, i/250, 1+i%250)}, Fence: []host.FenceStep{{Level: 1, Device: name}}})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: fmt.Sprint("m", m), Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	w.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg})
	for i := range clusters {
		w.put(i, "config", `{"ttl":30,"loop_wait":10,"retry_timeout":10,"maximum_lag_on_failover":1048576,"postgresql":{"use_pg_rewind":true}}`, 0)
		for m := 1; m <= 3; m++ {
			w.start(i, m)
			w.signal(host.SignalFence, fmt.Sprint("c", i, "-", m), false, trio...)
		}
		w.put(i, "leader", "m1", leaseID(i, 1))
	}
	return w
}

func leaseID(c, m int) int64 { return int64(3*c + m) }

func (w *world) put(c int, key, value string, lease int64) {
	w.t.Helper()
	w.Must(w.t, memlog.PutTxn(fmt.Sprint("/service/c", c, "/", key), value, lease))
}

func (w *world) start(c, m int) {
	w.t.Helper()
	w.Must(w.t, cluster.LeaseGrant{ID: leaseID(c, m), TTL: 30})
	w.report(c, m, 1)
}

// report writes the key of a member as Patroni 4 does.
func (w *world) report(c, m int, position int64) {
	w.t.Helper()
	w.put(c, fmt.Sprint("members/m", m), fmt.Sprintf(`{"conn_url":"postgres://10.0.0.1:5432/postgres","api_url":"http://10.0.0.1:8008/patroni","state":"running",`+
		`"role":"replica","version":"4.0.4","xlog_location":%d,"replication_state":"streaming","timeline":1}`, position), leaseID(c, m))
}

func (w *world) signal(kind, name string, down bool, from ...string) {
	w.t.Helper()
	for _, witness := range from {
		w.Must(w.t, host.Observe{Witness: witness, Items: []host.Observation{{Kind: kind, Host: name, Device: map[string]string{host.SignalFence: name, host.SignalPower: name}[kind], Down: down, Detail: "as it is"}}})
	}
}

func (w *world) View() witness.View {
	v := w.Node.View()
	v.Impaired, v.NoQuorumFor = w.impaired, w.lost
	return v
}

func (w *world) observe() Observed {
	v, o := w.View(), Observed{Reports: w.said}
	for _, name := range trio {
		m := membership.WitnessInfo{Name: name, Site: "s" + name[1:], Voter: true, Alive: slices.Contains(v.Alive, name)}
		if len(w.impaired) > 0 && w.impaired[0].Witness == name {
			m.Impaired = &w.impaired[0]
		}
		o.Witnesses = append(o.Witnesses, m)
	}
	return o
}

// look is one of the watcher of a leader.
func (w *world) look(v witness.View) []alert.Revision {
	view := alert.View{State: &v.State.Alerts, Config: v.State.Config.AlertConfig(), Now: v.Now, Wall: time.Now()}
	w.tracker.Observe(view, w.table.Conditions(v))
	return w.tracker.DueRevisions(view)
}

func (w *world) wait(d time.Duration) {
	w.t.Helper()
	for ; d > 0; d -= time.Second / 2 {
		w.Advance(time.Second / 2)
		for _, r := range w.look(w.View()) {
			if w.Must(w.t, r); r.NotificationType == alert.NotificationResolved {
				w.told = append(w.told, r.NotificationType)
			} else if r.NotificationType != "" {
				w.told = append(w.told, r.NotificationType+" "+r.Conditions[0].Kind)
			}
		}
	}
}

// pass waits, and returns what people were told since it was last asked.
func (w *world) pass(d time.Duration) string {
	w.t.Helper()
	w.wait(d)
	told := strings.Join(w.told, ", ")
	w.told = nil
	return told
}
