//go:build integration

package notify

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/alert"
)

var loopback = new(net.Dialer).DialContext

// serve runs a program until the test ends, and waits until it listens.
func serve(t *testing.T, address string, argv ...string) {
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	must.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	lab.Wait(t, lab.DefaultTimeout, argv[0], func(ctx context.Context) error {
		conn, err := loopback(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}

func full(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("only with QUORATE_FULL=1")
	}
}

func probe(t *testing.T, r alert.Receiver) string {
	c := &Notifier{Dial: loopback, DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil }}
	faults, doubts := c.Probe(t.Context(), &r)
	return fmt.Sprint("faults ", faults, " doubts ", doubts)
}

// manager is an Alertmanager that a trio sends to, and what it has paged.
type manager struct {
	*trio
	url   string
	mu    sync.Mutex
	pages []string
}

func newManager(t *testing.T) *manager {
	t.Parallel()
	address, dir := ports.Addr(t), t.TempDir()
	m := &manager{url: "http://" + address}
	pager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			Status       string
			CommonLabels map[string]string
		}
		_ = json.NewDecoder(r.Body).Decode(&body)
		m.mu.Lock()
		defer m.mu.Unlock()
		m.pages = append(m.pages, body.Status+" "+body.CommonLabels["alertname"])
	}))
	t.Cleanup(pager.Close)
	config := must.WriteFile(t, dir+"/config", `
route: {receiver: pager, group_by: ["..."], group_wait: 0s, group_interval: 1s}
inhibit_rules: [{source_matchers: [alertname=Storm], target_matchers: [witness_cluster=prod]}]
receivers: [{name: pager, webhook_configs: [{url: "`+pager.URL+`"}]}]`)
	serve(t, address, "prometheus-alertmanager", "--config.file", config, "--storage.path", dir, "--web.listen-address", address, "--cluster.listen-address=")
	m.trio = start(t, loopback, to("am", alert.DriverAlertmanager, "url", m.url, "resend_interval", "1s"))
	return m
}

// paged waits for some pages in any order, and fails if there is another by two seconds later.
func (m *manager) paged(want ...string) {
	m.t.Helper()
	lab.WaitText(m.t, lab.DefaultTimeout, func(context.Context) (string, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		return fmt.Sprint(m.pages), nil
	}, want...)
	time.Sleep(2 * time.Second) // a page too many has no sign but that it comes, by the clock of a real Alertmanager
	m.mu.Lock()
	defer m.mu.Unlock()
	must.Equal(m.t, len(m.pages), len(want), m.pages)
	m.pages = nil
}

func (m *manager) post(what, format string, lasts time.Duration) {
	body := fmt.Sprintf(format, time.Now().UTC().Format(time.RFC3339), time.Now().Add(lasts).UTC().Format(time.RFC3339))
	answer := must.Get(http.Post(m.url+"/api/v2/"+what, "application/json", strings.NewReader(body)))(m.t)
	must.NoError(m.t, answer.Body.Close())
	must.Equal(m.t, answer.StatusCode, 200)
}

func TestAlertmanagerPagesOnceForEachStage(t *testing.T) {
	m := newManager(t)
	m.see(0, slow("shop"))
	m.paged("firing QuorateSlow")
	m.see(0, gone("shop"))
	m.paged("firing QuorateAllGone")
	m.see(0)
	m.paged("resolved QuorateSlow", "resolved QuorateAllGone")
	m.see(0, slow("shop")) // while the end of the first is sent again
	m.paged("firing QuorateSlow")
}

func TestAlertmanagerPassesOnWhatIsBrief(t *testing.T) {
	m := newManager(t)
	must.Equal(t, probe(t, to("", alert.DriverAlertmanager, "url", m.url)), "faults [] doubts []")
	must.Contain(t, probe(t, to("", alert.DriverAlertmanager, "url", m.url+" "+m.url+"/x")), "404 Not Found. Check that server's log for the cause] doubts", "cluster of size 1, but the receiver's `url` lists 2")
	must.NoError(t, m.couriers["w1"].test(t.Context(), "am"))
	must.NoError(t, m.couriers["w1"].opened()["am"].targets[0].send(t.Context(), w1.word(raised(gone("shop"), ended), alert.Delivery{LastDue: 2})))
	m.paged("firing QuorateReceiverTest", "resolved QuorateReceiverTest", "firing QuorateAllGone", "resolved QuorateAllGone")
}

func TestAlertmanagerPagesOnceWithoutAQuorum(t *testing.T) {
	full(t)
	m := newManager(t)
	m.do(0, func() {
		m.wrong["w3"], m.wrong["w1"] = noQuorum, []alert.Condition{alert.NewCondition(alert.WitnessDown, "", "w3")}
	})
	m.paged("firing QuorateWitnessDown")
	time.Sleep(5 * time.Second)
	m.paged()
	m.SetLeader("")
	m.see(0, noQuorum...)
	m.paged("firing QuorateNoQuorum")
	time.Sleep(leastLife)
	m.paged() // no end of what the last leader has sent
	m.SetLeader("w1")
	m.do(0, func() { clear(m.wrong) })
	m.paged("resolved QuorateNoQuorum", "resolved QuorateWitnessDown")
}

