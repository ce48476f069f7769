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

// startServer runs a program until the test ends, and waits until it listens on address.
func startServer(t *testing.T, address string, argv ...string) {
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

func requireFullRun(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("only with QUORATE_FULL=1")
	}
}

func probeReceiver(t *testing.T, r alert.Receiver) string {
	c := &Notifier{
		Dial:            loopback,
		DecryptSettings: func(_ string, s map[string]string) (map[string]string, error) { return s, nil },
	}
	faults, doubts := c.Probe(t.Context(), &r)
	return fmt.Sprint("faults ", faults, " doubts ", doubts)
}

// testAlertmanager is a real Alertmanager that a test cluster sends to. It records the pages that
// the Alertmanager sends.
type testAlertmanager struct {
	*testCluster
	url   string
	mu    sync.Mutex
	pages []string
}

func newTestAlertmanager(t *testing.T) *testAlertmanager {
	t.Parallel()
	address, dir := ports.Addr(t), t.TempDir()
	m := &testAlertmanager{url: "http://" + address}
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
	startServer(t, address, "prometheus-alertmanager", "--config.file", config, "--storage.path", dir,
		"--web.listen-address", address, "--cluster.listen-address=")
	m.testCluster = startCluster(t, loopback,
		newReceiver("am", alert.DriverAlertmanager, "url", m.url, "resend_interval", "1s"))
	return m
}

// expectPages waits for the given pages in any order, and fails if another arrives within two
// seconds.
func (m *testAlertmanager) expectPages(want ...string) {
	m.t.Helper()
	lab.WaitText(m.t, lab.DefaultTimeout, func(context.Context) (string, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		return fmt.Sprint(m.pages), nil
	}, want...)
	// An extra page can be detected only by waiting for it, because the Alertmanager runs in real
	// time.
	time.Sleep(2 * time.Second)
	m.mu.Lock()
	defer m.mu.Unlock()
	must.Equal(m.t, len(m.pages), len(want), m.pages)
	m.pages = nil
}

// postObject posts a silence or an alert that starts now and has the given duration. format takes
// the start and the end time.
func (m *testAlertmanager) postObject(what, format string, lasts time.Duration) {
	body := fmt.Sprintf(format, time.Now().UTC().Format(time.RFC3339), time.Now().Add(lasts).UTC().Format(time.RFC3339))
	answer := must.Get(http.Post(m.url+"/api/v2/"+what, "application/json", strings.NewReader(body)))(m.t)
	must.NoError(m.t, answer.Body.Close())
	must.Equal(m.t, answer.StatusCode, 200)
}

func TestAlertmanagerPagesOnceForEachStage(t *testing.T) {
	m := newTestAlertmanager(t)
	m.setConditions(0, slowCondition("shop"))
	m.expectPages("firing QuorateSlow")
	m.setConditions(0, goneCondition("shop"))
	m.expectPages("firing QuorateAllGone")
	m.setConditions(0)
	m.expectPages("resolved QuorateSlow", "resolved QuorateAllGone")
	// The resolution of the first alert is still being repeated at this point.
	m.setConditions(0, slowCondition("shop"))
	m.expectPages("firing QuorateSlow")
}

func TestAlertmanagerForwardsOneShotMessages(t *testing.T) {
	m := newTestAlertmanager(t)
	must.Equal(t, probeReceiver(t, newReceiver("", alert.DriverAlertmanager, "url", m.url)), "faults [] doubts []")
	must.Contain(t, probeReceiver(t, newReceiver("", alert.DriverAlertmanager, "url", m.url+" "+m.url+"/x")),
		"404 Not Found. Check that server's log for the cause] doubts",
		"`url` lists 2 Alertmanager instances", "has 1. Notifications may be duplicated or lost")
	must.NoError(t, m.notifiers["w1"].sendTestLocally(t.Context(), "am"))
	target := m.notifiers["w1"].currentReceivers()["am"].targets[0]
	missed := w1.buildMessage(raisedAlert(goneCondition("shop"), resolveAlert), alert.Delivery{LastDue: 2})
	must.NoError(t, target.send(t.Context(), missed))
	m.expectPages("firing QuorateReceiverTest", "resolved QuorateReceiverTest", "firing QuorateAllGone",
		"resolved QuorateAllGone")
}

func TestAlertmanagerPagesOnceWithoutAQuorum(t *testing.T) {
	requireFullRun(t)
	m := newTestAlertmanager(t)
	m.changeAndWait(0, func() {
		m.conditions["w3"] = noQuorum
		m.conditions["w1"] = []alert.Condition{alert.NewCondition(alert.WitnessDown, "", "w3")}
	})
	m.expectPages("firing QuorateWitnessDown")
	time.Sleep(5 * time.Second)
	m.expectPages()
	m.SetLeader("")
	m.setConditions(0, noQuorum...)
	m.expectPages("firing QuorateNoQuorum")
	time.Sleep(minAlertLifetime)
	m.expectPages() // The alert that the last leader sent must not be resolved.
	m.SetLeader("w1")
	m.changeAndWait(0, func() { clear(m.conditions) })
	m.expectPages("resolved QuorateNoQuorum", "resolved QuorateWitnessDown")
}

