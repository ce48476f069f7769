//go:build integration

package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// pager is some Alertmanagers, and the webhook at which they page.
type pager struct {
	host     *lab.Host // of the webhook
	managers []*manager

	mu  sync.Mutex
	got []message
}

type manager struct {
	*lab.Process
	host *lab.Host
	argv []string
}

// message is one alert in a call of the webhook.
type message struct {
	Status              string // firing, resolved
	Labels, Annotations map[string]string
	at                  time.Time
}

// Nothing is grouped, so that Alertmanager hides no second alert, and nothing is waited for. The interval of a pair is longer
// than its peer-timeout: findings/alert-pair-pages-after-the-end.sh.
const managerConfig = `
route: {receiver: pager, group_by: ["..."], group_wait: 0s, group_interval: %ds, repeat_interval: 4h}
receivers: [{name: pager, webhook_configs: [{url: "http://%s:9000"}]}]`

// beside makes a host in the network of the witnesses' client.
func beside(t *testing.T, w *lab.WitnessCluster, name string, n int) *lab.Host {
	if w.Admin != nil {
		return w.Lab.AddRoutedHost(t, name, fmt.Sprint("10.0.9.", n))
	}
	return w.Lab.AddHost(t, name, n)
}

func newPager(t *testing.T, w *lab.WitnessCluster, managers int) *pager {
	p, l := &pager{host: beside(t, w, "pager", 70)}, w.Lab
	serve(t, p.host, ":9000", func(_ http.ResponseWriter, r *http.Request) {
		var body struct{ Alerts []message }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, m := range body.Alerts {
			m.at = time.Now()
			p.got = append(p.got, m)
		}
	})
	config := lab.WriteFile(t, l.DataDir(), "alertmanager.yml", fmt.Sprintf(managerConfig, textutil.Either(managers > 1, 10, 1), p.host.IP()))
	for i := range managers {
		h := beside(t, w, fmt.Sprint("am", i+1), 71+i)
		m := &manager{host: h, argv: []string{
			"prometheus-alertmanager", "--config.file", config, "--storage.path", filepath.Join(l.DataDir(), h.Name()),
			"--web.listen-address", h.IP() + ":9093", "--cluster.listen-address=",
		}}
		if p.managers = append(p.managers, m); managers > 1 {
			m.argv[len(m.argv)-1] += h.IP() + ":9094"
			m.argv = append(m.argv, "--cluster.peer", p.managers[0].host.IP()+":9094", "--cluster.peer-timeout=3s", "--cluster.settle-timeout=1s")
		}
		m.start(t)
	}
	return p
}

func (m *manager) start(t *testing.T) {
	m.Process = m.host.MustStart(t, lab.Command{Argv: m.argv})
	m.host.WaitPort(t, lab.DefaultTimeout, m.host.IP()+":9093")
}

func (m *manager) url() string { return "http://" + m.host.IP() + ":9093" }

// silence mutes all alerts for a time.
func (p *pager) silence(t *testing.T, d time.Duration) {
	body := fmt.Sprintf(`{"matchers":[{"name":"alertname","value":".+","isRegex":true}],"startsAt":%q,"endsAt":%q,"createdBy":"anna","comment":"I am on it"}`,
		time.Now().Format(time.RFC3339), time.Now().Add(d).Format(time.RFC3339))
	must.NoError(t, p.host.APIClient(lab.DefaultTimeout, nil).CallOK(t.Context(), "POST", p.managers[0].url()+"/api/v2/silences", body, nil))
}

// wait returns the first message of a status since the last take, of any kind but one.
func (p *pager) wait(t *testing.T, status, but string) message {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, "a message that says "+status, func(context.Context) (message, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if i := slices.IndexFunc(p.got, func(m message) bool { return m.Status == status && m.Labels["kind"] != but }); i >= 0 {
			return p.got[i], nil
		}
		return message{}, fmt.Errorf("only %v", p.got)
	})
}

// take returns the messages since the last call.
func (p *pager) take() (got []message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	got, p.got = p.got, nil
	return got
}

// serve answers HTTP at a port of a host, until the test ends or stop is called.
func serve(t *testing.T, h *lab.Host, port string, answer http.HandlerFunc) (stop func()) {
	return serveAt(t, must.Get(h.Listen(t.Context(), h.IP()+port))(t), answer)
}

func serveAt(t *testing.T, l net.Listener, answer http.HandlerFunc) (stop func()) {
	server := &http.Server{Handler: answer}
	go func() { _ = server.Serve(l) }()
	stop = func() { _ = server.Close() }
	t.Cleanup(stop)
	return stop
}
