package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/pki"
)

// TLSConfig names the files of a TLS listener, in PEM form.
type TLSConfig struct {
	Cert string `yaml:"cert"` // certificate with its intermediates
	Key  string `yaml:"key"`
	// ClientCA verifies client certificates, which clients then must have.
	ClientCA string `yaml:"client_ca"`
	// ClientCert: "required" (default with client_ca) or "optional", for clients
	// that log in with a password instead.
	ClientCert string `yaml:"client_cert"`
}

// load reads the files. Every fault is reported at once.
func (t *TLSConfig) load() (*tls.Config, error) {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("  etcd.tls."+format, args...)) }
	out, err := pki.ServerConfigFromFiles(t.Cert, t.Key)
	if t.Cert == "" || t.Key == "" {
		add("cert, key: both files are required for TLS")
	} else if err != nil {
		add("cert, key: %w", err)
	}
	if t.ClientCA != "" {
		if err := pki.RequireClientCerts(out, t.ClientCA); err != nil {
			add("client_ca: %w", err)
		}
	}
	switch t.ClientCert {
	case "":
	case "required", "optional":
		if t.ClientCA == "" {
			add("client_cert: client certificates cannot be verified without a CA. Set `etcd.tls.client_ca`")
		}
		if t.ClientCert == "optional" {
			out.ClientAuth = tls.VerifyClientCertIfGiven
		}
	default:
		add("client_cert: %q must be `required` or `optional`", t.ClientCert)
	}
	return out, errors.Join(faults...)
}

// EtcdConfig is the port of the etcd API.
type EtcdConfig struct {
	ListenConfig   `yaml:",inline"`
	TLS            *TLSConfig `yaml:"tls"`             // nil = the certificate of this witness
	MaxConnections int        `yaml:"max_connections"` // of known clients; default: by files and memory

	tls *tls.Config
}

// load reads the files that the section names.
func (e *EtcdConfig) load() (err error) {
	if e.TLS != nil {
		e.tls, err = e.TLS.load()
	}
	return err
}
