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

// fixture runs the real state machine behind the real HTTP API, for a cluster of three witnesses.
// The Raft leader, the BMC and Patroni are simulated, and the test controls them.
type fixture struct {
	t    *testing.T
	mem  *memapi.Backend
	urls map[string]string // urls has the addresses for the placeholders UP, ALONE (no quorum) and DOWN.

	mu               sync.Mutex
	isBMCUnreachable bool
	isLeaderPaused   bool     // isLeaderPaused stops the leader from acting.
	zoneKeyCount     int      // zoneKeyCount is the number of DNSSEC keys that were generated.
	patroniObeys     bool     // patroniObeys makes Patroni act on the failover key.
	secretIDs        []string // secretIDs has the IDs of the tokens and codes that were printed.
}

// fakeReceivers simulates alert receivers. Witness w3 cannot reach the mail server, and every login
// is rejected.
type fakeReceivers struct{}

func (fakeReceivers) SendTest(_ context.Context, name string) (map[string]string, error) {
	return map[string]string{
		"w1": "",
		"w2": "",
		"w3": map[string]string{"mail": "mx:587 did not answer: no route to host"}[name],
	}, nil
}

func (fakeReceivers) Probe(_ context.Context, r *alert.Receiver) (errs, doubts []string) {
	if r.Settings["user"] != "" {
		return []string{"mx:587 rejected the login with PLAIN: 535 wrong password"}, nil
	}
	return nil, []string{"mx:587 did not answer: no route to host"}
}

// newFixture starts a fixture with the cluster from testdata/demo.yaml, and points QUORATE_SERVER
// at it. Each function in customize can change the API's options.
func newFixture(t *testing.T, customize ...func(*fixture, *httpapi.Options)) *fixture {
	t.Helper()
	fx := &fixture{t: t, patroniObeys: true, mem: memapi.NewThreeWitnesses(7400)}
	fx.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[0].API = "http://10.1.0.1:8080" })
	opts := httpapi.Options{
		Backend:      fx.mem,
		ConfigChecks: drivers.ManifestChecks(drivers.ValidateOffline),
		Membership:   fakeMembership{},
		Checker:      fakeChecker{},
		Baselines:    fakeBaselines,
		Receivers:    fakeReceivers{},
		TestHostFencing: func(_ context.Context, host string) (api.FenceTest, error) {
			if host == "db9" {
				return api.FenceTest{}, &entry.Error{Code: entry.CodeNotFound, Msg: `there is no host "db9"`}
			}
			d := api.DeviceTest{
				Device:   "bmc1",
				Level:    1,
				Ready:    true,
				State:    "on",
				Identity: "https://10.0.9.1/redfish/v1/Systems/1 serial=CZ1 HPE ProLiant DL360",
				Errors:   []string{},
				Warnings: []string{"its certificate expires in 9 days"},
				Duration: 0.12,
			}
			if fx.mem.State().NoWitnessCanFence(host) {
				d.Ready = false
				d.State = "unknown"
				d.Identity = ""
				d.Errors = []string{"401: rejects user quorate"}
			}
			return api.FenceTest{Host: host, State: d.State, Devices: []api.DeviceTest{d}}, nil
		},
		TestFenceDevices: func(_ context.Context, cfg *witness.Config, names []string) map[string]api.DeviceTest {
			out := map[string]api.DeviceTest{}
			for _, name := range names {
				switch cfg.Device(name).Settings["serial"] {
				case "CZ9":
					out[name] = api.DeviceTest{
						Definitive: true,
						Errors: []string{
							`the device points to the wrong machine. /redfish/v1/Systems/1 (HPE ProLiant DL360) has ` +
								`serial "CZ1", but "CZ9" is configured. No command was sent`,
						},
					}
				case "CZ0":
					out[name] = api.DeviceTest{
						Errors: []string{"the device did not respond within 4.9s"},
					}
				}
			}
			return out
		},
		DNSPropagation: func() []api.DNSPropagation {
			return []api.DNSPropagation{
				{
					Name:  "www.db.example.org.",
					Index: 19,
					Time:  time.UnixMilli(1_795_000_000_000).UTC(),
					TTL:   5,
					Resolvers: []api.ResolverFetch{
						{Resolver: "10.0.0.53", After: 3.2},
						{Resolver: "192.0.2.53", After: 41},
					},
				},
			}
		},
		NewZoneKey: func(zoneName string, zsk bool) (zone.AddZoneKey, error) {
			fx.zoneKeyCount++
			id := fmt.Sprint(fx.zoneKeyCount)
			key := zone.ZoneKey{
				Zone:    zone.CanonicalName(zoneName),
				ID:      id,
				ZSK:     zsk,
				Private: entry.SealedPrefix + "1:x",
				DS:      zoneName + ". 3600 IN DS " + id + " 13 2 AB",
			}
			return zone.AddZoneKey{Key: key}, nil
		},
		TraceDNS: fx.traceDNS,
		ZoneFile: func(zone string) (string, error) { return "$ORIGIN " + zone + ".\n", nil },
	}
	for _, f := range customize {
		f(fx, &opts)
	}
	api := httpapi.New(opts)
	up := httptest.NewServer(api)
	opts.Backend = noQuorumBackend{fx.mem}
	alone := httptest.NewServer(httpapi.New(opts))
	t.Cleanup(func() { up.Close(); alone.Close() })
	fx.urls = map[string]string{"UP": up.URL, "ALONE": alone.URL, "DOWN": "http://" + ports.Addr(t)}
	fx.mem.BootstrapFromFile(t, "testdata/demo.yaml")
	fx.mem.StartDemo(t, 5000000, 40000)
	t.Setenv("QUORATE_SERVER", up.URL)
	return fx
}

