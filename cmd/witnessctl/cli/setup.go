package cli

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"quorate/witness/member/pki"
)

// The ports of a witness.
const (
	peerPort   = "7400"
	gossipPort = "7401"
	httpPort   = "8080"
	etcdPort   = "2379"
	dnsPort    = "53"
	qnetdPort  = "5403"
)

// newWitness is what `init` and `join` write for one witness.
type newWitness struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Dir     string `json:"dir"`

	site, cluster, data string
	peers               map[string]string // name → address of the first witnesses; nil = it joins
	service             bool              // systemd starts it
}

// The files that a set-up writes into the folder of a witness.
const (
	daemonFile     = "witnessd.yaml"
	identityFolder = "identity"
)

func (w *newWitness) identity() string { return filepath.Join(w.Dir, identityFolder) }

// free refuses to write over another witness.
func (w *newWitness) free() error {
	var faults []error
	for _, name := range []string{filepath.Join(w.Dir, daemonFile), filepath.Join(w.identity(), pki.NodeCertFile)} {
		raw, err := os.ReadFile(name)
		if err != nil || filepath.Base(name) == daemonFile && !bytes.Contains(append([]byte("\n"), raw...), []byte("\nnode:")) {
			continue // it is not there, or the example of a package
		}
		faults = append(faults, fmt.Errorf("%s is there already: this machine is a witness; name another folder with --dir, or move it away if that witness is no more", name))
	}
	return errors.Join(append(faults, w.local())...)
}

// makeFolders makes the folder of the witness and that of its identity, which
// belongs to whoever has the log: the service.
func (w *newWitness) makeFolders() error {
	if w.service {
		if err := installService(); err != nil {
			return err
		}
	}
	return errors.Join(os.MkdirAll(w.Dir, 0o755), pki.MakeFolder(w.identity(), w.data))
}

// url is where its API will be.
func (w *newWitness) url() string { return "https://" + net.JoinHostPort(w.Address, httpPort) }

// writeConfig writes the configuration of witnessd.
func (w *newWitness) writeConfig() error {
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	say("# Written by witnessctl; docs/install.md tells what else there is.")
	say("node: %s                          # its name for life", w.Name)
	say("cluster: %s", w.cluster)
	if w.site != "" {
		say("site: %s", w.site)
	}
	say("data: %s", w.data)
	if w.peers == nil {
		say("join: true")
	} else {
		var list []string
		for _, name := range slices.Sorted(maps.Keys(w.peers)) {
			list = append(list, fmt.Sprintf("%s: %q", name, net.JoinHostPort(w.peers[name], peerPort)))
		}
		say("peers: {%s}", strings.Join(list, ", "))
	}
	at, gossip := func(port string) string { return net.JoinHostPort(w.Address, port) }, ""
	if net.ParseIP(w.Address) == nil { // a name may be that of a router in front
		at = func(port string) string { return "0.0.0.0:" + port }
	} else if _, err := os.Stat(filepath.Join(w.identity(), pki.GossipKeyFile)); err == nil {
		gossip = fmt.Sprintf(", gossip: %q", at(gossipPort))
	}
	advertise := func(port string) string { return fmt.Sprintf("%q", "https://"+net.JoinHostPort(w.Address, port)) }
	say("peer: {listen: %q, advertise: %q%s}", at(peerPort), net.JoinHostPort(w.Address, peerPort), gossip)
	say("http: {listen: %q, advertise: %s}", at(httpPort), advertise(httpPort))
	say("etcd: {listen: %q, advertise: %s}", at(etcdPort), advertise(etcdPort))
	say("dns: {listen: %q}", at(dnsPort))
	say("qnetd: {listen: %q}", at(qnetdPort))
	return pki.Replace(filepath.Join(w.Dir, daemonFile), []byte(b.String()), 0o644)
}

// First is the first witness of a cluster that has its identity from elsewhere: from a backup.
type First struct{ Name, Address, Site, Cluster, Dir, Data string }

// WriteConfig writes the configuration that `init` would, and returns the name of its file.
func (f *First) WriteConfig() (string, error) {
	if err := errors.Join(pki.CheckName("witness name", f.Name), pki.CheckName("cluster", f.Cluster), os.MkdirAll(f.Dir, 0o755)); err != nil {
		return "", err
	}
	w := &newWitness{Name: f.Name, Address: f.Address, Dir: f.Dir, site: f.Site, cluster: f.Cluster, data: f.Data, peers: map[string]string{f.Name: f.Address}}
	return filepath.Join(f.Dir, daemonFile), w.writeConfig()
}
