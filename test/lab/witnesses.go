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

// WitnessCluster is a cluster of servers, normally three, each on its own host. The servers are
// witnessd, or etcd for comparison.
type WitnessCluster struct {
	Lab     *Lab
	Nodes   []*Node
	Client  *Host     // Client is the host on which witnessctl and other clients run.
	CtlPath string    // CtlPath is the path of witnessctl.
	Admin   *Identity // Admin is nil unless [Lab.InitWitnesses] created the cluster.
	Token   string    // Token is the API token that witnessctl presents.

	argv func(t testing.TB, n *Node) []string
}

// Node is one server of a [WitnessCluster]. Changes to its fields take effect at its next start.
type Node struct {
	*Process // Process is the most recently started process.
	Name     string
	Host     *Host
	Dir      string // Dir contains the configuration, and the data in the subdirectory "data".
	Program  string
	Wrapper  []string // Wrapper is an optional command that runs the program.
	Join     bool     // Join makes the node start without a cluster and wait to be added.

	number int
	token  string
	admin  *Identity // admin is nil unless `witnessctl init` has set up the node.
	// applianceClient is the host from which Get connects to an appliance. It is nil for other nodes.
	applianceClient *Host
}

// Addr returns the address of one of the node's ports as host:port.
func (n *Node) Addr(port int) string { return fmt.Sprint(n.Host.IP(), ":", port) }

// URL returns the base URL of the node's API. It uses HTTPS only if `witnessctl init` has set up
// the node.
func (n *Node) URL() string {
	if n.admin != nil {
		return "https://" + n.Addr(HTTPPort)
	}
	return "http://" + n.Addr(HTTPPort)
}

// These are the ports of a witness, and configuration lines for [WitnessOptions.Config]. The peer
// and HTTP ports are always open. EtcdConfig and QnetdConfig enable the other two.
const (
	PeerPort  = 7400
	HTTPPort  = 8080
	EtcdPort  = 2379
	QnetdPort = 5403

	EtcdConfig          = `etcd: {listen: "$IP:2379"}` + "\n"
	QnetdConfig         = `qnetd: {listen: "$IP:5403", tls: off}` + "\n"
	SeparateSitesConfig = "site: site$N\n"
)

// WitnessOptions customizes the witnesses that a lab starts.
type WitnessOptions struct {
	// Config is appended to each witness's configuration. $IP stands for its address, and $N for
	// its number.
	Config  string
	Prepare func(*Node) // Prepare is called for each witness before its first start.
	// TLS disables all plaintext ports. Prepare must then provide the certificates, and the test
	// must wait for a leader itself.
	TLS        bool
	Single     bool   // Single starts one witness instead of three.
	NamePrefix string // NamePrefix starts the names of the witnesses. The default is "w".
	// AddressOffset plus a witness's number gives the last part of its address. The default is 10.
	AddressOffset int
}

// StartWitnesses starts the witnessd of this source tree on the new hosts w1, w2 and w3. Unless
// opts.TLS is set, it waits until they have a leader.
func (l *Lab) StartWitnesses(t testing.TB, opts WitnessOptions) *WitnessCluster {
	t.Helper()
	wc := l.addThreeNodes(t, cmp.Or(opts.NamePrefix, "w"), cmp.Or(opts.AddressOffset, 10), Build(t, "cmd/witnessd"))
	if opts.Single {
		wc.Nodes = wc.Nodes[:1]
	}
	wc.CtlPath = Build(t, "cmd/witnessctl")
	wc.argv = func(t testing.TB, n *Node) []string {
		config := WriteFile(t, n.Dir, "witnessd.yaml", wc.renderConfig(n, opts))
		must.NoError(t, os.Chmod(config, 0o600)) // The file may contain secrets.
		return []string{"--config", config}
	}
	for _, n := range wc.Nodes {
		if opts.Prepare != nil {
			opts.Prepare(n)
		}
		wc.Start(t, n)
	}
	if !opts.TLS {
		wc.WaitLeader(t)
	}
	return wc
}

