package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/cluster/corosync/qnetd"
)

// QnetdConfig configures the port on which the witness acts as the quorum device for corosync.
type QnetdConfig struct {
	// Listen is the address as host:port. corosync-qdevice connects to port 5403. An empty address
	// disables the service.
	Listen string `yaml:"listen"`
	// TLS is "required" (the default), "on" (a client may connect without TLS, and then without a
	// certificate) or "off".
	TLS string `yaml:"tls"`
	// Cert is a PEM file with a certificate that is valid for the name "Qnetd Server". If Cert, Key
	// and ClientCA are all empty, the files in the directory "qnetd" next to the configuration file
	// are used. If those do not exist either, the CA of the witnesses is used.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// ClientCA verifies the certificates of the clusters, whose common name is the
	// cluster_name.
	ClientCA string `yaml:"client_ca"`
	// ClientCert is "required" (the default) or "off", which lets any client claim to be any
	// cluster.
	ClientCert string `yaml:"client_cert"`

	tls *tls.Config
	// usesWitnessCA is true if the CA of the witnesses signs the server and client certificates.
	usesWitnessCA bool
}

// qnetdDir holds quorum device certificates from an external CA, such as that of a corosync-qnetd.
const qnetdDir = "qnetd"

// loadTLSFiles validates the TLS settings and reads the certificate files. The error lists all
// problems at once. dir is the directory of the configuration file. hasWitnessCA reports whether
// the witnesses have their own CA, which is used if no files are configured or found.
func (q *QnetdConfig) loadTLSFiles(dir string, hasWitnessCA bool) error {
	if q.Listen == "" {
		return nil
	}
	namesNoFiles := q.Cert == "" && q.Key == "" && q.ClientCA == ""
	usesMutualTLS := q.TLS != qnetd.TLSOff && q.ClientCert == "required"
	if namesNoFiles && usesMutualTLS {
		defaultKey := filepath.Join(dir, qnetdDir, "server.key")
		if _, err := os.Stat(defaultKey); err == nil {
			q.Cert = filepath.Join(dir, qnetdDir, "server.crt")
			q.Key = defaultKey
			q.ClientCA = filepath.Join(dir, qnetdDir, "ca.crt")
		} else if hasWitnessCA {
			q.usesWitnessCA = true
			return nil
		}
	}
	var errs []error
	add := func(format string, args ...any) { errs = append(errs, fmt.Errorf("  qnetd."+format, args...)) }
	switch q.TLS {
	case qnetd.TLSOff:
		return nil
	case qnetd.TLSOn, qnetd.TLSRequired:
	default:
		add("tls: %q must be `required`, `on` or `off`", q.TLS)
	}
	var err error
	q.tls, err = pki.ServerConfigFromFiles(q.Cert, q.Key)
	if q.Cert == "" || q.Key == "" {
		add("cert, key: TLS requires both a certificate file and a key file. See docs/guides/pacemaker.md, " +
			"or set `tls: off`")
	} else if err != nil {
		add("cert, key: %w", err)
	}
	switch q.ClientCert {
	case "off":
	case "required":
		if q.ClientCA == "" {
			add("client_ca: a CA certificate is required to verify the certificates of the corosync clusters")
		} else if err := pki.RequireClientCerts(q.tls, q.ClientCA); err != nil {
			add("client_ca: %w", err)
		}
	default:
		add("client_cert: %q must be `required` or `off`", q.ClientCert)
	}
	return errors.Join(errs...)
}
