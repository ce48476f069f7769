package lab

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// Identity is a client certificate, in the files that witnessctl has written.
type Identity struct {
	Dir           string // Dir also contains client.yaml.
	CA, Cert, Key string // CA, Cert and Key are file paths.

	config *tls.Config
}

// loadIdentity loads the CA certificate, and the certificate and key of the named principal, from
// dir.
func loadIdentity(t testing.TB, dir, name string) *Identity {
	t.Helper()
	id := &Identity{
		Dir:  dir,
		CA:   filepath.Join(dir, "ca.pem"),
		Cert: filepath.Join(dir, name+".pem"),
		Key:  filepath.Join(dir, name+".key"),
	}
	cert := must.Get(tls.LoadX509KeyPair(id.Cert, id.Key))(t)
	id.config = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	id.config.RootCAs.AppendCertsFromPEM(must.ReadFile(t, id.CA))
	return id
}

// TLS returns a configuration that trusts the witnesses and presents the client certificate. It
// returns nil if id is nil.
func (id *Identity) TLS() *tls.Config {
	if id == nil {
		return nil
	}
	return id.config.Clone()
}

// InitWitnesses sets up three witnesses with `witnessctl init`, which enables TLS, and starts them.
// They have the addresses that the documentation uses: 10.0.1.11, 10.0.2.11 and 10.0.3.11, with the
// client at 10.0.9.50. InitWitnesses returns when every witness has the CA and accepts the admin
// certificate.
//
// Only Config and Prepare of the options are used. A Config line such as `http: {key: value}` is
// merged into the section that init has written.
func (l *Lab) InitWitnesses(t testing.TB, opts WitnessOptions) *WitnessCluster {
	t.Helper()
	wc := &WitnessCluster{
		Lab:     l,
		Client:  l.AddRoutedHost(t, "client", "10.0.9.50"),
		CtlPath: Build(t, "cmd/witnessctl"),
	}
	wc.argv = func(_ testing.TB, n *Node) []string {
		return []string{"--config", filepath.Join(n.Dir, "witnessd.yaml")}
	}
	argv := []string{wc.CtlPath, "init", "--dir", l.dataDir, "--data", "/DATA"}
	for i, site := range []string{"north", "south", "west"} {
		name := fmt.Sprint("w", i+1)
		host := l.AddRoutedHost(t, name, fmt.Sprintf("10.0.%d.11", i+1))
		wc.Nodes = append(wc.Nodes, &Node{
			Name:    name,
			Host:    host,
			Dir:     filepath.Join(l.dataDir, name),
			Program: Build(t, "cmd/witnessd"),
			number:  i + 1,
		})
		argv = append(argv, "--witness", name+"="+host.IP()+"="+site)
	}
	wc.Client.Run(t, argv...)
	wc.Admin = loadIdentity(t, filepath.Join(l.dataDir, "client"), "admin")
	for _, n := range wc.Nodes {
		n.admin = wc.Admin
		// All hosts of a lab share one file system, so each witness needs its own data directory.
		config := strings.Replace(ReadFile(t, n.Dir, "witnessd.yaml"), "/DATA", filepath.Join(n.Dir, "data"), 1)
		for line := range strings.Lines(n.expandPlaceholders(opts.Config)) {
			section, more, isSection := strings.Cut(strings.TrimSpace(line), ": {")
			sectionStart := "\n" + section + ": {"
			if isSection && strings.Contains(config, sectionStart) {
				config = strings.Replace(config, sectionStart, sectionStart+strings.TrimSuffix(more, "}")+", ", 1)
			} else {
				config += line
			}
		}
		must.NoError(t, os.WriteFile(filepath.Join(n.Dir, "witnessd.yaml"), []byte(config), 0o600))
		if opts.Prepare != nil {
			opts.Prepare(n)
		}
		wc.Start(t, n)
	}
	wc.waitForCA(t)
	wc.WaitUpToDate(t)
	return wc
}

// waitForCA waits until the Raft leader has imported the CA, which happens shortly after the first
// election. Until then, the witnesses cannot issue certificates or adopt a cluster.
func (wc *WitnessCluster) waitForCA(t testing.TB) {
	t.Helper()
	Wait(t, DefaultTimeout, "the import of the CA", func(ctx context.Context) error {
		var body struct {
			HasCA bool `json:"has_ca"`
		}
		if err := wc.Get(ctx, "/v1/certificates", &body); err != nil {
			return err
		}
		return ErrorUnless(body.HasCA, "the witnesses have no CA")
	})
}

// InitAppliance sets up a cluster of the single witness w1 with `witnessctl init`, but does not start
// it. The test must boot a VM that has the address of the node's host and the files in its Dir.
func (l *Lab) InitAppliance(t testing.TB) *WitnessCluster {
	t.Helper()
	wc := &WitnessCluster{Lab: l, Client: l.AddHost(t, "client", 50), CtlPath: Build(t, "cmd/witnessctl")}
	host := l.AddHost(t, "w1", 11)
	wc.Client.Run(t, wc.CtlPath, "init", "--dir", l.dataDir, "--witness", "w1="+host.IP()+"=north")
	wc.Admin = loadIdentity(t, filepath.Join(l.dataDir, "client"), "admin")
	dir := filepath.Join(l.dataDir, "w1")
	wc.Nodes = []*Node{{Name: "w1", Host: host, Dir: dir, admin: wc.Admin, applianceClient: wc.Client}}
	return wc
}

// WaitUpToDate waits until each witness has contact with a quorum and has applied all committed
// entries.
func (wc *WitnessCluster) WaitUpToDate(t testing.TB) {
	t.Helper()
	for _, n := range wc.Nodes {
		Wait(t, DefaultTimeout, n.Name+" to be up to date", func(ctx context.Context) error {
			return n.Get(ctx, "/v1/status?consistent=1", nil)
		})
	}
}

// IssueCert issues a client certificate for a principal. The witnesses must have been started with
// [Lab.InitWitnesses].
func (wc *WitnessCluster) IssueCert(t testing.TB, name string) *Identity {
	t.Helper()
	dir := filepath.Join(wc.Lab.dataDir, "certificates", name)
	// The command fails until the witness can decrypt the CA key.
	wc.WaitCtlOutput(t, DefaultTimeout, "", "cert", "issue", name, "--out", dir)
	return loadIdentity(t, dir, name)
}
