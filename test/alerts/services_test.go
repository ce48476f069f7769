//go:build integration

package alerts

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

const servicesConfig = `
zones: [{name: db.test., ns: [{name: ns1.db.test., address: 10.0.1.11}]}]
pools:
- {name: www, zone: db.test., check: {kind: http}, targets: [{name: north, addresses: [10.0.9.21]}, {name: south, addresses: [10.0.9.22]}]}
checks:
- {name: queue, driver: tcp, interval: 1s, settings: {address: "10.0.9.23:5672"}}
- {name: login, driver: http, interval: 1s, settings: {url: "http://10.0.9.23/"}}
- {name: portal, driver: tls, interval: 1s, settings: {address: "10.0.9.24:443", insecure: "true"}}
`

// setUpServices starts witnesses as `witnessctl init` creates them, together with a DNS pool and
// health-checked services. It returns the faults to inject.
func setUpServices(t *testing.T) (*testEnv, []fault) {
	l := lab.Open(t)
	w := l.InitWitnesses(t, lab.WitnessOptions{})
	r := &testEnv{w, newPager(t, w, 1)}
	north := addClientHost(t, w, "north", 21)
	south := addClientHost(t, w, "south", 22)
	app := addClientHost(t, w, "app", 23)
	portal := addClientHost(t, w, "portal", 24)
	respondOK := func(http.ResponseWriter, *http.Request) {}
	serveHTTP(t, north, ":80", respondOK)
	serveHTTP(t, south, ":80", respondOK)
	stopQueue, stopLogin := serveHTTP(t, app, ":5672", respondOK), serveHTTP(t, app, ":80", respondOK)
	renewCert := serveTLS(t, portal)
	renewCert("365")
	r.Apply(t, servicesConfig)
	loseNorth := func() func() {
		l.Isolate(t, north)
		return func() { l.Heal(t, north) }
	}
	return r, []fault{
		{name: "a target of a pool is lost", kind: alert.PoolDegraded, wantText: "north", inject: loseNorth},
		{name: "all targets of a pool are lost", kind: alert.PoolDown, wantText: "www", inject: func() func() {
			l.Partition(t, []*lab.Host{north, south}, r.Hosts())
			return func() {
				l.Heal(t, north)
				l.Heal(t, south)
			}
		}},
		{name: "a checked port is closed", kind: alert.CheckFailing, wantText: "refused", inject: func() func() {
			stopQueue()
			return func() { serveHTTP(t, app, ":5672", respondOK) }
		}},
		{name: "a checked page answers 503", kind: alert.CheckFailing, wantText: "503", inject: func() func() {
			stopLogin()
			stop := serveHTTP(t, app, ":80", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			return func() {
				stop()
				serveHTTP(t, app, ":80", respondOK)
			}
		}},
		{
			name:     "one witness does not reach a service",
			kind:     alert.CheckPartlyFailing,
			wantText: "w2",
			inject: func() func() {
				l.Cut(t, portal, r.Nodes[1].Host)
				return func() { l.Heal(t, portal) }
			},
		},
		{
			name:     "the certificate of a service has 3 days left",
			kind:     alert.TLSExpiring,
			wantText: "portal",
			inject: func() func() {
				renewCert("3")
				return func() { renewCert("365") }
			},
		},
		{
			name:           "the certificate of a client is near its end",
			kind:           alert.CertificateExpiring,
			wantText:       "patroni",
			detectionEvent: "certificate-expiring",
			inject: func() func() {
				r.Ctl(t, "cert", "issue", "patroni", "--ttl", "20s", "--out", t.TempDir())
				return func() { r.IssueCert(t, "patroni") }
			},
		},
		{
			name:       "a receiver does not answer",
			kind:       alert.ReceiverFailing,
			wantText:   "chat",
			secondKind: alert.PoolDegraded,
			inject: func() func() {
				r.Apply(t, fmt.Sprintf(`receivers: [{name: chat, driver: webhook, settings: {url: "http://%s:8000/"}}]`,
					app.IP()))
				repair := loseNorth() // Only sending a notification reveals that the receiver is down.
				return func() {
					serveHTTP(t, app, ":8000", respondOK)
					repair()
				}
			},
		},
	}
}

// serveTLS starts an HTTPS server on a host. It returns a function that gives the server a new
// certificate, valid for a number of days.
func serveTLS(t *testing.T, h *lab.Host) (renewCert func(days string)) {
	var current atomic.Pointer[tls.Certificate]
	config := &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current.Load(), nil },
	}
	serveListener(t, tls.NewListener(must.Get(h.Listen(t.Context(), h.IP()+":443"))(t), config), http.NotFound)
	return func(days string) {
		pem := []byte(h.Run(t, "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=portal",
			"-days", days, "-keyout", "-"))
		current.Store(new(must.Get(tls.X509KeyPair(pem, pem))(t)))
	}
}
