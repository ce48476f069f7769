package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

// trio is the real state machine behind the real API at two addresses, with a
// leader that decides, a BMC and a Patroni that do what the test wants.
type trio struct {
	t    *testing.T
	mem  *memapi.Backend
	urls map[string]string // placeholder → URL

	mu      sync.Mutex
	silent  bool     // the BMC does not answer
	asleep  bool     // no leader works
	keys    int      // made for zones
	patroni bool     // Patroni obeys the failover key
	ids     []string // of tokens and codes that were printed
}

// receivers: w3 reaches no mail server, and none takes a login.
type receivers struct{}

func (receivers) SendTest(_ context.Context, name string) (map[string]string, error) {
	return map[string]string{"w1": "", "w2": "", "w3": map[string]string{"mail": "mx:587 did not answer: no route to host"}[name]}, nil
}

func (receivers) Probe(_ context.Context, r *alert.Receiver) (faults, doubts []string) {
	if r.Settings["user"] != "" {
		return []string{"mx:587 rejected the login with PLAIN: 535 wrong password"}, nil
	}
	return nil, []string{"mx:587 did not answer: no route to host"}
}

func newTrio(t *testing.T, more ...func(*trio, *httpapi.Options)) *trio {
	t.Helper()
	tr := &trio{t: t, patroni: true, mem: memapi.NewThreeWitnesses(7400)}
	tr.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[0].API = "http://10.1.0.1:8080" })
	opts := httpapi.Options{
		Backend: tr.mem, ConfigChecks: drivers.ManifestChecks(drivers.ValidateOffline), Membership: members{}, Checker: checker{}, Baselines: baselines, Receivers: receivers{},
		TestHostFencing: func(_ context.Context, host string) (api.FenceTest, error) {
			if host == "db9" {
				return api.FenceTest{}, &entry.Error{Code: entry.CodeNotFound, Msg: `there is no host "db9"`}
			}
			d := api.DeviceTest{Device: "bmc1", Level: 1, Ready: true, State: "on", Identity: "https://10.0.9.1/redfish/v1/Systems/1 serial=CZ1 HPE ProLiant DL360", Errors: []string{}, Warnings: []string{"its certificate expires in 9 days"}, Duration: 0.12}
			if tr.mem.State().NoWitnessCanFence(host) {
				d.Ready, d.State, d.Identity, d.Errors = false, "unknown", "", []string{"401: rejects user quorate"}
			}
			return api.FenceTest{Host: host, State: d.State, Devices: []api.DeviceTest{d}}, nil
		},
		TestFenceDevices: func(_ context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest {
			out := map[string]api.DeviceTest{}
			for _, name := range names {
				switch cfg.Device(name).Settings["serial"] {
				case "CZ9":
					out[name] = api.DeviceTest{Definitive: true, Errors: []string{`the device points to the wrong machine. /redfish/v1/Systems/1 (HPE ProLiant DL360) has serial "CZ1", but "CZ9" is configured. No command was sent`}}
				case "CZ0":
					out[name] = api.DeviceTest{Errors: []string{"the device did not respond within 4.9s of the first contact attempt"}}
				}
			}
			return out
		},
		DNSPropagation: func() []api.DNSPropagation {
			return []api.DNSPropagation{{Name: "www.db.example.org.", Index: 19, Time: time.UnixMilli(1_795_000_000_000).UTC(), TTL: 5, Resolvers: []api.ResolverFetch{{Resolver: "10.0.0.53", After: 3.2}, {Resolver: "192.0.2.53", After: 41}}}}
		},
		NewZoneKey: func(zoneName string, zsk bool) (zone.AddZoneKey, error) {
			tr.keys++
			id := fmt.Sprint(tr.keys)
			key := zone.ZoneKey{Zone: zone.CanonicalName(zoneName), ID: id, ZSK: zsk, Private: entry.SealedPrefix + "1:x", DS: zoneName + ". 3600 IN DS " + id + " 13 2 AB"}
			return zone.AddZoneKey{Key: key}, nil
		},
		TraceDNS: tr.trace,
		ZoneFile: func(zone string) (string, error) { return "$ORIGIN " + zone + ".\n", nil },
	}
	for _, f := range more {
		f(tr, &opts)
	}
	api := httpapi.New(opts)
	up := httptest.NewServer(api)
	opts.Backend = cutOff{tr.mem}
	alone := httptest.NewServer(httpapi.New(opts))
	t.Cleanup(func() { up.Close(); alone.Close() })
	tr.urls = map[string]string{"UP": up.URL, "ALONE": alone.URL, "DOWN": "http://" + ports.Addr(t)}
	tr.mem.BootstrapFromFile(t, "testdata/demo.yaml")
	tr.mem.StartDemo(t, 5000000, 40000)
	t.Setenv("QUORATE_SERVER", up.URL)
	return tr
}