// fakeChecker simulates health checks that time out from w2, and for which every password is wrong.
type fakeChecker struct{ httpapi.Checker }

func (fakeChecker) Statuses(v witness.View) (out []alert.CheckStatus) {
	for _, c := range v.State.Config.Checks {
		out = append(out, alert.CheckStatus{
			Name:    c.Name,
			Driver:  c.Driver,
			Verdict: "path",
			Results: []alert.CheckResult{
				{Witness: "w1", OK: true, Text: "10.0.1.7:5672 takes connections", Age: 1, Duration: 0.00123},
				{Witness: "w2", Text: "no answer within 2s", Age: 3, Duration: 2.001},
			},
		})
	}
	return out
}

// LagHistory returns a history in which one standby is absent for a while and then catches up.
func (fakeChecker) LagHistory(string) alert.LagHistory {
	out := alert.LagHistory{Step: 32, Series: []alert.LagSeries{{Member: "pg2"}, {Member: "pg3"}}}
	for i := range int64(120) {
		at := 1_795_000_000_000 + i*32_000
		out.Series[0].Points = append(out.Series[0].Points, [2]int64{at, 0})
		if i < 40 || i >= 60 {
			out.Series[1].Points = append(out.Series[1].Points, [2]int64{at, max(0, i/60*(100-i)<<20)})
		}
	}
	return out
}

func (fakeChecker) RunOnce(_ context.Context, checks []alert.Check) map[string]alert.CheckResult {
	out := map[string]alert.CheckResult{}
	for _, c := range checks {
		refused := c.Settings["password"] != ""
		text := "no answer within 2s"
		if refused {
			text = "password authentication failed"
		}
		out[c.Name] = alert.CheckResult{Witness: "w1", Refused: refused, Text: text}
	}
	return out
}

// fakeBaselines returns five days of latencies with a batch job each night and a slow last hour,
// and 80 days of lease renewals of which one was late.
func fakeBaselines(context.Context, string, func(string, string) bool) baseline.Report {
	var s baseline.Series
	var late baseline.RenewalDelays
	m, now := &baseline.Metrics[baseline.MetricCheck], time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	for left := 5*24*60 + 14*60; left > 0; left, now = left-1, now.Add(time.Minute) {
		latency := 0.02
		switch {
		case left < 60:
			latency = 1.5
		case now.Hour() == 2:
			latency = 0.3
		}
		s.Add(m, now, 0, latency)
	}
	for i := range 80 * 24 {
		var delay time.Duration
		if i == 100 {
			delay = 2500 * time.Millisecond
		}
		late.Add(now.Add(-time.Duration(i)*time.Hour), time.Hour, time.Hour-delay)
	}
	p := s.Summarize(m, now)
	ttl := func(s time.Duration) baseline.LeaseTiming {
		return baseline.LeaseTiming{TTL: s * time.Second, RenewInterval: s * time.Second / 3}
	}
	timeouts := baseline.AnalyzeTTLs(now, []baseline.RenewalDelays{late}, ttl(10),
		[]baseline.LeaseTiming{ttl(3), ttl(5)})
	p.Name, timeouts.Cluster = "demo-write", "demo"
	return baseline.Report{
		Series:               []baseline.SeriesSummary{p},
		TTLAnalyses:          []baseline.TTLAnalysis{timeouts},
		UnreachableWitnesses: []string{"w3"},
	}
}

// noQuorumBackend serves the same state as a witness that has lost its quorum.
type noQuorumBackend struct{ *memapi.Backend }

func (c noQuorumBackend) NodeInfo() httpapi.NodeInfo {
	n := c.Backend.NodeInfo()
	n.Name = "w3"
	n.Role = "candidate"
	n.Leader = ""
	n.HasQuorum = false
	n.ContactAge = 42 * time.Second
	return n
}

func (c noQuorumBackend) View() witness.View {
	v := c.Backend.View()
	v.Alive = []string{"w3"}
	return v
}

func (c noQuorumBackend) Barrier(context.Context) error { return entry.ErrNoQuorum }

