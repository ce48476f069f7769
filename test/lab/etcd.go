package lab

import (
	"os"
	"path/filepath"
	"testing"
)

// NewestEtcdVersion is the etcd release that the footprint benchmark compares Quorate with.
const NewestEtcdVersion = "v3.7.5"

// EtcdOptions customizes the etcd cluster that a lab starts.
type EtcdOptions struct {
	Program string // Program is the path of etcd.
	// NamePrefix and AddressOffset determine the names and addresses, as in [WitnessOptions].
	NamePrefix    string
	AddressOffset int
	PeerTLS       bool     // PeerTLS encrypts the traffic between the members.
	Flags         []string // Flags are added to the command line of each member.
}

// BuildNewestEtcd returns the path of etcd [NewestEtcdVersion], which Debian does not package. The
// first call compiles it, and needs access to the Go module proxy.
func BuildNewestEtcd(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(ModuleRoot(t), "out", "lab", "bin", "etcd-"+NewestEtcdVersion)
	defer lockDir(t, dir).Close()
	program := filepath.Join(dir, "etcd")
	if _, err := os.Stat(program); err != nil {
		// The go.mod of etcd has replace directives, which `go install` does not accept.
		const script = `set -e
			workdir=$1 module=$2 version=$3 program=$4
			cd "$workdir"
			go mod init peer
			go get "$module@$version"
			go build -o "$program.new" "$module"
			mv "$program.new" "$program"`
		runShell(t, script, t.TempDir(), "go.etcd.io/etcd/server/v3", NewestEtcdVersion, program)
	}
	return program
}

// StartEtcd calls [Lab.StartEtcdWith] for Debian's etcd, without TLS.
func (l *Lab) StartEtcd(t testing.TB, prefix string, offset int, flags ...string) *WitnessCluster {
	t.Helper()
	opts := EtcdOptions{Program: "/usr/bin/etcd", NamePrefix: prefix, AddressOffset: offset, Flags: flags}
	return l.StartEtcdWith(t, opts)
}

// StartEtcdWith starts a real etcd cluster on three new hosts, and waits until all members are
// healthy. Apart from the options, etcd uses its default settings.
func (l *Lab) StartEtcdWith(t testing.TB, opts EtcdOptions) *WitnessCluster {
	t.Helper()
	wc := l.addThreeNodes(t, opts.NamePrefix, opts.AddressOffset, opts.Program)
	scheme, flags := "http://", opts.Flags
	if opts.PeerTLS {
		scheme = "https://"
		flags = append([]string{"--peer-auto-tls"}, flags...)
	}
	wc.argv = func(_ testing.TB, n *Node) []string {
		client, peer := "http://"+n.Addr(EtcdPort), scheme+n.Addr(2380)
		return append([]string{
			"--name", n.Name, "--data-dir", n.Dir, "--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", wc.joinPerNode(func(p *Node) string { return p.Name + "=" + scheme + p.Addr(2380) }),
		}, flags...)
	}
	wc.Start(t, wc.Nodes...)
	wc.WaitEtcd(t)
	return wc
}
