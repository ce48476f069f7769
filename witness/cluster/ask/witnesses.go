package ask

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/textutil"
)

// connectTime bounds a connection, so that a witness that swallows packets does not eat the budget.
const connectTime = 3 * time.Second

// Identity is the files by which a program knows the witnesses, and proves who it is. Each may be "".
type Identity struct {
	CA        string `yaml:"ca"` // in place of the machine's authorities, not beside them
	Cert      string `yaml:"cert"`
	Key       string `yaml:"key"`
	TokenFile string `yaml:"token_file"`
	Token     string `yaml:"-"` // if there is no file
}

// Manner is how the witnesses are asked.
type Manner struct {
	Hedge time.Duration                                                        // for which one may think before the next one is asked too
	Again time.Duration                                                        // if not 0: while one is silent, all are asked anew in turn, with this pause. An election may have ended
	Keep  bool                                                                 // connections stay open
	Dial  func(ctx context.Context, network, address string) (net.Conn, error) // nil = from this machine
}

// Witnesses are those that a program asks. Many may do so at once.
type Witnesses struct {
	urls         atomic.Pointer[[]string] // the one that answered last first
	http         *http.Client
	token        string
	hedge, again time.Duration
}

// New reads the files, and returns all their faults at once.
func New(urls []string, id Identity, m Manner) (*Witnesses, error) {
	var faults []error
	w, config := &Witnesses{hedge: m.Hedge, again: m.Again, token: id.Token}, &tls.Config{MinVersion: tls.VersionTLS12}
	if id.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if pem, err := os.ReadFile(id.CA); err != nil {
			faults = append(faults, fmt.Errorf("the authority of the witnesses: %w", err))
		} else if !config.RootCAs.AppendCertsFromPEM(pem) {
			faults = append(faults, fmt.Errorf("the authority of the witnesses: %s holds no certificate in PEM", id.CA))
		}
	}
	if id.Cert != "" || id.Key != "" {
		first, err := tls.LoadX509KeyPair(id.Cert, id.Key)
		if err != nil {
			faults = append(faults, fmt.Errorf("the certificate and its key: %w", err))
		}
		// Read for each connection: a restart for a renewed certificate would cost an agent its leases.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert, err := tls.LoadX509KeyPair(id.Cert, id.Key); err == nil {
				return &cert, nil
			}
			return &first, nil
		}
	}
	if id.TokenFile != "" {
		raw, err := os.ReadFile(id.TokenFile)
		if err != nil {
			faults = append(faults, fmt.Errorf("the token: %w", err))
		}
		w.token = strings.TrimSpace(string(raw))
	}
	var bases []string
	for _, u := range urls {
		bases = append(bases, strings.TrimSuffix(u, "/"))
	}
	w.urls.Store(&bases)
	// No proxy from the environment. HTTP/1.1 closes the connection of a call that is given up, so a dead one is not used twice.
	w.http = &http.Client{Transport: &http.Transport{
		DialContext:         textutil.Either(m.Dial != nil, m.Dial, (&net.Dialer{Timeout: connectTime}).DialContext),
		TLSHandshakeTimeout: connectTime,
		TLSClientConfig:     config,
		DisableKeepAlives:   !m.Keep,
		MaxIdleConnsPerHost: 32,
		MaxConnsPerHost:     32, // a witness closes the oldest of more than 64 that have not said who they are
		IdleConnTimeout:     time.Minute,
	}}
	return w, errors.Join(faults...)
}
