package fenceagent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
)

// isolatedWitness is a witness that has no quorum until elected is set.
type isolatedWitness struct {
	*memapi.Backend
	elected atomic.Bool
}

func (c *isolatedWitness) NodeInfo() httpapi.NodeInfo {
	n := c.Backend.NodeInfo()
	n.HasQuorum = c.elected.Load()
	return n
}

func (c *isolatedWitness) Barrier(ctx context.Context) error {
	if !c.elected.Load() {
		return entry.ErrNoQuorum
	}
	return c.Backend.Barrier(ctx)
}

// silentURL returns the URL of a server that accepts connections and never responds.
func silentURL(t *testing.T) string {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { _ = l.Close() })
	return "http://" + l.Addr().String()
}

// refusedURL returns a URL at which no server listens.
func refusedURL(t *testing.T) string {
	t.Helper()
	return "http://" + ports.Addr(t)
}

// unauthorizedURL returns the URL of a witness that rejects the agent's credentials and counts the
// requests in asked.
func unauthorizedURL(t *testing.T, asked *atomic.Int64) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, `{"code":"unauthenticated","message":"nobody knows this token"}`)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestAllWitnessesRejectCredentials checks that the agent does not retry after every witness has
// rejected it.
func TestAllWitnessesRejectCredentials(t *testing.T) {
	var asked atomic.Int64
	code, _, errs := runWithInput(t,
		"action=off\nplug=pg2\nurl="+unauthorizedURL(t, &asked)+","+unauthorizedURL(t, &asked))
	if code != exitFail || !strings.Contains(errs, "nobody knows this token") || asked.Load() != 2 {
		t.Errorf("code %d after %d questions: %s", code, asked.Load(), errs)
	}
}

func TestEveryWitnessIsTried(t *testing.T) {
	w := newFixture(t)
	alone := httptest.NewServer(httpapi.New(httpapi.Options{Backend: &isolatedWitness{Backend: w.mem}}))
	t.Cleanup(alone.Close)
	wrong := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(wrong.Close)
	for name, first := range map[string]string{
		"refused":          refusedURL(t),
		"silent":           silentURL(t),
		"without a quorum": alone.URL,
		"no witness":       wrong.URL,
		"unauthorized":     unauthorizedURL(t, new(atomic.Int64)),
	} {
		code, out, errs := runWithInput(t, "action=off\nplug=pg2\nurl="+first+","+w.server.URL)
		if code != exitOK || !strings.HasPrefix(out, "db2: ") {
			t.Errorf("%s: code %d, %q, %q", name, code, out, errs)
		}
	}
}

func TestNoWitnessResponds(t *testing.T) {
	code, _, errs := runWithInput(t, "action=off\nplug=pg2\ntimeout=1\nurl="+refusedURL(t)+","+silentURL(t))
	if code != exitFail || !strings.Contains(errs, "no witness with a quorum responded within the time limit") {
		t.Errorf("code %d: %s", code, errs)
	}
}

// TestWaitsForALeader checks that the agent keeps trying while the witnesses elect a leader.
func TestWaitsForALeader(t *testing.T) {
	w := newFixture(t)
	alone := &isolatedWitness{Backend: w.mem}
	asked := make(chan struct{}, 1)
	api := httpapi.New(httpapi.Options{Backend: alone})
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		api.ServeHTTP(rw, r)
		select {
		case asked <- struct{}{}:
		default:
		}
	}))
	t.Cleanup(server.Close)
	go func() {
		<-asked // The first request has been rejected.
		alone.elected.Store(true)
	}()
	if code, _, errs := runWithInput(t, "action=off\nplug=pg2\nurl="+server.URL); code != exitOK {
		t.Errorf("code %d: %s", code, errs)
	}
}

func TestTLS(t *testing.T) {
	w, dir := newFixture(t), t.TempDir()
	own, clients := must.Get(pki.NewIssuer(pkix.Name{CommonName: "cluster"}, nil, time.Hour, time.Now()))(t),
		x509.NewCertPool()
	clients.AddCert(own.Cert)
	cert := must.WriteFile(t, filepath.Join(dir, "cluster.crt"), own.PEM())
	key := must.WriteFile(t, filepath.Join(dir, "cluster.key"), must.Get(own.KeyPEM())(t))
	server := httptest.NewUnstartedServer(w.server.Config.Handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // Rejected clients are expected.
	server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients}
	server.StartTLS()
	serverCert := must.WriteFile(t, filepath.Join(dir, "witness.crt"), pki.EncodeCert(server.Certificate().Raw))
	t.Cleanup(server.Close)
	base := "action=list\ntimeout=2\nurl=" + server.URL
	if code, out, errs := runWithInput(t, base+"\nca_file="+serverCert+"\ncert_file="+cert+"\nkey_file="+key); code !=
		exitOK || out == "" {
		t.Errorf("code %d, %q, %s", code, out, errs)
	}
	for name, options := range map[string]string{
		"no CA for the witness":  "\ncert_file=" + cert + "\nkey_file=" + key,
		"no certificate of ours": "\nca_file=" + serverCert,
	} {
		if code, _, errs := runWithInput(t, base+options); code != exitFail || !strings.Contains(errs, "certificate") {
			t.Errorf("%s: code %d: %s", name, code, errs)
		}
	}
	if code, _, errs := runWithInput(t, base+"\nca_file="+key); code != exitFail ||
		!strings.Contains(errs, "contains no certificate") {
		t.Errorf("code %d: %s", code, errs)
	}
}