// checker finds that w2 does not get through, and that every password is wrong.
type checker struct{ httpapi.Checker }

func (checker) Statuses(v witness.View) (out []alert.CheckStatus) {
	for _, c := range v.State.Config.Checks {
		out = append(out, alert.CheckStatus{Name: c.Name, Driver: c.Driver, Verdict: "path", Results: []alert.CheckResult{
			{Witness: "w1", OK: true, Text: "10.0.1.7:5672 takes connections", Age: 1, Duration: 0.00123}, {Witness: "w2", Text: "no answer within 2s", Age: 3, Duration: 2.001},
		}})
	}
	return out
}

// LagHistory has a standby that is away for a while, and catches up.
func (checker) LagHistory(string) alert.LagHistory {
	out := alert.LagHistory{Step: 32, Series: []alert.LagSeries{{Member: "pg2"}, {Member: "pg3"}}}
	for i := range int64(120) {
		at := 1_795_000_000_000 + i*32_000
		if out.Series[0].Points = append(out.Series[0].Points, [2]int64{at, 0}); i < 40 || i >= 60 {
			out.Series[1].Points = append(out.Series[1].Points, [2]int64{at, max(0, i/60*(100-i)<<20)})
		}
	}
	return out
}

func (checker) RunOnce(_ context.Context, checks []alert.Check) map[string]alert.CheckResult {
	out := map[string]alert.CheckResult{}
	for _, c := range checks {
		refused := c.Settings["password"] != ""
		out[c.Name] = alert.CheckResult{Witness: "w1", Refused: refused, Text: textutil.Either(refused, "password authentication failed", "no answer within 2s")}
	}
	return out
}

// baselines are those of five days with a batch job each night, of which the last hour is slow, and of one late renewal in 80 days.
func baselines(context.Context, string, func(string, string) bool) baseline.Report {
	var s baseline.Series
	var late baseline.RenewalDelays
	m, now := &baseline.Metrics[baseline.MetricCheck], time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	for left := 5*24*60 + 14*60; left > 0; left, now = left-1, now.Add(time.Minute) {
		s.Add(m, now, 0, textutil.Either(left < 60, 1.5, textutil.Either(now.Hour() == 2, 0.3, 0.02)))
	}
	for i := range 80 * 24 {
		late.Add(now.Add(-time.Duration(i)*time.Hour), time.Hour, time.Hour-textutil.Either(i == 100, 2500*time.Millisecond, 0))
	}
	p := s.Summarize(m, now)
	ttl := func(s time.Duration) baseline.LeaseTiming {
		return baseline.LeaseTiming{TTL: s * time.Second, RenewInterval: s * time.Second / 3}
	}
	timeouts := baseline.AnalyzeTTLs(now, []baseline.RenewalDelays{late}, ttl(10), []baseline.LeaseTiming{ttl(3), ttl(5)})
	p.Name, timeouts.Cluster = "demo-write", "demo"
	return baseline.Report{Series: []baseline.SeriesSummary{p}, TTLAnalyses: []baseline.TTLAnalysis{timeouts}, UnreachableWitnesses: []string{"w3"}}
}

// cutOff is the same witness without its quorum.
type cutOff struct{ *memapi.Backend }

func (c cutOff) NodeInfo() httpapi.NodeInfo {
	n := c.Backend.NodeInfo()
	n.Name, n.Role, n.Leader, n.HasQuorum, n.ContactAge = "w3", "candidate", "", false, 42*time.Second
	return n
}

