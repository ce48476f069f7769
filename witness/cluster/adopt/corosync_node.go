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

// SBDFunctions returns the shell functions check_sbd and set_up_sbd of the node script. SBD is the
// daemon that resets a node through its watchdog when the node loses quorum.
func SBDFunctions() string {
	return strings.ReplaceAll(sbdScript, "@WATCHDOG@", fmt.Sprint(WatchdogTimeout.Seconds()))
}

// QuorumDevice describes how the nodes of one corosync cluster use the witnesses as their quorum
// device.
type QuorumDevice struct {
	Host      string   // Host is the single name under which nodes find all witnesses.
	Addresses []string // Addresses are the addresses of the witnesses.
	Algorithm string   // Algorithm is "ffsplit" or "lms".
	CACert    []byte   // CACert is the CA certificate in PEM format.
	// ClientPKCS12 holds the cluster's certificate and key, in PKCS#12 format without a password.
	ClientPKCS12 []byte

	Sites map[string]string // Sites maps the address of each witness to its site.
}

// orderWitnesses returns the witness addresses in the order in which the node c.Nodes[position]
// tries them. corosync-qdevice never gets past a first address that does not respond, so that
// witness must not fail together with another node. The node's own site therefore comes first, and
// the sites of the other nodes come last. Witnesses of equal rank are rotated by position.
func (c *Corosync) orderWitnesses(device QuorumDevice, position int) []string {
	ownSite := ""
	for _, m := range c.Config.Clusters[0].Members {
		if m.NodeID == c.Nodes[position] {
			ownSite = c.Host(m.Host).Site
		}
	}
	rank := func(address string) int {
		switch site := device.Sites[address]; {
		case site == "":
			return 1
		case site == ownSite:
			return 0
		case slices.ContainsFunc(c.Config.Hosts, func(h host.Host) bool { return h.Site == site }):
			return 2
		}
		return 1
	}
	var order []string
	for i := range device.Addresses {
		order = append(order, device.Addresses[(position+i)%len(device.Addresses)])
	}
	slices.SortStableFunc(order, func(a, b string) int { return rank(a) - rank(b) })
	return order
}

// NodeScript returns the shell script that each node runs once to start using the witnesses as its
// quorum device. The script gets the checksums of the adopted and of the new corosync.conf, and
// refuses to run on a node whose file matches neither.
func (c *Corosync) NodeScript(device QuorumDevice) []byte {
	conf, version := c.WithQuorumDevice(device.Host, device.Algorithm)
	var hosts []string
	for i, id := range c.Nodes {
		order := c.orderWitnesses(device, i)
		hosts = append(hosts, fmt.Sprintf("%d) witnesses='%s' ;;", id, strings.Join(order, " ")))
	}
	replacer := strings.NewReplacer(
		"@SBD@", SBDFunctions(),
		"@NAME@", c.Name,
		"@HOST@", device.Host,
		"@VERSION@", fmt.Sprint(version),
		"@HOSTS@", strings.Join(hosts, "\n"),
		"@OLD@", sha256Hex(c.raw),
		"@NEW@", sha256Hex([]byte(conf)),
		"@CONF@", conf,
		"@CA@", string(device.CACert),
		"@P12@", base64.StdEncoding.EncodeToString(device.ClientPKCS12),
	)
	return []byte(replacer.Replace(nodeScript))
}

func sha256Hex(raw []byte) string {
	s := sha256.Sum256(raw)
	return hex.EncodeToString(s[:])
}
