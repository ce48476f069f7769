package lab

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// WitnessCluster is three servers of one store, each on a host of its own: witnessd, or etcd to compare with.
type WitnessCluster struct {
	Lab     *Lab
	Nodes   []*Node
	Client  *Host     // where people and programs ask from
	CtlPath string    // path of witnessctl
	Admin   *Identity // nil unless they come from Init
	Token   string    // that witnessctl shows

	argv func(t testing.TB, n *Node) []string
}

// Node is one of them. What a test changes of it counts from its next start.
type Node struct {
	*Process // the one that was started last
	Name     string
	Host     *Host
	Dir      string // has its configuration, and its data in "data"
	Program  string
	Wrapper  []string // a command that runs the program
	Join     bool     // it belongs to no cluster yet, and waits to be added

	site  int
	token string
	admin *Identity // of witnesses that witnessctl has set up
}

// Addr is the address of one of its ports.
func (n *Node) Addr(port int) string { return fmt.Sprint(n.Host.IP(), ":", port) }

// URL is that of its API: in clear, unless witnessctl has set it up.
func (n *Node) URL() string {
	if n.admin != nil {
		return "https://" + n.Addr(HTTPPort)
	}
	return "http://" + n.Addr(HTTPPort)
}

// The ports of a witness. It has the first two always, and the others by the lines below.
const (
	PeerPort  = 7400
	HTTPPort  = 8080
	EtcdPort  = 2379
	QnetdPort = 5403

	EtcdConfig          = `etcd: {listen: "$IP:2379"}` + "\n"
	QnetdConfig         = `qnetd: {listen: "$IP:5403", tls: off}` + "\n"
	SeparateSitesConfig = "site: site$N\n"
)

// WitnessOptions is how some witnesses differ from the usual ones.
type WitnessOptions struct {
	Config        string      // more lines of each one's configuration; $IP is its address, $N its number
	Prepare       func(*Node) // is called for each before its first start
	TLS           bool        // no port is in clear: Prepare gives them identities, and the test waits for them
	Single        bool        // one witness instead of three
	NamePrefix    string      // of their names, if it is not "w"
	AddressOffset int         // their addresses follow this one, if it is not 10
}

// StartWitnesses starts witnessd of this tree on the new hosts w1, w2, w3, and waits until they have a leader.
func (l *Lab) StartWitnesses(t testing.TB, s WitnessOptions) *WitnessCluster {
	t.Helper()
	tr := l.trio(t, cmp.Or(s.NamePrefix, "w"), cmp.Or(s.AddressOffset, 10), Build(t, "cmd/witnessd"))
	if s.Single {
		tr.Nodes = tr.Nodes[:1]
	}
	tr.CtlPath = Build(t, "cmd/witnessctl")
	tr.argv = func(t testing.TB, n *Node) []string {
		config := WriteFile(t, n.Dir, "witnessd.yaml", tr.config(n, s))
		must.NoError(t, os.Chmod(config, 0o600)) // it may have secrets
		return []string{"--config", config}
	}
	for _, n := range tr.Nodes {
		if s.Prepare != nil {
			s.Prepare(n)
		}
		tr.Start(t, n)
	}
	if !s.TLS {
		tr.WaitLeader(t)
	}
	return tr
}

func (tr *WitnessCluster) config(n *Node, s WitnessOptions) string {
	text := fmt.Sprintf("name: %s\ndata_dir: %s/data\nhttp: {listen: %q}\n", n.Name, n.Dir, n.Addr(HTTPPort))
	if n.Join {
		text += fmt.Sprintf("join: true\npeer: {listen: %q, advertise: %[1]q}\n", n.Addr(PeerPort))
	} else {
		peers := tr.list(func(p *Node) string { return fmt.Sprintf(" %s: %q", p.Name, p.Addr(PeerPort)) })
		text += fmt.Sprintf("peers: {%s}\npeer: {listen: %q}\n", peers, n.Addr(PeerPort))
	}
	if !s.TLS {
		text += "plaintext_ports: [peer, http, etcd]\n"
	}
	return text + n.expand(s.Config)
}

func (n *Node) expand(config string) string {
	return strings.NewReplacer("$IP", n.Host.IP(), "$N", strconv.Itoa(n.site)).Replace(config)
}

// StartEtcd starts a real etcd, with its default settings but for flags, on three new hosts, and waits until all are well.
func (l *Lab) StartEtcd(t testing.TB, prefix string, offset int, flags ...string) *WitnessCluster {
	t.Helper()
	tr := l.trio(t, prefix, offset, "/usr/bin/etcd")
	tr.argv = func(_ testing.TB, n *Node) []string {
		client, peer := "http://"+n.Addr(EtcdPort), "http://"+n.Addr(2380)
		return append([]string{
			"--name", n.Name, "--data-dir", n.Dir, "--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", tr.list(func(p *Node) string { return p.Name + "=http://" + p.Addr(2380) }),
		}, flags...)
	}
	tr.Start(t, tr.Nodes...)
	tr.WaitEtcd(t)
	return tr
}

// WaitEtcd waits until each calls itself healthy at the port of etcd's API.
func (tr *WitnessCluster) WaitEtcd(t testing.TB) {
	t.Helper()
	for _, n := range tr.Nodes {
		Wait(t, DefaultTimeout, n.Name+" to be healthy", func(ctx context.Context) error {
			return tr.Client.APIClient(askBound, nil).CallOK(ctx, "GET", "http://"+n.Addr(EtcdPort)+"/health", "", nil)
		})
	}
}

func (l *Lab) trio(t testing.TB, prefix string, offset int, program string) *WitnessCluster {
	t.Helper()
	tr := &WitnessCluster{Lab: l, Client: l.hosts["client"]}
	if tr.Client == nil {
		tr.Client = l.AddHost(t, "client", 50)
	}
	for i := 1; i <= 3; i++ {
		name := fmt.Sprint(prefix, i)
		tr.Nodes = append(tr.Nodes, &Node{Name: name, Host: l.AddHost(t, name, offset+i), Dir: filepath.Join(l.dataDir, name), Program: program, site: i})
	}
	return tr
}

// Start starts nodes on the data that they have.
func (tr *WitnessCluster) Start(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		n.Process = n.Host.MustStart(t, Command{Name: filepath.Base(n.Program), Argv: slices.Concat(n.Wrapper, []string{n.Program}, tr.argv(t, n))})
	}
}

// Kill kills all of them; their hosts refuse connections from then on.
func (tr *WitnessCluster) Kill() {
	for _, n := range tr.Nodes {
		n.Kill()
	}
}

// Hosts are those of the nodes.
func (tr *WitnessCluster) Hosts() []*Host {
	return Map(tr.Nodes, func(n *Node) *Host { return n.Host })
}

// Addrs are the addresses of one port of each.
func (tr *WitnessCluster) Addrs(port int) []string {
	return Map(tr.Nodes, func(n *Node) string { return n.Addr(port) })
}

// URLs are those of their APIs, as programs take them.
func (tr *WitnessCluster) URLs() string { return tr.list((*Node).URL) }

// Others are all nodes but one.
func (tr *WitnessCluster) Others(but *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(tr.Nodes), func(n *Node) bool { return n == but })
}

func (tr *WitnessCluster) list(word func(*Node) string) string {
	return strings.Join(Map(tr.Nodes, word), ",")
}

// Map returns one thing of each item.
func Map[A, B any](items []A, of func(A) B) []B {
	out := make([]B, len(items))
	for i, item := range items {
		out[i] = of(item)
	}
	return out
}
