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

// firewall manages the nftables table that rejects the clients of a server while that server is not
// the primary. Clients from allowedNetworks (the setting replica_clients) can always connect.
type firewall struct {
	table           *nftables.Table
	allowedNetworks []netip.Prefix
}

const tablePrefix = "quorate"

var notInTableName = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// clientFirewall returns the firewall of this server. The table is named after the data directory,
// so that each server on a host has its own.
func (s *server) clientFirewall() firewall {
	name := tablePrefix + notInTableName.ReplaceAllString(s.resolvePath("."), "-")
	name = name[:min(len(name), 255)]
	return firewall{&nftables.Table{Family: nftables.TableFamilyINet, Name: name}, s.replicaClients}
}

// inputChain returns the table's only chain, which filters incoming packets.
func (f firewall) inputChain() *nftables.Chain {
	return &nftables.Chain{
		Table:    f.table,
		Name:     "input",
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookInput,
		Priority: nftables.ChainPriorityFilter,
	}
}

// ruleCommentPrefix returns the part of a rule's comment that identifies the listener.
// [firewall.ruleComment] appends the rest, including the closing parenthesis.
func ruleCommentPrefix(l listener) string {
	return fmt.Sprintf("MariaDB is not the primary (%s", shortHash(l.addresses, l.ports))
}

// shortHash returns a hash of the printed values as eight hexadecimal digits.
func shortHash(values ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, values...))
	return hex.EncodeToString(sum[:4])
}

// ruleComment returns the comment that is attached to every rule. The comment identifies the
// listener and the allowed networks, so that outdated rules can be recognized.
func (f firewall) ruleComment(l listener) string {
	return ruleCommentPrefix(l) + "-" + shortHash(f.allowedNetworks) + ")"
}

// currentComment returns the comment of the installed rules, or "" if there are none.
func (f firewall) currentComment() string {
	rules, err := new(nftables.Conn).GetRules(f.table, f.inputChain())
	if err != nil || len(rules) == 0 {
		return ""
	}
	comment, _ := userdata.GetString(rules[len(rules)-1].UserData, userdata.TypeComment)
	return comment
}

// hasCurrentRules reports whether rules for this listener and these allowed networks are installed.
func (f firewall) hasCurrentRules(l listener) bool { return f.currentComment() == f.ruleComment(l) }

// rejectClients installs rules that reject every packet to the listener, including those of
// established connections. It exempts agents (recognized by their source port), the allowed
// networks, and the established connections from replicaPorts. The rules answer with a TCP reset,
// so that clients fail at once and the witnesses' probes still see a live host.
func (f firewall) rejectClients(target listener, replicaPorts []uint16) error {
	conn := new(nftables.Conn)
	conn.AddTable(f.table) // Adding the table first lets the deletion succeed. The batch is atomic.
	conn.DelTable(f.table)
	conn.AddTable(f.table)
	chain := conn.AddChain(f.inputChain())
	comment := userdata.AppendString(nil, userdata.TypeComment, f.ruleComment(target))
	add := func(parts ...[]expr.Any) {
		conn.AddRule(&nftables.Rule{Table: f.table, Chain: chain, Exprs: slices.Concat(parts...), UserData: comment})
	}
	// Accepting a packet here does not exempt it from the rules of other tables.
	accept := []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}
	reject := []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}
	add(matchPorts(sourcePort, firstAgentPort, lastAgentPort), accept)
	for _, port := range replicaPorts {
		add(matchPorts(sourcePort, port, port), matchNotSYN(), accept)
	}
	for _, network := range f.allowedNetworks {
		add(matchNetwork(network, false), accept)
	}
	for _, port := range target.ports {
		if len(target.addresses) == 0 {
			add(matchPorts(destinationPort, port, port), reject)
		}
		for _, address := range target.addresses {
			network := netip.PrefixFrom(address, address.BitLen())
			add(matchNetwork(network, true), matchPorts(destinationPort, port, port), reject)
		}
	}
	return conn.Flush()
}

// removeRules lets clients connect again. It deletes the table, and any other table that an agent
// made for the same listener before the data directory was changed. It succeeds on a machine where
// the agent cannot use nftables at all.
func (f firewall) removeRules(target listener) error {
	conn := new(nftables.Conn)
	tables, err := conn.ListTablesOfFamily(f.table.Family)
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
		other := firewall{table: table}
		if table.Name == f.table.Name || strings.HasPrefix(other.currentComment(), ruleCommentPrefix(target)) {
			conn.DelTable(conn.AddTable(table)) // Adding the table first lets the deletion succeed.
		}
	}
	return conn.Flush()
}

// These are byte offsets in the TCP header.
const (
	sourcePort      = 0
	destinationPort = 2
	tcpFlags        = 13
)

// matchPorts matches TCP packets whose port is between from and to, inclusive. offset is sourcePort
// or destinationPort.
func matchPorts(offset uint32, from, to uint16) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2},
		&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, from)},
		&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)},
	}
}

// matchNotSYN matches TCP packets without the SYN flag, which cannot open a new connection.
func matchNotSYN() []expr.Any {
	const syn = 0x02
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: tcpFlags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{syn}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0}},
	}
}

// matchNetwork matches packets whose source address is in network. If destination is true, it
// matches the destination address instead.
func matchNetwork(network netip.Prefix, destination bool) []expr.Any {
	family := byte(unix.NFPROTO_IPV4)
	offset := uint32(12) // This is the position of the source address in the IP header.
	size := uint32(4)
	if network.Addr().Is6() {
		family = unix.NFPROTO_IPV6
		offset = 8
		size = 16
	}
	if destination { // The destination address follows the source address in both headers.
		offset += size
	}
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
		&expr.Bitwise{
			SourceRegister: 1,
			DestRegister:   1,
			Len:            size,
			Mask:           networkMask(network),
			Xor:            make([]byte, size),
		},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: network.Addr().AsSlice()},
	}
}
