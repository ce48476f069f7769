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

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// pager consists of one or more Alertmanagers, and a webhook that records their notifications.
type pager struct {
	host     *lab.Host // host runs the webhook.
	managers []*alertmanager

	mu       sync.Mutex
	received []message
}

type alertmanager struct {
	*lab.Process
	host *lab.Host
	argv []string
}

// message is one alert in a call of the webhook.
type message struct {
	Status              string // Status is firing or resolved.
	Labels, Annotations map[string]string
	at                  time.Time
}

// managerConfig is the configuration of Alertmanager. It groups nothing, so that Alertmanager
// cannot hide a second alert, and it sends without an initial wait. For a pair of Alertmanagers,
// the group interval is longer than the peer timeout (see
// findings/alert-pair-pages-after-the-end.sh).
const managerConfig = `
route: {receiver: pager, group_by: ["..."], group_wait: 0s, group_interval: %ds, repeat_interval: 4h}
receivers: [{name: pager, webhook_configs: [{url: "http://%s:9000"}]}]`

// addClientHost adds a host to the network of the witnesses' client. n is the last byte of its
// address.
func addClientHost(t *testing.T, w *lab.WitnessCluster, name string, n int) *lab.Host {
	if w.Admin != nil {
		return w.Lab.AddRoutedHost(t, name, fmt.Sprint("10.0.9.", n))
	}
	return w.Lab.AddHost(t, name, n)
}

// newPager starts the webhook and the given number of Alertmanagers. Several Alertmanagers form a
// cluster.
func newPager(t *testing.T, w *lab.WitnessCluster, managers int) *pager {
	p, l := &pager{host: addClientHost(t, w, "pager", 70)}, w.Lab
	serveHTTP(t, p.host, ":9000", func(_ http.ResponseWriter, r *http.Request) {
		var body struct{ Alerts []message }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, m := range body.Alerts {
			m.at = time.Now()
			p.received = append(p.received, m)
		}
	})
	groupIntervalSeconds := 1
	if managers > 1 {
		groupIntervalSeconds = 10
	}
	config := lab.WriteFile(t, l.DataDir(), "alertmanager.yml",
		fmt.Sprintf(managerConfig, groupIntervalSeconds, p.host.IP()))
	for i := range managers {
		h := addClientHost(t, w, fmt.Sprint("am", i+1), 71+i)
		m := &alertmanager{host: h, argv: []string{
			"prometheus-alertmanager", "--config.file", config, "--storage.path", filepath.Join(l.DataDir(), h.Name()),
			"--web.listen-address", h.IP() + ":9093", "--cluster.listen-address=",
		}}
		p.managers = append(p.managers, m)
		if managers > 1 {
			m.argv[len(m.argv)-1] += h.IP() + ":9094"
			m.argv = append(m.argv, "--cluster.peer", p.managers[0].host.IP()+":9094", "--cluster.peer-timeout=3s",
				"--cluster.settle-timeout=1s")
		}
		m.start(t)
	}
	return p
}

func (m *alertmanager) start(t *testing.T) {
	m.Process = m.host.MustStart(t, lab.Command{Argv: m.argv})
	m.host.WaitPort(t, lab.DefaultTimeout, m.host.IP()+":9093")
}

func (m *alertmanager) url() string { return "http://" + m.host.IP() + ":9093" }

// silenceAll creates a silence in Alertmanager that mutes all alerts for d.
func (p *pager) silenceAll(t *testing.T, d time.Duration) {
	body := fmt.Sprintf(`{"matchers":[{"name":"alertname","value":".+","isRegex":true}],"startsAt":%q,"endsAt":%q,`+
		`"createdBy":"anna","comment":"I am on it"}`,
		time.Now().Format(time.RFC3339), time.Now().Add(d).Format(time.RFC3339))
	must.NoError(t, p.host.APIClient(lab.DefaultTimeout, nil).CallOK(t.Context(), "POST",
		p.managers[0].url()+"/api/v2/silences", body, nil))
}

// waitMessage waits for a message with the given status and any kind other than except, and returns
// the first one since the last takeMessages.
func (p *pager) waitMessage(t *testing.T, status, except string) message {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, "a message with the status "+status,
		func(context.Context) (message, error) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if i := slices.IndexFunc(p.received, func(m message) bool {
				return m.Status == status && m.Labels["kind"] != except
			}); i >= 0 {
				return p.received[i], nil
			}
			return message{}, fmt.Errorf("only %v", p.received)
		})
}

// takeMessages returns and clears the messages that have arrived since the last call.
func (p *pager) takeMessages() (got []message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	got, p.received = p.received, nil
	return got
}

// serveHTTP serves handler at a port of a host, until the test ends or stop is called.
func serveHTTP(t *testing.T, h *lab.Host, port string, handler http.HandlerFunc) (stop func()) {
	return serveListener(t, must.Get(h.Listen(t.Context(), h.IP()+port))(t), handler)
}

func serveListener(t *testing.T, l net.Listener, handler http.HandlerFunc) (stop func()) {
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }()
	stop = func() { _ = server.Close() }
	t.Cleanup(stop)
	return stop
}
