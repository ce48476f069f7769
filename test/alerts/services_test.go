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

const services = `
zones: [{name: db.test., ns: [{name: ns1.db.test., address: 10.0.1.11}]}]
pools:
- {name: www, zone: db.test., check: {kind: http}, targets: [{name: north, addresses: [10.0.9.21]}, {name: south, addresses: [10.0.9.22]}]}
checks:
- {name: queue, driver: tcp, interval: 1s, settings: {address: "10.0.9.23:5672"}}
- {name: login, driver: http, interval: 1s, settings: {url: "http://10.0.9.23/"}}
- {name: portal, driver: tls, interval: 1s, settings: {address: "10.0.9.24:443", insecure: "true"}}
`

// openServices has witnesses as `witnessctl init` makes them, and what they look at beside clusters.
func openServices(t *testing.T) (*rig, []fault) {
	l := lab.Open(t)
	w := l.InitWitnesses(t, lab.WitnessOptions{})
	r := &rig{w, newPager(t, w, 1)}
	north, south, app, portal := beside(t, w, "north", 21), beside(t, w, "south", 22), beside(t, w, "app", 23), beside(t, w, "portal", 24)
	fine := func(http.ResponseWriter, *http.Request) {}
	serve(t, north, ":80", fine)
	serve(t, south, ":80", fine)
	stopQueue, stopLogin := serve(t, app, ":5672", fine), serve(t, app, ":80", fine)
	certify := serveTLS(t, portal)
	certify("365")
	r.Apply(t, services)
	loseNorth := func() func() {
		l.Isolate(t, north)
		return func() { l.Heal(t, north) }
	}
	return r, []fault{
		{name: "a target of a pool is lost", kind: alert.PoolDegraded, says: "north", bring: loseNorth},
		{name: "all targets of a pool are lost", kind: alert.PoolDown, says: "www", bring: func() func() {
			l.Partition(t, []*lab.Host{north, south}, r.Hosts())
			return func() {
				l.Heal(t, north)
				l.Heal(t, south)
			}
		}},
		{name: "a checked port is closed", kind: alert.CheckFailing, says: "refused", bring: func() func() {
			stopQueue()
			return func() { serve(t, app, ":5672", fine) }
		}},
		{name: "a checked page answers 503", kind: alert.CheckFailing, says: "503", bring: func() func() {
			stopLogin()
			stop := serve(t, app, ":80", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
			return func() {
				stop()
				serve(t, app, ":80", fine)
			}
		}},
		{name: "one witness does not reach a service", kind: alert.CheckPartlyFailing, says: "w2", bring: func() func() {
			l.Cut(t, portal, r.Nodes[1].Host)
			return func() { l.Heal(t, portal) }
		}},
		{name: "the certificate of a service has 3 days left", kind: alert.TLSExpiring, says: "portal", bring: func() func() {
			certify("3")
			return func() { certify("365") }
		}},
		{name: "the certificate of a client is near its end", kind: alert.CertificateExpiring, says: "patroni", known: "certificate-expiring", bring: func() func() {
			r.Ctl(t, "cert", "issue", "patroni", "--ttl", "20s", "--out", t.TempDir())
			return func() { r.IssueCert(t, "patroni") }
		}},
		{name: "a receiver does not answer", kind: alert.ReceiverFailing, says: "chat", with: alert.PoolDegraded, bring: func() func() {
			r.Apply(t, fmt.Sprintf(`receivers: [{name: chat, driver: webhook, settings: {url: "http://%s:8000/"}}]`, app.IP()))
			mend := loseNorth() // only a message finds that out
			return func() {
				serve(t, app, ":8000", fine)
				mend()
			}
		}},
	}
}

// serveTLS returns the function that gives a server a new certificate for some days.
func serveTLS(t *testing.T, h *lab.Host) (certify func(days string)) {
	var now atomic.Pointer[tls.Certificate]
	config := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return now.Load(), nil }}
	serveAt(t, tls.NewListener(must.Get(h.Listen(t.Context(), h.IP()+":443"))(t), config), http.NotFound)
	return func(days string) {
		pem := []byte(h.Run(t, "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=portal", "-days", days, "-keyout", "-"))
		now.Store(new(must.Get(tls.X509KeyPair(pem, pem))(t)))
	}
}