// fakeMembership evaluates membership changes for three voters of which w3 is down, but applies
// none. It transfers the leadership to any witness except w9.
type fakeMembership struct{}

func (fakeMembership) EvaluateMembershipChange(
	_ context.Context, c membership.Change,
) (membership.ChangeEvaluation, error) {
	return witness.New().EvaluateMembershipChange([]membership.Witness{
		{Name: "w1", Voter: true, Alive: true},
		{Name: "w2", Voter: true, Alive: true},
		{Name: "w3", Voter: true},
	}, "w1", c)
}

func (m fakeMembership) ChangeMembership(
	ctx context.Context, c membership.Change,
) (membership.ChangeEvaluation, error) {
	v, err := m.EvaluateMembershipChange(ctx, c)
	if err == nil {
		err = v.Err()
	}
	return v, err
}

func (fakeMembership) TransferLeadership(_ context.Context, name string) error {
	if name == "w9" {
		return &entry.Error{Code: entry.CodeNotFound, Msg: `there is no witness named "w9"`}
	}
	return nil
}

func (fx *fixture) applyCommand(cmd entry.Command) {
	fx.t.Helper()
	fx.mem.Do(fx.t, cmd)
}

// memberLease returns the ID of the lease that a member of the demo cluster renews, or 0 if the
// member is absent.
func (fx *fixture) memberLease(member string) int64 {
	if m := fx.mem.State().Cluster("demo").MemberNamed(member); m != nil {
		return m.Lease
	}
	return 0
}

// runUntilIdle simulates the Raft leader and the BMC until no action is left. If a switchover was
// requested through Patroni's failover key, it then performs that switchover as Patroni would.
func (fx *fixture) runUntilIdle() {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	if fx.isLeaderPaused {
		return
	}
	fx.mem.RunLeaderUntilIdle(fx.t, func(act *cluster.Action) cluster.ActionResult {
		fx.mem.Advance(1500 * time.Millisecond)
		f := cluster.ActionResult{
			Action:       act.ID,
			Executor:     "w1",
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
			Reason:       "the BMC says so, twice",
		}
		if act.Kind == cluster.ActionFenceOn {
			f.EvidenceKind = ""
		}
		if fx.isBMCUnreachable {
			f.Outcome = cluster.OutcomeUnknown
			f.EvidenceKind = host.EvidenceUnknown
			f.Reason = "the BMC does not answer"
		}
		return f
	})
	kvp := fx.mem.State().KV.Get("/service/demo/failover")
	if kvp == nil {
		return
	}
	var failoverKey struct{ Leader, Member string }
	if err := json.Unmarshal(kvp.Value, &failoverKey); err != nil {
		fx.t.Error(err)
		return
	}
	fx.mem.Advance(2 * time.Second)
	if fx.patroniObeys {
		leader := []byte("/service/demo/leader")
		fx.applyCommand(cluster.Txn{Req: kv.TxnRequest{
			Compare: []kv.Compare{
				{Key: leader, Target: kv.CompareValue, Result: kv.Equal, Value: []byte(failoverKey.Leader)},
			},
			Success: []kv.Op{{Delete: &kv.DeleteRequest{Key: leader}}},
		}})
		fx.mem.Promote(fx.t, failoverKey.Member, fx.memberLease(failoverKey.Member))
		for name, role := range map[string]string{failoverKey.Member: "primary", failoverKey.Leader: "replica"} {
			m := fx.mem.State().Cluster("demo").MemberNamed(name)
			fx.applyCommand(memlog.PutDemoKey("members/"+name,
				fmt.Sprintf(`{"role":%q,"state":"running","xlog_location":%d}`, role, m.Position), m.Lease))
		}
	}
	fx.mem.Delete(fx.t, "failover")
}

// traceDNS explains a DNS response as the DNS server of a witness would.
func (fx *fixture) traceDNS(name, typ string, client netip.Addr) (*api.DNSTrace, error) {
	s := fx.mem.State()
	v, err := new(view.Builder).View(s)
	if err != nil {
		return nil, err
	}
	t, err := v.Trace(name, typ, 0, client)
	if err != nil {
		return nil, err
	}
	out := &api.DNSTrace{
		Question:  t.Question,
		Rcode:     t.Rcode,
		Answer:    t.Answer,
		Authority: t.Authority,
		DNSIndex:  t.Index,
	}
	for _, st := range t.Steps {
		step := api.DNSTraceStep{Name: st.Name, Source: view.RecordSource(s, &st)}
		step.Reason, step.Index = view.RecordReason(s, st.Cluster, st.Role)
		out.Steps = append(out.Steps, step)
	}
	return out, nil
}

// runCLI runs a command line, and returns its exit code, standard output and error output.
func runCLI(t *testing.T, args ...string) (code int, out, errs string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = Run(t.Context(), args, strings.NewReader(""), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}
