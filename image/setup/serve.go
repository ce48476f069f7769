package setup

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/netutil"

	"github.com/quorate/quorate/internal/escape"
)

const (
	maxConnections  = 64              // This is the limit of concurrent connections.
	pollInterval    = time.Second     // There is no notification of a change of address.
	shutdownTimeout = 5 * time.Second // This is how long the last response may take to reach the browser.
)

// Serve serves the setup page over HTTPS until the machine is a witness or ctx ends. Meanwhile, it
// keeps the URL, the setup code and the certificate fingerprint on the consoles up to date.
func (p *Server) Serve(ctx context.Context, listener net.Listener) error {
	p.done = make(chan struct{})
	if p.address == nil {
		p.address = findOwnAddress
	}
	cert, err := newSelfSignedCert(time.Now())
	if err != nil {
		return err
	}
	sum := sha256.Sum256(cert.Certificate[0])
	server := &http.Server{
		Handler:           p.newHandler(),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       30 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    8 << 10,
		TLSConfig:         &tls.Config{Certificates: []tls.Certificate{*cert}, MinVersion: tls.VersionTLS12},
		// Otherwise, every browser that does not trust the certificate yet would cause a log line.
		ErrorLog: log.New(io.Discard, "", 0),
	}
	server.Protocols = new(http.Protocols)
	// HTTP/1 allows one request at a time on each connection, so the clients cannot exhaust the
	// memory.
	server.Protocols.SetHTTP1(true)
	serveErr := make(chan error, 1)
	go func() { serveErr <- server.ServeTLS(netutil.LimitListener(listener, maxConnections), "", "") }()
	port := ""
	if _, at, err := net.SplitHostPort(listener.Addr().String()); err == nil && at != "443" {
		port = ":" + at
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	// This loop runs once per pollInterval, and redraws the consoles when the text has changed.
	for shown := ""; ; {
		code := p.verifier.currentCode(time.Now())
		text := renderNoNetworkScreen(listInterfaces())
		if at := p.address(); at.IsValid() {
			host := at.String()
			if at.Is6() {
				host = "[" + host + "]"
			}
			text = renderSetupScreen("https://"+host+port, code, fmt.Sprintf("%X", sum))
		}
		// Repeat the errors, because the QR code has pushed the log off the screen.
		state, stateErr := p.Machine.State(ctx)
		if stateErr == nil && len(state.Errors) > 0 {
			text += escape.Lines(state.Errors.Error()) + "\n"
		}
		if text != shown {
			if err := p.Machine.ShowOnConsoles(ctx, text); err != nil {
				slog.Warn("cannot show the setup instructions on the console", "err", err)
			}
			shown = text
		}
		select {
		case <-tick.C:
			continue
		case err := <-serveErr:
			return err
		case <-p.done:
		case <-ctx.Done():
		}
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if err := server.Shutdown(shutdownCtx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return server.Close()
	}
}

// newSelfSignedCert creates the certificate of the setup page. An operator verifies it by the
// fingerprint on the console. It is valid from a month ago, because the clock of the machine or of
// the browser may be wrong.
func newSelfSignedCert(now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Quorate, not set up yet"}, DNSNames: []string{"quorate"},
		NotBefore: now.AddDate(0, -1, 0), NotAfter: now.AddDate(1, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// networkInterface describes a network interface of the machine.
type networkInterface struct {
	Name    string `json:"name"`
	MAC     string `json:"mac"`
	HasLink bool   `json:"cable"`
}

// listInterfaces returns the interfaces that have an Ethernet address.
func listInterfaces() []networkInterface {
	all, _ := net.Interfaces() // After an error, the list is empty.
	var out []networkInterface
	for _, i := range all {
		if len(i.HardwareAddr) == 6 && i.Flags&net.FlagLoopback == 0 {
			out = append(out, networkInterface{i.Name, i.HardwareAddr.String(), i.Flags&net.FlagRunning != 0})
		}
	}
	return out
}

// findOwnAddress returns the address at which a browser can reach this machine, or the zero value
// if there is none. It prefers IPv4 to IPv6, and returns a self-assigned (link-local) IPv4 address
// only if there is no other.
func findOwnAddress() netip.Addr {
	all, _ := net.InterfaceAddrs() // After an error, no address is found.
	var found []netip.Addr
	for _, a := range all {
		prefix, err := netip.ParsePrefix(a.String())
		if err != nil || prefix.Addr().IsLoopback() {
			continue
		}
		if addr := prefix.Addr(); addr.Is4() || !addr.IsLinkLocalUnicast() {
			found = append(found, addr)
		}
	}
	if len(found) == 0 {
		return netip.Addr{}
	}
	return slices.MinFunc(found, func(a, b netip.Addr) int { return rankAddress(a) - rankAddress(b) })
}

// rankAddress returns a lower number for an address that findOwnAddress prefers.
func rankAddress(a netip.Addr) int {
	switch {
	case a.IsLinkLocalUnicast():
		return 2
	case a.Is6():
		return 1
	}
	return 0
}
