package pacemaker

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/cluster/adopt"
)

// clusterName is the name of the laboratory's cluster: with TLS it is also the
// name in the nodes' certificate.
const clusterName = "labcluster"

// Algorithms of corosync-qnetd, by the names of corosync.conf.
const (
	ffsplit  = "ffsplit"
	lms      = "lms"
	twoNodes = "2nodelms"
)

// Settings are the parts of corosync.conf that the cases vary.
type Settings struct {
	// Nodes is how many nodes the cluster has, 2 to 5.
	Nodes int
	// NodeOffset is how many nodes other clusters of the laboratory have: names and addresses go on from there.
	NodeOffset int
	// Algorithm is ffsplit (the default), lms or 2nodelms.
	Algorithm string
	// QdeviceAddresses are those of the quorum device, by which every node finds it.
	QdeviceAddresses []string
	// TLS is off (the default), on or required.
	TLS string
	// QdeviceTimeout is quorum.device.timeout, from which corosync derives all the
	// times of the device. Zero leaves the default of 10 s.
	QdeviceTimeout time.Duration
	// TokenTimeout is corosync's token timeout. Zero means 1 s.
	TokenTimeout time.Duration
	// Heuristics makes a node's vote depend on the file healthFile.
	Heuristics bool
	// HeuristicsCommand is a command that is the heuristic instead, with the times that docs/guides/pacemaker.md has.
	HeuristicsCommand string
	// FenceAgentDir is a folder of fence agents laid over the nodes' /usr/sbin, or "".
	FenceAgentDir string
	// Adopted selects corosync's default token and the timeouts that `cluster adopt` sets.
	Adopted bool
}

// deviceName is the host name of the quorum device on the nodes.
const deviceName = "witness"

// healthFile exists on a node whose heuristics pass.
const healthFile = "/run/healthy"

func (s Settings) corosync(nodes []*Node) string {
	if s.Adopted {
		s.TokenTimeout = 3 * time.Second
		s.QdeviceTimeout = adopt.DeviceTimeout
	}
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add("totem {\n  version: 2\n  cluster_name: %s\n  transport: knet", clusterName)
	// Without the coefficient the token is the same for any number of nodes.
	add("  crypto_cipher: none\n  crypto_hash: none\n  token: %d\n  token_coefficient: 0\n}",
		cmp.Or(s.TokenTimeout, time.Second).Milliseconds())
	add("nodelist {")
	for _, n := range nodes {
		add("  node {\n    ring0_addr: %s\n    name: %s\n    nodeid: %d\n  }", n.Host.IP(), n.Name, n.ID)
	}
	add("}\nquorum {\n  provider: corosync_votequorum")
	if len(s.QdeviceAddresses) == 0 { // as pcs and crmsh set two nodes up
		add("  two_node: 1\n}")
		b.WriteString(rest())
		return b.String()
	}
	add("  device {\n    model: net")
	if s.Algorithm != lms { // which counts the nodes itself
		add("    votes: 1")
	}
	if s.QdeviceTimeout > 0 {
		add("    timeout: %d", s.QdeviceTimeout.Milliseconds())
	}
	if s.Adopted {
		add("    sync_timeout: %d", adopt.SyncTimeout.Milliseconds())
	}
	if s.Heuristics {
		add("    heuristics {\n      mode: on\n      interval: 2000\n      timeout: 1000\n      sync_timeout: 3000")
		add("      exec_flag: /usr/bin/test -e %s\n    }", healthFile)
	}
	if s.HeuristicsCommand != "" {
		add("    heuristics {\n      mode: on\n      interval: 5000\n      exec_takeover: %s\n    }", s.HeuristicsCommand)
	}
	add("    net {\n      host: %s\n      algorithm: %s\n      tls: %s\n      tie_breaker: lowest\n    }\n  }\n}",
		deviceName, s.Algorithm, s.TLS)
	b.WriteString(rest())
	return b.String()
}

// rest is the part of the file that has nothing to do with quorum.
func rest() string {
	// While votequorum waits for the device corosync spins, by default with the
	// highest real-time priority: on one machine that would starve the device
	// which it waits for.
	return `logging {
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  to_syslog: no
  debug: off
  timestamp: hires
}
system {
  move_to_root_cgroup: no
  sched_rr: no
  priority: 0
}
`
}
