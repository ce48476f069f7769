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
)

func checker(n witness.Node, dial func(context.Context, string, string) (net.Conn, error)) *Checker {
	return &Checker{Env: synthetic.Env{Node: n, Dial: dial}, DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil }}
}

// spec reads "driver name=value; …".
func spec(text string) alert.Check {
	driver, rest, _ := strings.Cut(text, " ")
	c := alert.Check{Name: "c", Driver: driver, Settings: map[string]string{}}
	for pair := range strings.SplitSeq(rest, "; ") {
		name, value, _ := strings.Cut(pair, "=")
		c.Settings[name] = value
	}
	return c
}

type names struct{}

func (names) Addresses(name string) []string {
	return map[string][]string{"good.": {"192.0.2.1"}, "moved.": {"192.0.2.2"}, "stale.": {"192.0.2.2"}}[name]
}

func (names) ForEachChange(name string, each func(time.Time, time.Duration)) {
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
	mute, udp := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t), must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer mute.Close()
	defer udp.Close()
	go dns.ActivateAndServe(nil, udp, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		answer := new(dns.Msg).SetReply(q)
		if rr, _ := dns.NewRR(q.Question[0].Name + " 30 A 192.0.2.1"); q.Question[0].Name != "none." {
			answer.Answer = []dns.RR{rr}
		}
		_ = w.WriteMsg(answer)
	}))
	fill := strings.NewReplacer("WEB", web.Listener.Addr().String(), "MUTE", mute.Addr().String()+"; timeout=50ms", "DOWN", ports.Addr(t), "DNS", udp.LocalAddr().String(),
		"PEM", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	c := checker(memlog.New("w1"), new(net.Dialer).DialContext)
	c.Resolver = names{}
	for text, want := range map[string]string{
		"tcp address=WEB":         "ok: ",
		"tcp address=DOWN":        "refused",
		"tls address=WEB; ca=PEM": "expires on 2084",
		"tls address=WEB":         "unknown authority",

		"tls address=WEB; ca=PEM; server_name=other.org": "not other.org",

		"tls address=MUTE":                                             "no response within 50ms",
		"tls starttls=postgres; address=MUTE":                          "no response within 50ms",
		"http url=https://WEB; ca=PEM; body_contains=well":             "ok: ",
		"http url=https://WEB; insecure=true; body_contains=ill":       `does not contain "ill"`,
		"http url=https://WEB; ca=PEM; status=204":                     "status 200",
		"http url=https://WEB":                                         "unknown authority",
		"http url=https://MUTE":                                        "no response within 50ms",
		"http url=https://WEB/private; ca=PEM; token=righ":             "Refused: ",
		"http url=https://WEB/private; ca=PEM; token=right":            "ok: ",
		"postgres database=d; address=MUTE":                            "did not respond in time",
		"dns resolvers=DNS; name=good":                                 "ok: ",
		"dns resolvers=DNS; name=stale":                                "returned 192.0.2.1 for stale. (expected 192.0.2.2)",
		"dns resolvers=DNS; name=moved":                                "no verdict",
		"dns resolvers=DNS; name=foreign":                              "set `expect`",
		"dns resolvers=DNS; name=foreign; expect=192.0.2.1, 192.0.2.9": "ok: ",
		"dns resolvers=DNS; name=none; expect=192.0.2.1":               "returned no address",
	} {
		r, known := c.RunOnce(t.Context(), []alert.Check{spec(fill.Replace(text))})["c"]
		got := map[bool]string{true: "ok: "}[r.OK] + map[bool]string{true: "Refused: "}[r.Refused] + map[bool]string{false: "no verdict"}[known] + r.Text
		if !strings.Contains(got, want) || r.OK != (want == "ok: " || want == "expires on 2084") {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestAllFaultsAtOnce(t *testing.T) {
	for text, want := range map[string][]string{
		"tls address=db; warn_days=x; ca=y; starttls=ftp; tmeout=1s": {"HOST:PORT", "warn_days", "PEM", "starttls", "tmeout"},
		"tls server_name=db":                             {"HOST:PORT"},
		"http url=https://a:b@c; token=a\nb; timeout=2m": {"must not contain credentials", "line break", "at most 1m"},
		"dns resolvers=dns.google; expect=x":             {"name:", "resolvers", "expect"},
		"postgres tables=a; tls=yes":                     {"tables", "database", "address", "tls"},
		"lag max_lag=1MB; max_lag_time=5":                {"max_lag", "max_lag_time"},
	} {
		must.Contain(t, fmt.Sprint(Validate(new(spec(text)))), want...)
	}
}

// trio is three checkers in simulated time, whose target hangs for some.
type trio struct {
	*memlog.Node
	all   map[string]*Checker
	stops map[string]func()
	hangs sync.Map // by witness
}

func newTrio(t *testing.T, check alert.Check) *trio {
	tr := &trio{Node: memlog.New("w1", "w2", "w3"), all: map[string]*Checker{}, stops: map[string]func(){}}
	tr.SetUpPatroni(t, "")
	cfg := *tr.State().Config
	check.Cluster = "demo"
	cfg.Checks = []alert.Check{check}
	tr.Must(t, witness.Configure{Config: cfg, BaseVersion: tr.State().ConfigVersion})
	for _, name := range []string{"w1", "w2", "w3"} {
		tr.start(t, name)
	}
	time.Sleep(5 * time.Second)
	return tr
}

func (tr *trio) start(t *testing.T, name string) {
	c := checker(tr.Witness(name), func(ctx context.Context, _, _ string) (net.Conn, error) {
		if _, hangs := tr.hangs.Load(name); hangs {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, _ := net.Pipe()
		return conn, nil
	})
	tr.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) { return c.HandleRPC(ctx, "", req) })
	tr.all[name], tr.stops[name] = c, memlog.Go(t, c.Run)
}

func (tr *trio) silence(name string) {
	tr.stops[name]()
	tr.Witness(name).SetCallHandler(func(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("gone") })
}

// sees returns the kinds that w1 finds within some time, each once in a row.
func (tr *trio) sees(d time.Duration) string {
	var all []string
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		kind := "-"
		for _, c := range tr.all["w1"].Conditions(tr.View()) {
			kind = c.Kind
		}
		if len(all) == 0 || all[len(all)-1] != kind {
			all = append(all, kind)
		}
	}
	return strings.Join(all, " ")
}

func TestServiceOrPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := spec("tcp address=db:1")
		check.Interval = entry.Duration(2 * time.Second)
		tr := newTrio(t, check)
		index := tr.State().Index
		tr.hangs.Store("w2", true)
		must.Equal(t, tr.sees(10*time.Second), "- check-partly-failing")
		tr.hangs.Clear()
		must.Equal(t, tr.sees(10*time.Second), "check-partly-failing -")
		for name := range tr.all {
			tr.hangs.Store(name, true)
		}
		must.Equal(t, tr.sees(6*time.Second), "- check-failing", "and never a path's fault")
		c := tr.all["w1"].Conditions(tr.View())[0]
		must.Contain(t, fmt.Sprint(c.Text, c.Causes), "no response within 2s", "cluster/demo")
		tr.silence("w3")
		must.Equal(t, tr.sees(10*time.Second), "check-failing")
		tr.silence("w2")
		must.Equal(t, tr.sees(10*time.Second), "check-failing -", "one witness has no verdict")
		must.Equal(t, tr.State().Index, index, "entries")
	})
}

func TestOthersLookAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := spec("tcp address=db:1")
		check.Interval = entry.Duration(time.Hour)
		tr := newTrio(t, check)
		for name := range tr.all {
			tr.hangs.Store(name, true)
		}
		tr.stops["w3"]()
		tr.start(t, "w3")
		must.Equal(t, tr.sees(10*time.Second), "- check-failing")
	})
}

func TestBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTrio(t, spec("backup max_age=1h"))
		must.Equal(t, tr.sees(16*time.Minute), "- cluster-backup-stale", "nobody reports")
		tr.all["w3"].RecordBackupReport("demo", api.BackupReport{Host: "h1", Label: "F1", Age: 40 * 60})
		must.Equal(t, tr.sees(5*time.Second), "cluster-backup-stale -")
		tr.silence("w3")
		tr.stops["w1"]()
		tr.start(t, "w1") // it has the report from w2
		must.Equal(t, tr.sees(19*time.Minute), "-")
		must.Equal(t, tr.sees(2*time.Minute), "- cluster-backup-stale")
		must.Contain(t, tr.all["w1"].Conditions(tr.View())[0].Text, "(F1) finished 1h", "agent on h1 has not reported")
		tr.all["w2"].RecordBackupReport("demo", api.BackupReport{Host: "h2", Error: "the repository is gone"})
		time.Sleep(3 * time.Second)
		must.Contain(t, tr.all["w1"].Conditions(tr.View())[0].Text, "h2 found no backup: the repository is gone")
	})
}

func TestNoVerdictEndsNothing(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	c := alert.NewCondition(alert.CheckFailing, "c", "it fails")
	l.Must(alert.Revision{NotificationType: alert.NotificationRaised, Assessment: alert.Assessment{RootCause: c.Subject, Severity: alert.Critical, Conditions: []alert.Condition{c}}})
	for verdict, want := range map[string]int{unknown: 1, passing: 0} {
		must.Equal(t, len(conditions(l.State(), []alert.CheckStatus{{Name: "c", Verdict: verdict}}, nil)), want, verdict)
	}
}

func TestAFailureRenewsNoCertificate(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	c := alert.NewCondition(alert.TLSExpiring, "c", "it ends soon")
	l.Must(alert.Revision{NotificationType: alert.NotificationRaised, Assessment: alert.Assessment{RootCause: c.Subject, Severity: alert.Warning, Conditions: []alert.Condition{c}}})
	must.Contain(t, fmt.Sprint(conditions(l.State(), []alert.CheckStatus{{Name: "c", Verdict: failing}}, nil)), alert.CheckFailing, alert.TLSExpiring)
}

type withoutQuorum struct{ *memlog.Node }

func (n withoutQuorum) View() witness.View {
	v := n.Node.View()
	v.NoQuorumFor = time.Minute
	return v
}

// The holder that it knows may be one no more, and a write would make it diverge.
func TestNoWriteWithoutAQuorum(t *testing.T) {
	n, write := memlog.New("w1", "w2", "w3"), spec("postgres database=d")
	n.SetUpPatroni(t, "")
	write.Cluster = "demo"
	c := checker(withoutQuorum{n}, func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("dialled") })
	must.Equal(t, fmt.Sprint(c.RunOnce(t.Context(), []alert.Check{write})), "map[]")
}
