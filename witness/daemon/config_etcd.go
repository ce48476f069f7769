package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/pki"
)

// TLSConfig names the files of a TLS listener, in PEM form.
type TLSConfig struct {
	Cert string `yaml:"cert"` // The certificate with its intermediates.
	Key  string `yaml:"key"`
	// ClientCA verifies client certificates. If it is set, clients must present a certificate.
	ClientCA string `yaml:"client_ca"`
	// ClientCert is "required" (the default with client_ca), or "optional" to admit clients that
	// log in with a password instead.
	ClientCert string `yaml:"client_cert"`
}

// loadTLSConfig reads the files and returns the server configuration. The error lists all problems
// at once. port is the name of the enclosing section.
func (t *TLSConfig) loadTLSConfig(port string) (*tls.Config, error) {
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf("  "+port+".tls."+format, args...)) }
	out, err := pki.ServerConfigFromFiles(t.Cert, t.Key)
	if t.Cert == "" || t.Key == "" {
		add("cert, key: TLS requires both a certificate file and a key file")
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
			add("client_cert: client certificates cannot be verified without a CA. Set `%s.tls.client_ca`", port)
		}
		if t.ClientCert == "optional" {
			out.ClientAuth = tls.VerifyClientCertIfGiven
		}
	default:
		add("client_cert: %q must be `required` or `optional`", t.ClientCert)
	}
	return out, errors.Join(errs...)
}

// EtcdConfig configures the port of the etcd API.
type EtcdConfig struct {
	ListenConfig `yaml:",inline"`
	TLS          *TLSConfig `yaml:"tls"` // If TLS is nil, the port uses the certificate of this witness.
	// MaxConnections limits the connections of authenticated clients. The default depends on the
	// limits for open files and memory.
	MaxConnections int `yaml:"max_connections"`

	tls *tls.Config
}

// loadTLSFiles reads the files that the `etcd.tls` section names, if there is such a section.
func (e *EtcdConfig) loadTLSFiles() (err error) {
	if e.TLS != nil {
		e.tls, err = e.TLS.loadTLSConfig(portEtcd)
	}
	return err
}