func (c cutOff) View() witness.View {
	v := c.Backend.View()
	v.Alive = []string{"w3"}
	return v
}

func (c cutOff) Barrier(context.Context) error { return entry.ErrNoQuorum }

// members accepts any change but of w9.
type members struct{}

func (members) EvaluateMembershipChange(_ context.Context, c membership.Change) (membership.ChangeEvaluation, error) {
	return witness.New().EvaluateMembershipChange([]membership.Witness{{Name: "w1", Voter: true, Alive: true}, {Name: "w2", Voter: true, Alive: true}, {Name: "w3", Voter: true}}, "w1", c)
}

func (m members) ChangeMembership(ctx context.Context, c membership.Change) (membership.ChangeEvaluation, error) {
	v, err := m.EvaluateMembershipChange(ctx, c)
	if err == nil {
		err = v.Err()
	}
	return v, err
}

func (members) TransferLeadership(_ context.Context, name string) error {
	if name == "w9" {
		return &entry.Error{Code: entry.CodeNotFound, Msg: `there is no witness named "w9"`}
	}
	return nil
}

func (tr *trio) apply(cmd entry.Command) {
	tr.t.Helper()
	tr.mem.Do(tr.t, cmd)
}

// lease returns that of a member, which it renews.
func (tr *trio) lease(member string) int64 {
	if m := tr.mem.State().Cluster("demo").MemberNamed(member); m != nil {
		return m.Lease
	}
	return 0
}

// work does what the leader, the BMC and Patroni do until nothing is left.
func (tr *trio) work() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.asleep {
		return
	}
	tr.mem.RunLeaderUntilIdle(tr.t, func(act *cluster.Action) cluster.ActionResult {
		tr.mem.Advance(1500 * time.Millisecond)
		f := cluster.ActionResult{Action: act.ID, Executor: "w1", Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff, Reason: "the BMC says so, twice"}
		if act.Kind == cluster.ActionFenceOn {
			f.EvidenceKind = ""
		}
		if tr.silent {
			f.Outcome, f.EvidenceKind, f.Reason = cluster.OutcomeUnknown, host.EvidenceUnknown, "the BMC does not answer"
		}
		return f
	})
	kvp := tr.mem.State().KV.Get("/service/demo/failover")
	if kvp == nil {
		return
	}
	var order struct{ Leader, Member string }
	if err := json.Unmarshal(kvp.Value, &order); err != nil {
		tr.t.Error(err)
		return
	}
	tr.mem.Advance(2 * time.Second)
	if tr.patroni {
		leader := []byte("/service/demo/leader")
		tr.apply(cluster.Txn{Req: kv.TxnRequest{
			Compare: []kv.Compare{{Key: leader, Target: kv.CompareValue, Result: kv.Equal, Value: []byte(order.Leader)}},
			Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: leader}}},
		}})
		tr.mem.Promote(tr.t, order.Member, tr.lease(order.Member))
		for name, role := range map[string]string{order.Member: "primary", order.Leader: "replica"} {
			m := tr.mem.State().Cluster("demo").MemberNamed(name)
			tr.apply(memlog.PutDemoKey("members/"+name, fmt.Sprintf(`{"role":%q,"state":"running","xlog_location":%d}`, role, m.Position), m.Lease))
		}
	}
	tr.mem.Delete(tr.t, "failover")
}

// trace answers as the DNS server of a witness would.
func (tr *trio) trace(name, typ string, client netip.Addr) (*api.DNSTrace, error) {
	s := tr.mem.State()
	v, err := new(view.Builder).View(s)
	if err != nil {
		return nil, err
	}
	t, err := v.Trace(name, typ, 0, client)
	if err != nil {
		return nil, err
	}
	out := &api.DNSTrace{Question: t.Question, Rcode: t.Rcode, Answer: t.Answer, Authority: t.Authority, DNSIndex: t.Index}
	for _, st := range t.Steps {
		step := api.DNSTraceStep{Name: st.Name, Source: view.RecordSource(s, &st)}
		step.Reason, step.Index = view.RecordReason(s, st.Cluster, st.Role)
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// run runs a command line and returns what it printed.
func run(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = Run(t.Context(), args, strings.NewReader(""), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}
