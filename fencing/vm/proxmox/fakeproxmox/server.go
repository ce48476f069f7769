package fakeproxmox

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// rejectionDelay is how long Proxmox VE delays its response to a wrong token.
	rejectionDelay = 3 * time.Second
	// statusNoRoute is the status with which a node reports that it cannot forward a request.
	statusNoRoute = 595
)

// object is a JSON object.
type object = map[string]any

// failure is a response with an error status.
type failure struct {
	status  int
	message string
}

func newFailure(status int, format string, args ...any) failure {
	return failure{status: status, message: fmt.Sprintf(format, args...)}
}

// Handler returns the API of one node. A node that is Dead or Unreachable never responds.
func (c *Cluster) Handler(name string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(io.LimitReader(r.Body, 1<<16))
		data, responds := c.handleRequest(name, r, body)
		if !responds {
			<-r.Context().Done()
			return
		}
		w.Header().Set("Content-Type", "application/json;charset=UTF-8")
		response := object{"data": data}
		if f, failed := data.(failure); failed {
			if f.status == http.StatusUnauthorized {
				time.Sleep(rejectionDelay)
			}
			w.WriteHeader(f.status)
			response = object{"data": nil, "message": f.message + "\n"}
		}
		text := appendJSON(make([]byte, 0, 512), response)
		_, _ = w.Write(append(text, '\n')) // The client may have disconnected.
	})
}

// handleRequest returns the data of the response, or a [failure].
func (c *Cluster) handleRequest(name string, r *http.Request, body []byte) (data any, responds bool) {
	defer c.lockAndAdvance()()
	if !c.isReachable(name) {
		return nil, false
	}
	c.recordEvent("%s: %s %s %s", name, r.Method, r.URL.Path, body)
	if r.Header.Get("Authorization") != "PVEAPIToken="+TokenID+"="+Token {
		return newFailure(http.StatusUnauthorized, "Authentication failed!"), true
	}
	path := strings.TrimPrefix(r.URL.Path, "/api2/json")
	if rest, isForwarded := strings.CutPrefix(path, "/nodes/"); isForwarded {
		target, rest, _ := strings.Cut(rest, "/")
		if !c.isReachable(target) {
			return newFailure(statusNoRoute, "No route to host"), true
		}
		return c.serveNode(target, r, rest, body), true
	}
	return c.serveCluster(name, r, path), true
}

func (c *Cluster) isReachable(name string) bool {
	n := c.nodes[name]
	return n != nil && n.condition != Dead && n.condition != Unreachable
}

// Serve serves the API of one node over TLS, with a new self-signed certificate. It returns the
// value for the setting cert_sha256, and a function that closes the listener and all connections.
func (c *Cluster) Serve(name string, listener net.Listener) (fingerprint string, stop func(), err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", nil, err
	}
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return "", nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	server := &http.Server{Handler: c.Handler(name), ErrorLog: log.New(io.Discard, "", 0)}
	panics.Go(func() { _ = server.Serve(tls.NewListener(listener, config)) })
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:]), func() { _ = server.Close() }, nil
}
