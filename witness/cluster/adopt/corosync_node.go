package adopt

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
)

//go:embed corosync-node.sh
var nodeScript string

// Device is the witnesses as a quorum device, for the nodes of one corosync cluster.
type Device struct {
	Host      string   // the one name by which nodes find all witnesses
	Addresses []string // of the witnesses
	Algorithm string   // ffsplit or lms
	Authority []byte   // certificate, PEM
	Identity  []byte   // the cluster's certificate and key, PKCS#12 without a password
}

// NodeScript returns the shell script that each node runs once.
func (c *Corosync) NodeScript(d Device) []byte {
	conf, version := c.WithDevice(d.Host, d.Algorithm)
	var hosts []string
	for i, id := range c.Nodes {
		var order []string
		for j := range d.Addresses {
			order = append(order, d.Addresses[(i+j)%len(d.Addresses)])
		}
		hosts = append(hosts, fmt.Sprintf("%d) witnesses='%s' ;;", id, strings.Join(order, " ")))
	}
	return []byte(strings.NewReplacer(
		"@NAME@", c.Name, "@HOST@", d.Host, "@VERSION@", fmt.Sprint(version), "@HOSTS@", strings.Join(hosts, "\n"),
		"@OLD@", sum(c.raw), "@NEW@", sum([]byte(conf)), "@CONF@", conf, "@CA@", string(d.Authority), "@P12@", base64.StdEncoding.EncodeToString(d.Identity),
	).Replace(nodeScript))
}

func sum(raw []byte) string {
	s := sha256.Sum256(raw)
	return hex.EncodeToString(s[:])
}
