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

// fixture has three witnesses at the sites s1 to s3, of which w3 is the Raft leader. It also has
// Patroni clusters c0, c1 and so on. Their members m1 to m3 run at the same sites, on hosts with
// names such as c0-1, and m1 is the primary.
type fixture struct {
	*memlog.Node
	t             testing.TB
	evaluator     Evaluator
	tracker       alert.Tracker
	impaired      []health.Impairment
	witnessSites  map[string]string
	noQuorumFor   time.Duration
	reports       map[string][]alert.Condition
	notifications []string
}

var witnessNames = []string{"w1", "w2", "w3"}

func newFixture(t testing.TB, clusters int) *fixture {
	w := &fixture{Node: memlog.New(witnessNames...).Witness("w3"), t: t, reports: map[string][]alert.Condition{}}
	w.evaluator.Observe = w.buildObserved
	w.FreezeClocks(time.Now())
	w.SetLeader("w3")
	w.SetAlive(witnessNames...)
	cfg := witness.Config{
		Sites:     []host.Site{{Name: "s1"}, {Name: "s2"}, {Name: "s3"}},
		Receivers: []alert.Receiver{{Name: "ops", Driver: alert.DriverWebhook}},
	}
	cfg.Alerts.ResolveAfter = entry.Duration(5 * time.Second)
	for i := range clusters {
		spec := cluster.ClusterSpec{Name: fmt.Sprint("c", i), Kind: "patroni", FastFailover: cluster.FastFailoverOn}
		for m := 1; m <= 3; m++ {
			name := fmt.Sprint(spec.Name, "-", m)
			cfg.Devices = append(cfg.Devices, host.Device{Name: name, Driver: "fake"})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Site:      fmt.Sprint("s", m),
				Addresses: []string{fmt.Sprintf("10.%d.%d.%d", m, i/250, 1+i%250)},
				Fence:     []host.FenceStep{{Level: 1, Device: name}},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: fmt.Sprint("m", m), Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	w.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, witness.Configure{Config: cfg})
	for i := range clusters {
		w.putKey(i, "config", `{"ttl":30,"loop_wait":10,"retry_timeout":10,"maximum_lag_on_failover":1048576,`+
			`"postgresql":{"use_pg_rewind":true}}`, 0)
		for m := 1; m <= 3; m++ {
			w.startMember(i, m)
			w.reportSignal(host.SignalFence, fmt.Sprint("c", i, "-", m), false, witnessNames...)
		}
		w.putKey(i, "leader", "m1", leaseID(i, 1))
	}
	return w
}

// leaseID returns the ID of the lease of member m in cluster c.
func leaseID(c, m int) int64 { return int64(3*c + m) }

// putKey writes an etcd key under the prefix of cluster c.
func (w *fixture) putKey(c int, key, value string, lease int64) {
	w.t.Helper()
	w.Must(w.t, memlog.PutTxn(fmt.Sprint("/service/c", c, "/", key), value, lease))
}

// startMember grants a lease to member m of cluster c, and writes its member key.
func (w *fixture) startMember(c, m int) {
	w.t.Helper()
	w.Must(w.t, cluster.LeaseGrant{ID: leaseID(c, m), TTL: 30})
	w.reportPosition(c, m, 1)
}

// reportPosition writes the key of member m of cluster c, as Patroni 4 does.
func (w *fixture) reportPosition(c, m int, position int64) {
	w.t.Helper()
	w.putKey(c, fmt.Sprint("members/m", m),
		fmt.Sprintf(`{"conn_url":"postgres://10.0.0.1:5432/postgres","api_url":"http://10.0.0.1:8008/patroni",`+
			`"state":"running",`+
			`"role":"replica","version":"4.0.4","xlog_location":%d,"replication_state":"streaming","timeline":1}`,
			position),
		leaseID(c, m))
}

// reportSignal lets each of the witnesses in from report a signal for the named host.
func (w *fixture) reportSignal(kind, name string, down bool, from ...string) {
	w.t.Helper()
	for _, witness := range from {
		w.Must(w.t, host.Observe{
			Witness: witness,
			Items: []host.Observation{
				{
					Kind:   kind,
					Host:   name,
					Device: map[string]string{host.SignalFence: name, host.SignalPower: name}[kind],
					Down:   down,
					Detail: "as it is",
				},
			},
		})
	}
}

func (w *fixture) View() witness.View {
	v := w.Node.View()
	v.Impaired = w.impaired
	v.Sites = w.witnessSites
	v.NoQuorumFor = w.noQuorumFor
	return v
}

func (w *fixture) buildObserved() Observed {
	v, o := w.View(), Observed{Reports: w.reports}
	for _, name := range witnessNames {
		m := membership.WitnessInfo{
			Name:  name,
			Site:  "s" + name[1:],
			Voter: true,
			Alive: slices.Contains(v.Alive, name),
		}
		if len(w.impaired) > 0 && w.impaired[0].Witness == name {
			m.Impaired = &w.impaired[0]
		}
		o.Witnesses = append(o.Witnesses, m)
	}
	return o
}

// pollAlerts evaluates the conditions once, as the watcher on a Raft leader does, and returns the
// due revisions.
func (w *fixture) pollAlerts(v witness.View) []alert.Revision {
	view := alert.View{State: &v.State.Alerts, Config: v.State.Config.AlertConfig(), Now: v.Now, Wall: time.Now()}
	w.tracker.Observe(view, w.evaluator.Conditions(v))
	return w.tracker.DueRevisions(view)
}

// runFor advances the time by d in steps of half a second, applies the due revisions, and records
// their notifications.
func (w *fixture) runFor(d time.Duration) {
	w.t.Helper()
	for ; d > 0; d -= time.Second / 2 {
		w.Advance(time.Second / 2)
		for _, r := range w.pollAlerts(w.View()) {
			w.Must(w.t, r)
			if r.NotificationType == alert.NotificationResolved {
				w.notifications = append(w.notifications, r.NotificationType)
			} else if r.NotificationType != "" {
				w.notifications = append(w.notifications, r.NotificationType+" "+r.Conditions[0].Kind)
			}
		}
	}
}

// notificationsAfter advances the time by d, and returns the notifications since its last call.
func (w *fixture) notificationsAfter(d time.Duration) string {
	w.t.Helper()
	w.runFor(d)
	told := strings.Join(w.notifications, ", ")
	w.notifications = nil
	return told
}
