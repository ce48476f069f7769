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
	clients  = 64              // connections at a time
	look     = time.Second     // for a change of address, which nobody tells
	farewell = 5 * time.Second // for the last answer to reach the browser
)

// Serve shows on the consoles where the page is, and serves it, until the machine is a
// witness or ctx ends.
func (p *Server) Serve(ctx context.Context, l net.Listener) error {
	p.over = make(chan struct{})
	if p.address == nil {
		p.address = ownAddress
	}
	cert, err := selfSigned(time.Now())
	if err != nil {
		return err
	}
	sum := sha256.Sum256(cert.Certificate[0])
	server := &http.Server{
		Handler: p.handler(), ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 8 << 10,
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{*cert}, MinVersion: tls.VersionTLS12},
		// Each browser that does not trust the certificate yet would be a line.
		ErrorLog: log.New(io.Discard, "", 0),
	}
	server.Protocols = new(http.Protocols)
	server.Protocols.SetHTTP1(true) // one order at a time on each connection: 64 clients cannot take all memory
	ended := make(chan error, 1)
	go func() { ended <- server.ServeTLS(netutil.LimitListener(l, clients), "", "") }()
	port := ""
	if _, at, err := net.SplitHostPort(l.Addr().String()); err == nil && at != "443" {
		port = ":" + at
	}
	tick := time.NewTicker(look)
	defer tick.Stop()
	for shown := ""; ; {
		code := p.lock.fresh(time.Now())
		text := noNetwork(cards())
		if at := p.address(); at.IsValid() {
			host := at.String()
			if at.Is6() {
				host = "[" + host + "]"
			}
			text = screen("https://"+host+port, code, fmt.Sprintf("%X", sum))
		}
		if now, err := p.Machine.State(ctx); err == nil && len(now.Faults) > 0 { // the picture has pushed the log off the screen
			text += escape.Lines(now.Faults.Error()) + "\n"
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
		case err := <-ended:
			return err
		case <-p.over:
		case <-ctx.Done():
		}
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), farewell)
		defer cancel()
		if err := server.Shutdown(last); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return server.Close()
	}
}

// selfSigned makes a certificate that nobody vouches for but the machine's screen. The
// clock may not be right yet, on either side.
func selfSigned(now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	of := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Quorate, not set up yet"}, DNSNames: []string{"quorate"},
		NotBefore: now.AddDate(0, -1, 0), NotAfter: now.AddDate(1, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, of, of, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// card is a network port of the machine.
type card struct {
	Name    string `json:"name"`
	MAC     string `json:"mac"`
	HasLink bool   `json:"cable"`
}

func cards() []card {
	all, _ := net.Interfaces() // without them, none is named
	var out []card
	for _, i := range all {
		if len(i.HardwareAddr) == 6 && i.Flags&net.FlagLoopback == 0 {
			out = append(out, card{i.Name, i.HardwareAddr.String(), i.Flags&net.FlagRunning != 0})
		}
	}
	return out
}

// ownAddress returns the address under which a browser finds this machine: rather IPv4
// than IPv6, and one that it gave itself only if there is no other.
func ownAddress() netip.Addr {
	all, _ := net.InterfaceAddrs() // without them, there is none
	var found []netip.Addr
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() && (p.Addr().Is4() || !p.Addr().IsLinkLocalUnicast()) {
			found = append(found, p.Addr())
		}
	}
	if len(found) == 0 {
		return netip.Addr{}
	}
	return slices.MinFunc(found, func(a, b netip.Addr) int { return rank(a) - rank(b) })
}

func rank(a netip.Addr) int {
	switch {
	case a.IsLinkLocalUnicast():
		return 2
	case a.Is6():
		return 1
	}
	return 0
}
