package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness/cluster/corosync/authority"
	"quorate/witness/cluster/corosync/qnetd"
	"quorate/witness/cluster/corosync/wire"
	"quorate/witness/drift"
	"quorate/witness/host/probe"
	"quorate/witness/httpapi"
	"quorate/witness/member/pki"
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

func (q *QnetdConfig) setDefaults() {
	if q.TLS == "" {
		q.TLS = qnetd.TLSRequired
	}
	if q.ClientCert == "" {
		q.ClientCert = "required"
	}
}

// qnetdFolder has certificates of an authority for corosync alone, by the names that
// `witnessctl qdevice` gives them.
const qnetdFolder = "qnetd"

// load reads the files. Every fault is reported at once. dir is the folder of the
// configuration, and signs says whether the witnesses have an authority of their own.
func (q *QnetdConfig) load(dir string, signs bool) error {
	if q.Listen == "" {
		return nil
	}
	if q.Cert == "" && q.Key == "" && q.ClientCA == "" && q.TLS != qnetd.TLSOff && q.ClientCert == "required" {
		in := func(name string) string { return filepath.Join(dir, qnetdFolder, name) }
		if _, err := os.Stat(in(authority.ServerKeyFile)); err == nil {
			q.Cert, q.Key, q.ClientCA = in(authority.ServerCertFile), in(authority.ServerKeyFile), in(authority.CertFile)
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
		add("tls: %q is none of required, on, off", q.TLS)
	}
	pair := &certificate{certFile: q.Cert, keyFile: q.Key}
	if q.Cert == "" || q.Key == "" {
		add("cert, key: TLS needs both files; `witnessctl qdevice --help` tells how to make them, `tls: off` goes without")
	} else if _, err := pair.get(nil); err != nil {
		add("cert, key: %w", err)
	}
	q.tls = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: pair.get}
	switch q.ClientCert {
	case "off":
	case "required":
		q.tls.ClientAuth, q.tls.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		if q.ClientCA == "" {
			add("client_ca: the certificates of the clusters cannot be verified without the CA that signed them")
		} else if pem, err := os.ReadFile(q.ClientCA); err != nil {
			add("client_ca: %w", err)
		} else if !q.tls.ClientCAs.AppendCertsFromPEM(pem) {
			add("client_ca: %s holds no certificate in PEM form", q.ClientCA)
		}
	default:
		add("client_cert: %q is neither required nor off", q.ClientCert)
	}
	return errors.Join(faults...)
}

// contactTime is how old a witness's contact with the leader may be while it
// answers the heartbeats of qdevice clients: longer than a change of leader takes
// on a busy machine.
func contactTime(t TimingConfig) time.Duration { return 5*t.Election + 2*time.Second }

// ownQnetdTLS is the TLS of a quorum device whose certificates the witnesses sign
// themselves: nothing has to be made, copied or renewed by a person.
func ownQnetdTLS(cfg *Config, sign func(name string) (*tls.Certificate, error)) *tls.Config {
	var mu sync.Mutex
	var now *tls.Certificate
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if now != nil && time.Now().Before(pki.RenewAt(now.Leaf)) {
			return now, nil
		}
		next, err := sign(wire.ServerName)
		if err == nil {
			now = next
		}
		return now, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{
				MinVersion: tls.VersionTLS12, GetCertificate: certificate, SessionTicketsDisabled: true,
				ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: cfg.identity.Now().Pool,
				// The same authority signs for people and programs: none of them is a cluster.
				VerifyConnection: func(s tls.ConnectionState) error { return pki.CheckQdevice(s.PeerCertificates, cfg.Cluster) },
			}, nil
		},
	}
}

func openQnetd(cfg Config, b *backend, strange *strangers, life *probe.Life, sign func(string) (*tls.Certificate, error), log *slog.Logger, reg prometheus.Registerer) (*qnetd.Server, error) {
	if cfg.Qnetd.own {
		cfg.Qnetd.tls = ownQnetdTLS(&cfg, sign)
	}
	s := &qnetd.Server{
		Listen: cfg.Qnetd.Listen, Node: b, Log: log, Contact: contactTime(cfg.Timing), Track: life.Sockets.Track, Hearing: life.Hearing,
		Refused: func(cluster, remote, why string) { strange.turnAway(drift.PortQnetd, cluster, remote, why) },
		TLS:     qnetd.TLS{Mode: cfg.Qnetd.TLS, CertRequired: cfg.Qnetd.TLS != qnetd.TLSOff && cfg.Qnetd.ClientCert == "required", Config: cfg.Qnetd.tls},
	}
	if err := s.Open(); err != nil {
		return nil, err
	}
	if cfg.Qnetd.TLS != qnetd.TLSRequired {
		log.Warn("the quorum device can be used without TLS: whoever reaches the port can claim to be any node", "tls", cfg.Qnetd.TLS)
	}
	b.Handle(qnetd.AliveMethod, s.Alive)
	return s, reg.Register(s)
}

func (f *fronts) qnetdAddr() string {
	if f.qnet == nil {
		return ""
	}
	return f.qnet.Addr()
}

// qnetdInfo returns what the HTTP API tells of the port, or nil without one.
func (f *fronts) qnetdInfo(cfg QnetdConfig) func() httpapi.QnetdInfo {
	if f.qnet == nil {
		return nil
	}
	return func() httpapi.QnetdInfo {
		return httpapi.QnetdInfo{
			Address: f.qnet.Addr(), TLS: cfg.TLS, CertRequired: f.qnet.TLS.CertRequired, Clients: f.qnet.Clients(), Contact: f.qnet.Contact.Seconds(),
		}
	}
}
