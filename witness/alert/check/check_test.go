package check

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/synthetic"
	"github.com/quorate/quorate/witness/service"
)

// newTestChecker returns a Checker that uses dial and treats all settings as unencrypted.
func newTestChecker(n witness.Node, dial func(context.Context, string, string) (net.Conn, error)) *Checker {
	return &Checker{
		Env:             synthetic.Env{Node: n, Dial: dial},
		DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil },
	}
}

// parseCheck builds a check named "c" from a text of the form "driver name=value; name=value".
func parseCheck(text string) alert.Check {
	driver, rest, _ := strings.Cut(text, " ")
	c := alert.Check{Name: "c", Driver: driver, Settings: map[string]string{}}
	for pair := range strings.SplitSeq(rest, "; ") {
		if name, value, _ := strings.Cut(pair, "="); pair != "" {
			c.Settings[name] = value
		}
	}
	return c
}

// fakeResolver serves fixed addresses with a TTL of 30 seconds. The name "stale." changed a minute
// ago, and all others have just changed.
type fakeResolver struct{}

func (fakeResolver) Addresses(name string) []string {
	return map[string][]string{"good.": {"192.0.2.1"}, "moved.": {"192.0.2.2"}, "stale.": {"192.0.2.2"}}[name]
}

func (fakeResolver) ForEachChange(name string, each func(time.Time, time.Duration)) {
	each(time.Now().Add(-map[string]time.Duration{"stale.": time.Minute}[name]), 30*time.Second)
}

