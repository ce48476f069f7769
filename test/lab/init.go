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

// Identity is the certificate of a client, in the files that witnessctl has written.
type Identity struct {
	Dir           string // has client.yaml, too
	CA, Cert, Key string // paths

	config *tls.Config
}

func identity(t testing.TB, dir, name string) *Identity {
	t.Helper()
	id := &Identity{Dir: dir, CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+".key")}
	id.config = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(id.Cert, id.Key))(t)}}
	id.config.RootCAs.AppendCertsFromPEM(must.ReadFile(t, id.CA))
	return id
}

// TLS trusts the witnesses and shows the certificate. It is nil for no identity.
func (id *Identity) TLS() *tls.Config {
	if id == nil {
		return nil
	}
	return id.config.Clone()
}

// InitWitnesses starts three witnesses as `witnessctl init` makes them, with TLS, at the addresses that the pages of docs have:
// 10.0.1.11, 10.0.2.11 and 10.0.3.11. Their clients are at 10.0.9.50. It returns when each lets the admin in.
// Of the setup only Config and Prepare count. A line `http: {more: …}` adds to what init has written there.
func (l *Lab) InitWitnesses(t testing.TB, s WitnessOptions) *WitnessCluster {
	t.Helper()
	tr := &WitnessCluster{Lab: l, Client: l.AddRoutedHost(t, "client", "10.0.9.50"), CtlPath: Build(t, "cmd/witnessctl")}
	tr.argv = func(_ testing.TB, n *Node) []string {
		return []string{"--config", filepath.Join(n.Dir, "witnessd.yaml")}
	}
	argv := []string{tr.CtlPath, "init", "--dir", l.dataDir, "--data", "/DATA"}
	for i, site := range []string{"north", "south", "west"} {
		name := fmt.Sprint("w", i+1)
		host := l.AddRoutedHost(t, name, fmt.Sprintf("10.0.%d.11", i+1))
		tr.Nodes = append(tr.Nodes, &Node{Name: name, Host: host, Dir: filepath.Join(l.dataDir, name), Program: Build(t, "cmd/witnessd"), site: i + 1})
		argv = append(argv, "--witness", name+"="+host.IP()+"="+site)
	}
	tr.Client.Run(t, argv...)
	tr.Admin = identity(t, filepath.Join(l.dataDir, "client"), "admin")
	for _, n := range tr.Nodes {
		n.admin = tr.Admin
		// All machines of a lab share one file system.
		config := strings.Replace(ReadFile(t, n.Dir, "witnessd.yaml"), "/DATA", filepath.Join(n.Dir, "data"), 1)
		for line := range strings.Lines(n.expand(s.Config)) {
			if section, more, ok := strings.Cut(strings.TrimSpace(line), ": {"); ok && strings.Contains(config, "\n"+section+": {") {
				config = strings.Replace(config, "\n"+section+": {", "\n"+section+": {"+strings.TrimSuffix(more, "}")+", ", 1)
			} else {
				config += line
			}
		}
		must.NoError(t, os.WriteFile(filepath.Join(n.Dir, "witnessd.yaml"), []byte(config), 0o600))
		if s.Prepare != nil {
			s.Prepare(n)
		}
		tr.Start(t, n)
	}
	tr.WaitUpToDate(t)
	return tr
}

// WaitUpToDate waits until each witness has contact with a quorum, and knows all that was decided so far.
func (tr *WitnessCluster) WaitUpToDate(t testing.TB) {
	t.Helper()
	for _, n := range tr.Nodes {
		Wait(t, DefaultTimeout, n.Name+" to be up to date", func(ctx context.Context) error { return n.Get(ctx, "/v1/status?consistent=1", nil) })
	}
}

// IssueCert has the witnesses of Init make the certificate of a principal.
func (tr *WitnessCluster) IssueCert(t testing.TB, name string) *Identity {
	t.Helper()
	dir := filepath.Join(tr.Lab.dataDir, "certificates", name)
	tr.WaitCtlOutput(t, DefaultTimeout, "", "cert", "issue", name, "--out", dir) // until the authority is in the state there is none
	return identity(t, dir, name)
}
