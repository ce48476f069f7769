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

// QnetdConfig is the port of the quorum device for corosync.
type QnetdConfig struct {
	Listen string `yaml:"listen"` // host:port; corosync-qdevice dials port 5403; empty turns it off
	// TLS: "required" (default), "on" (a client may go without, and without a
	// certificate) or "off".
	TLS string `yaml:"tls"`
	// Cert is PEM, and must be valid for the name "Qnetd Server". Without it, Key and
	// ClientCA the files in the folder "qnetd" beside the configuration are used if they
	// are there, and else the authority of the witnesses.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// ClientCA verifies the certificates of the clusters, whose common name is the
	// cluster_name.
	ClientCA string `yaml:"client_ca"`
	// ClientCert: "required" (default) or "off", which lets anybody claim any cluster.
	ClientCert string `yaml:"client_cert"`

	tls *tls.Config
	own bool // the authority of the witnesses signs for both sides
}

// qnetdFolder holds quorum device certificates from an external CA, such as that of a corosync-qnetd.
const qnetdFolder = "qnetd"

// load reads the files. Every fault is reported at once. dir is the folder of the
// configuration, and signs says whether the witnesses have an authority of their own.
func (q *QnetdConfig) load(dir string, signs bool) error {
	if q.Listen == "" {
		return nil
	}
	if q.Cert == "" && q.Key == "" && q.ClientCA == "" && q.TLS != qnetd.TLSOff && q.ClientCert == "required" {
		in := func(name string) string { return filepath.Join(dir, qnetdFolder, name) }
		if _, err := os.Stat(in("server.key")); err == nil {
			q.Cert, q.Key, q.ClientCA = in("server.crt"), in("server.key"), in("ca.crt")
		} else if signs {
			q.own = true
			return nil
		}
	}
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf("  qnetd."+format, args...)) }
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
		add("cert, key: both files are required for TLS. See docs/guides/pacemaker.md, or set `tls: off`")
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
	return errors.Join(faults...)
}