// renderConfig returns the content of witnessd.yaml for a node.
func (wc *WitnessCluster) renderConfig(n *Node, opts WitnessOptions) string {
	text := fmt.Sprintf("name: %s\ndata_dir: %s/data\nhttp: {listen: %q}\n", n.Name, n.Dir, n.Addr(HTTPPort))
	if n.Join {
		text += fmt.Sprintf("join: true\npeer: {listen: %q, advertise: %[1]q}\n", n.Addr(PeerPort))
	} else {
		peers := wc.joinPerNode(func(p *Node) string { return fmt.Sprintf(" %s: %q", p.Name, p.Addr(PeerPort)) })
		text += fmt.Sprintf("peers: {%s}\npeer: {listen: %q}\n", peers, n.Addr(PeerPort))
	}
	if !opts.TLS {
		text += "plaintext_ports: [peer, http, etcd]\n"
	}
	return text + n.expandPlaceholders(opts.Config)
}

// expandPlaceholders replaces $IP and $N in config with the node's address and number.
func (n *Node) expandPlaceholders(config string) string {
	return strings.NewReplacer("$IP", n.Host.IP(), "$N", strconv.Itoa(n.number)).Replace(config)
}

// WaitEtcd waits until every node reports that it is healthy on the /health path of its etcd port.
func (wc *WitnessCluster) WaitEtcd(t testing.TB) {
	t.Helper()
	for _, n := range wc.Nodes {
		Wait(t, DefaultTimeout, n.Name+" to be healthy", func(ctx context.Context) error {
			return wc.Client.APIClient(requestTimeout, nil).CallOK(ctx, "GET", "http://"+n.Addr(EtcdPort)+"/health", "",
				nil)
		})
	}
}

// addThreeNodes creates the hosts of a three-node cluster, and the client host if the lab has none
// yet. It starts no process.
func (l *Lab) addThreeNodes(t testing.TB, prefix string, offset int, program string) *WitnessCluster {
	t.Helper()
	wc := &WitnessCluster{Lab: l, Client: l.hosts["client"]}
	if wc.Client == nil {
		wc.Client = l.AddHost(t, "client", 50)
	}
	for i := 1; i <= 3; i++ {
		name := fmt.Sprint(prefix, i)
		wc.Nodes = append(wc.Nodes, &Node{
			Name:    name,
			Host:    l.AddHost(t, name, offset+i),
			Dir:     filepath.Join(l.dataDir, name),
			Program: program,
			number:  i,
		})
	}
	return wc
}

// Start starts the given nodes with their existing data.
func (wc *WitnessCluster) Start(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		argv := slices.Concat(n.Wrapper, []string{n.Program}, wc.argv(t, n))
		n.Process = n.Host.MustStart(t, Command{Name: filepath.Base(n.Program), Argv: argv})
	}
}

// Kill kills the process of every node. The hosts stay up, so they refuse connections from then on.
func (wc *WitnessCluster) Kill() {
	for _, n := range wc.Nodes {
		n.Kill()
	}
}

// Hosts returns the hosts of the nodes.
func (wc *WitnessCluster) Hosts() []*Host {
	return Map(wc.Nodes, func(n *Node) *Host { return n.Host })
}

// Addrs returns the address of the given port on each node.
func (wc *WitnessCluster) Addrs(port int) []string {
	return Map(wc.Nodes, func(n *Node) string { return n.Addr(port) })
}

// URLs returns the API URLs of all nodes as a comma-separated list, which is the format that
// witnessctl accepts.
func (wc *WitnessCluster) URLs() string { return wc.joinPerNode((*Node).URL) }

// Others returns all nodes except the given one.
func (wc *WitnessCluster) Others(excluded *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(wc.Nodes), func(n *Node) bool { return n == excluded })
}

// joinPerNode formats each node, and joins the results with commas.
func (wc *WitnessCluster) joinPerNode(format func(*Node) string) string {
	return strings.Join(Map(wc.Nodes, format), ",")
}

// Map returns the result of transform for each item.
func Map[A, B any](items []A, transform func(A) B) []B {
	out := make([]B, len(items))
	for i, item := range items {
		out[i] = transform(item)
	}
	return out
}