// Both last longer than an end is sent again without a reason.
func TestAlertmanagerGetsTheEndAfterASilence(t *testing.T) {
	full(t)
	m := newManager(t)
	m.see(0, slow("shop"))
	m.paged("firing QuorateSlow")
	m.post("silences", `{"startsAt":%q,"endsAt":%q,"createdBy":"a","comment":"b","matchers":[
		{"name":"alertname","value":"Quor.*","isRegex":true},{"name":"tier","value":"gold","isRegex":false,"isEqual":false}]}`, 25*time.Second)
	m.see(5 * time.Second)
	m.SetLeader("w2")
	m.paged()
	m.paged("resolved QuorateSlow")
}

func TestAlertmanagerGetsTheEndAfterAnInhibition(t *testing.T) {
	full(t)
	m := newManager(t)
	m.see(0, slow("shop"))
	m.paged("firing QuorateSlow")
	m.post("alerts", `[{"startsAt":%q,"endsAt":%q,"labels":{"alertname":"Storm"}}]`, 25*time.Second)
	m.see(5 * time.Second)
	m.paged("firing Storm")
	m.paged("resolved Storm", "resolved QuorateSlow")
}

func TestMailServer(t *testing.T) {
	t.Parallel()
	dir, starttls, implicit := t.TempDir(), ports.Port(t), ports.Port(t)
	lender := httptest.NewTLSServer(nil) // of a certificate
	lender.Close()
	key := must.Get(x509.MarshalPKCS8PrivateKey(lender.TLS.Certificates[0].PrivateKey))(t)
	file := must.WriteFile(t, dir+"/pem", append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: lender.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...))
	serve(t, fmt.Sprint("127.0.0.1:", implicit), "/usr/bin/python3", "testdata/smtpd.py", file, dir+"/mails", fmt.Sprint(starttls), fmt.Sprint(implicit))
	for mechanism, url := range map[string]string{
		"PLAIN": fmt.Sprint("smtp://127.0.0.1:", starttls),
		"LOGIN": fmt.Sprint("smtps://127.0.0.1:", implicit),
	} {
		with := func(more ...string) alert.Receiver {
			return to("", alert.DriverEmail, append([]string{"url", url, "from", "q@a.org", "to", "o@a.org", "user", "q", "password", "right", "ca_file", file}, more...)...)
		}
		must.Equal(t, probe(t, with()), "faults [] doubts []")
		must.Contain(t, probe(t, with("password", "wrong")), "rejected the login with "+mechanism+": 535 5.7.8", "doubts []")
		must.Contain(t, probe(t, with("ehlo", "a.org")), "550 you are not a.org")
		must.Contain(t, probe(t, with("ca_file", "")), "is not trusted", "doubts []")
		must.Contain(t, probe(t, with("to", "o@a.org, gone@a.org, gone@b.org")),
			"rejected the recipient gone@a.org: 550 no such user", "gone@b.org: 550")
		must.NoError(t, must.Get(open(alert.DriverEmail, with("to", "gone@a.org, o@a.org").Settings, loopback))(t)[0].send(t.Context(), hostile("ü")))
	}
	mails := string(must.ReadFile(t, dir+"/mails"))
	must.Equal(t, strings.Count(mails, "[127.0.0.1] ['o@a.org'] None <"), 2, mails)
	must.Contain(t, mails, "[critical] a cluster is down: <!channel>", "üü", "Runbook: https://w1:7443/v1/runbooks/cluster-down")
}

// Debian 12 has no ntfy; conda-forge and Debian 13 have.
func TestNtfy(t *testing.T) {
	full(t)
	if _, err := exec.LookPath("ntfy"); err != nil {
		t.Skip(err)
	}
	address := ports.Addr(t)
	serve(t, address, "ntfy", "serve", "--listen-http", address)
	server := must.Get(open(alert.DriverNtfy, map[string]string{"secret": "http://" + address + "/ops"}, loopback))(t)[0]
	for _, filler := range []string{"&", `"`, "🔥"} {
		must.NoError(t, server.send(t.Context(), hostile(filler)))
	}
	answer := must.Get(http.Get("http://" + address + "/ops/json?poll=1"))(t)
	defer func() { _ = answer.Body.Close() }()
	got := must.Get(io.ReadAll(answer.Body))(t)
	for _, part := range []string{`"priority":5`, "alert ack 4711", `"click":"https://w1:7443/#/alerts/4711"`, `"label":"Runbook"`} {
		must.Equal(t, bytes.Count(got, []byte(part)), 3, part)
	}
}
