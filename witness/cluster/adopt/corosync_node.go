package adopt

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/host"
)

//go:embed corosync-node.sh
var nodeScript string

//go:embed corosync-sbd.sh
var sbdScript string

// The timeouts of an adopted cluster. They are shorter than the defaults of corosync, because a
// failover by SBD waits for all three. The vote moves within SyncTimeout, and the watchdog is slow
// enough not to reset the surviving node meanwhile.
const (
	DeviceTimeout   = 5 * time.Second  // quorum.device.timeout
	SyncTimeout     = 15 * time.Second // quorum.device.sync_timeout
	WatchdogTimeout = 20 * time.Second // SBD_WATCHDOG_TIMEOUT
)

// SBDFunctions returns the shell functions check_sbd and set_up_sbd of the node script.
func SBDFunctions() string {
	return strings.ReplaceAll(sbdScript, "@WATCHDOG@", fmt.Sprint(WatchdogTimeout.Seconds()))
}

// QuorumDevice is the witnesses as a quorum device, for the nodes of one corosync cluster.
type QuorumDevice struct {
	Host         string   // the one name by which nodes find all witnesses
	Addresses    []string // of the witnesses
	Algorithm    string   // ffsplit or lms
	CACert       []byte   // certificate, PEM
	ClientPKCS12 []byte   // the cluster's certificate and key, PKCS#12 without a password

	Sites map[string]string // of the witnesses, by address
}

// orderWitnesses returns the addresses in the order in which a node tries them. corosync-qdevice
// never gets past a first address that is silent, so that witness must not be lost together with
// another node. The node's own site comes first, and the sites of the other nodes come last.
func (c *Corosync) orderWitnesses(d QuorumDevice, position int) []string {
	own := ""
	for _, m := range c.Config.Clusters[0].Members {
		if m.NodeID == c.Nodes[position] {
			own = c.Host(m.Host).Site
		}
	}
	rank := func(address string) int {
		switch site := d.Sites[address]; {
		case site == "":
			return 1
		case site == own:
			return 0
		case slices.ContainsFunc(c.Config.Hosts, func(h host.Host) bool { return h.Site == site }):
			return 2
		}
		return 1
	}
	var order []string
	for i := range d.Addresses {
		order = append(order, d.Addresses[(position+i)%len(d.Addresses)])
	}
	slices.SortStableFunc(order, func(a, b string) int { return rank(a) - rank(b) })
	return order
}

// NodeScript returns the shell script that each node runs once.
func (c *Corosync) NodeScript(d QuorumDevice) []byte {
	conf, version := c.WithQuorumDevice(d.Host, d.Algorithm)
	var hosts []string
	for i, id := range c.Nodes {
		order := c.orderWitnesses(d, i)
		hosts = append(hosts, fmt.Sprintf("%d) witnesses='%s' ;;", id, strings.Join(order, " ")))
	}
	return []byte(strings.NewReplacer(
		"@SBD@", SBDFunctions(),
		"@NAME@", c.Name, "@HOST@", d.Host, "@VERSION@", fmt.Sprint(version), "@HOSTS@", strings.Join(hosts, "\n"),
		"@OLD@", sum(c.raw), "@NEW@", sum([]byte(conf)), "@CONF@", conf, "@CA@", string(d.CACert), "@P12@", base64.StdEncoding.EncodeToString(d.ClientPKCS12),
	).Replace(nodeScript))
}

func sum(raw []byte) string {
	s := sha256.Sum256(raw)
	return hex.EncodeToString(s[:])
}