func TestProbes(t *testing.T) {
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/private" && r.Header.Get("Authorization") != "Bearer right" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, "all is well")
	}))
	defer web.Close()
	unresponsive := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	udp := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer unresponsive.Close()
	defer udp.Close()
	go dns.ActivateAndServe(nil, udp, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		answer := new(dns.Msg).SetReply(q)
		if rr, _ := dns.NewRR(q.Question[0].Name + " 30 A 192.0.2.1"); q.Question[0].Name != "none." {
			answer.Answer = []dns.RR{rr}
		}
		_ = w.WriteMsg(answer)
	}))
	caPEM := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	fill := strings.NewReplacer(
		"WEB", web.Listener.Addr().String(),
		"MUTE", unresponsive.Addr().String()+"; timeout=50ms",
		"DOWN", ports.Addr(t),
		"DNS", udp.LocalAddr().String(),
		"PEM", caPEM,
	)
	c := newTestChecker(memlog.New("w1"), new(net.Dialer).DialContext)
	c.Resolver = fakeResolver{}
	for text, want := range map[string]string{
		"tcp address=WEB":         "ok: ",
		"tcp address=DOWN":        "refused",
		"tls address=WEB; ca=PEM": "expires on 2084",
		"tls address=WEB":         "unknown authority",

		"tls address=WEB; ca=PEM; server_name=other.org": "not other.org",

		"tls address=MUTE":                                       "no response within 50ms",
		"tls starttls=postgres; address=MUTE":                    "no response within 50ms",
		"http url=https://WEB; ca=PEM; body_contains=well":       "ok: ",
		"http url=https://WEB; insecure=true; body_contains=ill": `does not contain "ill"`,
		"http url=https://WEB; ca=PEM; status=204":               "status 200",
		"http url=https://WEB":                                   "unknown authority",
		"http url=https://MUTE":                                  "no response within 50ms",
		"http url=https://WEB/private; ca=PEM; token=righ":       "Refused: ",
		"http url=https://WEB/private; ca=PEM; token=right":      "ok: ",
		"postgres database=d; address=MUTE":                      "did not respond in time",
		"dns resolvers=DNS; name=good":                           "ok: ",
		"dns resolvers=DNS; name=stale": "unexpected answer for stale. " +
			"It returned 192.0.2.1 instead of 192.0.2.2",
		"dns resolvers=DNS; name=moved":                                "no verdict",
		"dns resolvers=DNS; name=foreign":                              "List them in `expect`",
		"dns resolvers=DNS; name=foreign; expect=192.0.2.1, 192.0.2.9": "ok: ",
		"dns resolvers=DNS; name=none; expect=192.0.2.1":               "returned no address",
	} {
		r, known := c.RunOnce(t.Context(), []alert.Check{parseCheck(fill.Replace(text))})["c"]
		var got string
		if r.OK {
			got += "ok: "
		}
		if r.Refused {
			got += "Refused: "
		}
		if !known {
			got += "no verdict"
		}
		got += r.Text
		if !strings.Contains(got, want) || r.OK != (want == "ok: " || want == "expires on 2084") {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestAllSettingErrorsAreReported(t *testing.T) {
	for text, want := range map[string][]string{
		"tls address=db; warn_days=x; ca=y; starttls=ftp; tmeout=1s": {
			"HOST:PORT", "warn_days", "PEM", "starttls", "tmeout",
		},
		"tls server_name=db":                             {"HOST:PORT"},
		"http url=https://a:b@c; token=a\nb; timeout=2m": {"must not contain credentials", "line break", "at most 1m"},
		"dns resolvers=dns.google; expect=x":             {"name:", "resolvers", "expect"},
		"postgres tables=a; tls=yes":                     {"tables", "database", "address", "tls"},
		"lag max_lag=1MB; max_lag_time=5":                {"max_lag", "max_lag_time"},
	} {
		must.Contain(t, fmt.Sprint(Validate(new(parseCheck(text)))), want...)
	}
}

// checkerCluster runs the checkers of three witnesses in simulated time.
type checkerCluster struct {
	*memlog.Node
	checkers map[string]*Checker
	stops    map[string]func()
	hangs    sync.Map // hangs holds the names of the witnesses whose connections to the target hang.
}

// newCheckerCluster configures the check for the cluster "demo", starts three checkers, and lets
// them run for five seconds.
func newCheckerCluster(t *testing.T, check alert.Check) *checkerCluster {
	tr := &checkerCluster{
		Node:     memlog.New("w1", "w2", "w3"),
		checkers: map[string]*Checker{},
		stops:    map[string]func(){},
	}
	tr.SetUpPatroni(t, "")
	cfg := *tr.State().Config
	check.Cluster = "demo"
	cfg.Checks = []alert.Check{check}
	tr.Must(t, witness.Configure{Config: cfg, BaseVersion: tr.State().ConfigVersion})
	for _, name := range []string{"w1", "w2", "w3"} {
		tr.startChecker(t, name)
	}
	time.Sleep(5 * time.Second)
	return tr
}

func (tr *checkerCluster) startChecker(t *testing.T, name string) {
	c := newTestChecker(tr.Witness(name), func(ctx context.Context, _, _ string) (net.Conn, error) {
		if _, hangs := tr.hangs.Load(name); hangs {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, _ := net.Pipe()
		return conn, nil
	})
	tr.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
		return c.HandleRPC(ctx, "", req)
	})
	tr.checkers[name] = c
	tr.stops[name] = memlog.Go(t, c.Run)
}

// stopWitness stops the checker of a witness, and makes all calls to that witness fail.
func (tr *checkerCluster) stopWitness(name string) {
	tr.stops[name]()
	tr.Witness(name).SetCallHandler(func(context.Context, string, []byte) ([]byte, error) {
		return nil, errors.New("gone")
	})
}

// observeKinds polls the conditions of w1 for the duration d, and returns the sequence of kinds
// without consecutive repeats. A "-" stands for no condition.
func (tr *checkerCluster) observeKinds(d time.Duration) string {
	var all []string
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		kind := "-"
		for _, c := range tr.checkers["w1"].Conditions(tr.View()) {
			kind = c.Kind
		}
		if len(all) == 0 || all[len(all)-1] != kind {
			all = append(all, kind)
		}
	}
	return strings.Join(all, " ")
}

// A failure on one witness is blamed on its network path, and a failure on a majority on the
// service.
func TestFailureIsAttributedToServiceOrNetworkPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := parseCheck("tcp address=db:1")
		check.Interval = entry.Duration(2 * time.Second)
		tr := newCheckerCluster(t, check)
		index := tr.State().Index
		tr.hangs.Store("w2", true)
		must.Equal(t, tr.observeKinds(10*time.Second), "- check-partly-failing")
		tr.hangs.Clear()
		must.Equal(t, tr.observeKinds(10*time.Second), "check-partly-failing -")
		for name := range tr.checkers {
			tr.hangs.Store(name, true)
		}
		must.Equal(t, tr.observeKinds(6*time.Second), "- check-failing", "and never a path's fault")
		c := tr.checkers["w1"].Conditions(tr.View())[0]
		must.Contain(t, fmt.Sprint(c.Text, c.Causes), "no response within 2s", "cluster/demo")
		tr.stopWitness("w3")
		must.Equal(t, tr.observeKinds(10*time.Second), "check-failing")
		tr.stopWitness("w2")
		must.Equal(t, tr.observeKinds(10*time.Second), "check-failing -", "one witness has no verdict")
		must.Equal(t, tr.State().Index, index, "entries")
	})
}

func TestNewFailureTriggersOtherWitnesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := parseCheck("tcp address=db:1")
		check.Interval = entry.Duration(time.Hour)
		tr := newCheckerCluster(t, check)
		for name := range tr.checkers {
			tr.hangs.Store(name, true)
		}
		tr.stops["w3"]()
		tr.startChecker(t, "w3")
		must.Equal(t, tr.observeKinds(10*time.Second), "- check-failing")
	})
}

func TestBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newCheckerCluster(t, parseCheck("backup max_age=1h"))
		must.Equal(t, tr.observeKinds(16*time.Minute), "- cluster-backup-stale", "no backup was reported")
		tr.checkers["w3"].RecordBackupReport("demo", api.BackupReport{Host: "h1", Label: "F1", Age: 40 * 60})
		must.Equal(t, tr.observeKinds(5*time.Second), "cluster-backup-stale -")
		tr.stopWitness("w3")
		tr.stops["w1"]()
		tr.startChecker(t, "w1") // The restarted witness gets the report from w2.
		must.Equal(t, tr.observeKinds(19*time.Minute), "-")
		must.Equal(t, tr.observeKinds(2*time.Minute), "- cluster-backup-stale")
		must.Contain(t, tr.checkers["w1"].Conditions(tr.View())[0].Text, "(F1) finished 1h",
			"agent on h1 has not reported")
		tr.checkers["w2"].RecordBackupReport("demo", api.BackupReport{Host: "h2", Error: "the repository is gone"})
		time.Sleep(3 * time.Second)
		must.Contain(t, tr.checkers["w1"].Conditions(tr.View())[0].Text, "h2 reports: the repository is gone")
	})
}

func TestTierSetsTheDefaultBackupAge(t *testing.T) {
	for check, want := range map[string]string{"backup": "- cluster-backup-stale", "backup max_age=3h": "-"} {
		synctest.Test(t, func(t *testing.T) {
			tr := newCheckerCluster(t, parseCheck(check))
			tr.checkers["w1"].RecordBackupReport("demo", api.BackupReport{Host: "h1", Label: "F1", Age: 2 * 3600})
			must.Equal(t, tr.observeKinds(time.Minute), "-")
			cfg := *tr.State().Config
			cfg.Tiers = []witness.Tier{{Name: "gold", MaxBackupAge: entry.Duration(time.Hour)}}
			cfg.Services = []service.Spec{{Name: "shop", Tier: "gold", DependsOn: []service.Component{"cluster:demo"}}}
			tr.Must(t, witness.Configure{Config: cfg})
			must.Equal(t, tr.observeKinds(time.Minute), want, check)
		})
	}
}

func TestUnknownVerdictResolvesNoAlert(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	c := alert.NewCondition(alert.CheckFailing, "c", "it fails")
	l.MustApply(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause:  c.Subject,
			Severity:   alert.Critical,
			Conditions: []alert.Condition{c},
		},
	})
	for verdict, want := range map[string]int{verdictUnknown: 1, verdictPassing: 0} {
		must.Equal(t, len(buildConditions(l.State(), []alert.CheckStatus{{Name: "c", Verdict: verdict}}, nil)), want,
			verdict)
	}
}

func TestFailingCheckKeepsExpiryAlert(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	c := alert.NewCondition(alert.TLSExpiring, "c", "it ends soon")
	l.MustApply(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause:  c.Subject,
			Severity:   alert.Warning,
			Conditions: []alert.Condition{c},
		},
	})
	must.Contain(t,
		fmt.Sprint(buildConditions(l.State(), []alert.CheckStatus{{Name: "c", Verdict: verdictFailing}}, nil)),
		alert.CheckFailing, alert.TLSExpiring)
}

// withoutQuorum is a witness that reports that it has lost quorum.
type withoutQuorum struct{ *memlog.Node }

func (n withoutQuorum) View() witness.View {
	v := n.Node.View()
	v.NoQuorumFor = time.Minute
	return v
}

// A witness without a quorum must not write to the primary that it knows. That member may have been
// replaced, and a write would make it diverge.
func TestNoWriteWithoutAQuorum(t *testing.T) {
	n, write := memlog.New("w1", "w2", "w3"), parseCheck("postgres database=d")
	n.SetUpPatroni(t, "")
	write.Cluster = "demo"
	c := newTestChecker(withoutQuorum{n}, func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("dialled")
	})
	must.Equal(t, fmt.Sprint(c.RunOnce(t.Context(), []alert.Check{write})), "map[]")
}