// In this test and the next, the muting lasts longer than the normal repetition of a resolution.
func TestAlertmanagerGetsTheResolutionAfterASilence(t *testing.T) {
	requireFullRun(t)
	m := newTestAlertmanager(t)
	m.setConditions(0, slowCondition("shop"))
	m.expectPages("firing QuorateSlow")
	m.postObject("silences", `{"startsAt":%q,"endsAt":%q,"createdBy":"a","comment":"b","matchers":[
		{"name":"alertname","value":"Quor.*","isRegex":true},{"name":"tier","value":"gold","isRegex":false,"isEqual":false}]}`,
		25*time.Second)
	m.setConditions(5 * time.Second)
	m.SetLeader("w2")
	m.expectPages()
	m.expectPages("resolved QuorateSlow")
}

func TestAlertmanagerGetsTheResolutionAfterAnInhibition(t *testing.T) {
	requireFullRun(t)
	m := newTestAlertmanager(t)
	m.setConditions(0, slowCondition("shop"))
	m.expectPages("firing QuorateSlow")
	m.postObject("alerts", `[{"startsAt":%q,"endsAt":%q,"labels":{"alertname":"Storm"}}]`, 25*time.Second)
	m.setConditions(5 * time.Second)
	m.expectPages("firing Storm")
	m.expectPages("resolved Storm", "resolved QuorateSlow")
}

func TestMailServer(t *testing.T) {
	t.Parallel()
	dir, starttls, implicit := t.TempDir(), ports.Port(t), ports.Port(t)
	certificateSource := httptest.NewTLSServer(nil) // This server only provides a certificate.
	certificateSource.Close()
	key := must.Get(x509.MarshalPKCS8PrivateKey(certificateSource.TLS.Certificates[0].PrivateKey))(t)
	file := must.WriteFile(t, dir+"/pem", append(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificateSource.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...,
	))
	startServer(t, fmt.Sprint("127.0.0.1:", implicit), "/usr/bin/python3", "testdata/smtpd.py", file, dir+"/mails",
		fmt.Sprint(starttls), fmt.Sprint(implicit))
	for mechanism, url := range map[string]string{
		"PLAIN": fmt.Sprint("smtp://127.0.0.1:", starttls),
		"LOGIN": fmt.Sprint("smtps://127.0.0.1:", implicit),
	} {
		with := func(more ...string) alert.Receiver {
			return newReceiver("", alert.DriverEmail, append([]string{
				"url", url, "from", "q@a.org", "to", "o@a.org", "user", "q", "password", "right", "ca_file", file,
			}, more...)...)
		}
		must.Equal(t, probeReceiver(t, with()), "faults [] doubts []")
		must.Contain(t, probeReceiver(t, with("password", "wrong")), "rejected the login with "+mechanism+": 535 5.7.8",
			"doubts []")
		must.Contain(t, probeReceiver(t, with("ehlo", "a.org")), "550 you are not a.org")
		must.Contain(t, probeReceiver(t, with("ca_file", "")), "is not trusted", "doubts []")
		must.Contain(t, probeReceiver(t, with("to", "o@a.org, gone@a.org, gone@b.org")),
			"rejected the recipient gone@a.org: 550 no such user", "gone@b.org: 550")
		target := must.Get(openTargets(alert.DriverEmail, with("to", "gone@a.org, o@a.org").Settings, loopback))(t)[0]
		must.NoError(t, target.send(t.Context(), hostileMessage("ü")))
	}
	mails := string(must.ReadFile(t, dir+"/mails"))
	must.Equal(t, strings.Count(mails, "[127.0.0.1] ['o@a.org'] None <"), 2, mails)
	must.Contain(t, mails, "[critical] a cluster is down: <!channel>", "üü",
		"Runbook: https://w1:7443/v1/runbooks/cluster-down")
}

// Debian 12 has no ntfy package, but conda-forge and Debian 13 do.
func TestNtfy(t *testing.T) {
	requireFullRun(t)
	if _, err := exec.LookPath("ntfy"); err != nil {
		t.Skip(err)
	}
	address := ports.Addr(t)
	startServer(t, address, "ntfy", "serve", "--listen-http", address)
	server := must.Get(openTargets(alert.DriverNtfy, map[string]string{"secret": "http://" + address + "/ops"},
		loopback))(t)[0]
	for _, filler := range []string{"&", `"`, "🔥"} {
		must.NoError(t, server.send(t.Context(), hostileMessage(filler)))
	}
	answer := must.Get(http.Get("http://" + address + "/ops/json?poll=1"))(t)
	defer func() { _ = answer.Body.Close() }()
	got := must.Get(io.ReadAll(answer.Body))(t)
	for _, part := range []string{
		`"priority":5`,
		"alert ack 4711",
		`"click":"https://w1:7443/#/alerts/4711"`,
		`"label":"Runbook"`,
	} {
		must.Equal(t, bytes.Count(got, []byte(part)), 3, part)
	}
}
