package pacemaker

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/cluster/adopt"
)

// clusterName is the name of the test cluster. With TLS, it is also the name in the nodes'
// certificate.
const clusterName = "labcluster"

// These are the algorithms of corosync-qnetd, as corosync.conf names them.
const (
	ffsplit    = "ffsplit"
	lms        = "lms"
	twoNodeLMS = "2nodelms"
)

// Settings are the parts of corosync.conf that differ between tests.
type Settings struct {
	// Nodes is how many nodes the cluster has, 2 to 5.
	Nodes int
	// NodeOffset is the number of nodes that other clusters in the test environment have. This
	// cluster's names and addresses continue from there.
	NodeOffset int
	// Algorithm is ffsplit (the default), lms or 2nodelms.
	Algorithm string
	// QdeviceAddresses are the addresses at which the nodes reach the quorum device. Without any,
	// the cluster has no quorum device.
	QdeviceAddresses []string
	// TLS is off (the default), on or required.
	TLS string
	// QdeviceTimeout is quorum.device.timeout, from which corosync derives all other intervals of
	// the quorum device. Zero keeps the default of 10 s.
	QdeviceTimeout time.Duration
	// TokenTimeout is corosync's token timeout. Zero means 1 s.
	TokenTimeout time.Duration
	// Heuristics makes a node's vote depend on the existence of healthFile.
	Heuristics bool
	// HeuristicsCommand is a command to use as the heuristic instead, with the intervals of
	// docs/guides/pacemaker.md.
	HeuristicsCommand string
	// FenceAgentDir is a directory of fence agents that is overlaid on the nodes' /usr/sbin, or "".
	FenceAgentDir string
	// Adopted selects corosync's default token and the timeouts that `cluster adopt` sets.
	Adopted bool
}

// deviceName is the host name of the quorum device on the nodes.
const deviceName = "witness"

// healthFile exists on a node whose heuristics pass.
const healthFile = "/run/healthy"

// formatCorosyncConf returns the contents of corosync.conf for a cluster of the given nodes.
func (s Settings) formatCorosyncConf(nodes []*Node) string {
	if s.Adopted {
		s.TokenTimeout = 3 * time.Second
		s.QdeviceTimeout = adopt.DeviceTimeout
	}
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add("totem {\n  version: 2\n  cluster_name: %s\n  transport: knet", clusterName)
	// With a token_coefficient of 0, the token timeout does not depend on the number of nodes.
	add("  crypto_cipher: none\n  crypto_hash: none\n  token: %d\n  token_coefficient: 0\n}",
		cmp.Or(s.TokenTimeout, time.Second).Milliseconds())
	add("nodelist {")
	for _, n := range nodes {
		add("  node {\n    ring0_addr: %s\n    name: %s\n    nodeid: %d\n  }", n.Host.IP(), n.Name, n.ID)
	}
	add("}\nquorum {\n  provider: corosync_votequorum")
	// This is how pcs and crmsh configure two nodes without a quorum device.
	if len(s.QdeviceAddresses) == 0 {
		add("  two_node: 1\n}")
		b.WriteString(loggingAndSystemConf())
		return b.String()
	}
	add("  device {\n    model: net")
	if s.Algorithm != lms { // The lms algorithm derives its votes from the number of nodes.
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
		add("    heuristics {\n      mode: on\n      interval: 5000\n      exec_takeover: %s\n    }",
			s.HeuristicsCommand)
	}
	add("    net {\n      host: %s\n      algorithm: %s\n      tls: %s\n      tie_breaker: lowest\n    }\n  }\n}",
		deviceName, s.Algorithm, s.TLS)
	b.WriteString(loggingAndSystemConf())
	return b.String()
}

// loggingAndSystemConf returns the sections of corosync.conf that are unrelated to quorum.
func loggingAndSystemConf() string {
	// While votequorum waits for the quorum device, corosync busy-waits, by default at the highest
	// real-time priority. All hosts share one machine, so that would starve the device. The system
	// section therefore disables real-time scheduling.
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
