package mariadb

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// firewall is the nftables table that rejects the clients of one server.
type firewall struct {
	table    *nftables.Table
	admitted []netip.Prefix
}

const tablePrefix = "quorate"

var notInTableName = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// firewall names the table after the data directory, so that each server on a host has its own.
func (s *server) firewall() firewall {
	name := tablePrefix + notInTableName.ReplaceAllString(s.path("."), "-")
	name = name[:min(len(name), 255)]
	return firewall{&nftables.Table{Family: nftables.TableFamilyINet, Name: name}, s.replicaClients}
}

func (f firewall) chain() *nftables.Chain {
	return &nftables.Chain{
		Table:    f.table,
		Name:     "input",
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookInput,
		Priority: nftables.ChainPriorityFilter,
	}
}

func describe(l listener) string {
	return fmt.Sprintf("MariaDB is not the primary (%s", digest(l.addresses, l.ports))
}

func digest(values ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, values...))
	return hex.EncodeToString(sum[:4])
}

// comment identifies the configuration that the rules were made for.
func (f firewall) comment(l listener) string { return describe(l) + "-" + digest(f.admitted) + ")" }

// currentComment returns the comment of the installed rules, or "" if there are none.
func (f firewall) currentComment() string {
	rules, err := new(nftables.Conn).GetRules(f.table, f.chain())
	if err != nil || len(rules) == 0 {
		return ""
	}
	comment, _ := userdata.GetString(rules[len(rules)-1].UserData, userdata.TypeComment)
	return comment
}

func (f firewall) isClosed(l listener) bool { return f.currentComment() == f.comment(l) }

// close rejects every packet to the listener, including those of established connections. It exempts
// agents, admitted networks and the established connections from replicaPorts. It answers with a TCP
// reset, so that clients fail at once and the witnesses' probes still see a live host.
func (f firewall) close(l listener, replicaPorts []uint16) error {
	c := new(nftables.Conn)
	c.AddTable(f.table) // Adding the table first lets the deletion succeed. The batch is atomic.
	c.DelTable(f.table)
	c.AddTable(f.table)
	chain := c.AddChain(f.chain())
	comment := userdata.AppendString(nil, userdata.TypeComment, f.comment(l))
	add := func(parts ...[]expr.Any) {
		c.AddRule(&nftables.Rule{Table: f.table, Chain: chain, Exprs: slices.Concat(parts...), UserData: comment})
	}
	// Accepting a packet here does not exempt it from the rules of other tables.
	accept := []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}
	reject := []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}
	add(matchPorts(sourcePort, firstAgentPort, lastAgentPort), accept)
	for _, port := range replicaPorts {
		add(matchPorts(sourcePort, port, port), matchNotSYN(), accept)
	}
	for _, network := range f.admitted {
		add(matchNetwork(network, false), accept)
	}
	for _, port := range l.ports {
		if len(l.addresses) == 0 {
			add(matchPorts(destinationPort, port, port), reject)
		}
		for _, address := range l.addresses {
			network := netip.PrefixFrom(address, address.BitLen())
			add(matchNetwork(network, true), matchPorts(destinationPort, port, port), reject)
		}
	}
	return c.Flush()
}

// open removes the table, and any other table that an agent made for the same listener before the data
// directory was changed. It succeeds on a machine where the agent cannot use nftables at all.
func (f firewall) open(l listener) error {
	c := new(nftables.Conn)
	tables, err := c.ListTablesOfFamily(f.table.Family)
	unavailable := []error{unix.EPERM, unix.EPROTONOSUPPORT, unix.EAFNOSUPPORT, unix.EOPNOTSUPP, unix.EINVAL}
	if slices.ContainsFunc(unavailable, func(cause error) bool { return errors.Is(err, cause) }) {
		return nil
	} else if err != nil {
		return err
	}
	for _, table := range tables {
		if !strings.HasPrefix(table.Name, tablePrefix+"-") {
			continue
		}
		if table.Name == f.table.Name || strings.HasPrefix(firewall{table: table}.currentComment(), describe(l)) {
			c.DelTable(c.AddTable(table)) // Adding the table first lets the deletion succeed.
		}
	}
	return c.Flush()
}

// Offsets in the TCP header.
const (
	sourcePort      = 0
	destinationPort = 2
	tcpFlags        = 13
)

func matchPorts(offset uint32, from, to uint16) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
		&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, from)},
		&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)},
	}
}

func matchNotSYN() []expr.Any {
	const syn = 0x02
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: tcpFlags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{syn}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0}},
	}
}

func matchNetwork(network netip.Prefix, destination bool) []expr.Any {
	family, offset, size := byte(unix.NFPROTO_IPV4), uint32(12), uint32(4)
	if network.Addr().Is6() {
		family, offset, size = unix.NFPROTO_IPV6, 8, 16
	}
	if destination { // The destination address follows the source address in both headers.
		offset += size
	}
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: size, Mask: maskOf(network), Xor: make([]byte, size)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: network.Addr().AsSlice()},
	}
}
