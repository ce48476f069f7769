package netfault

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

const (
	// tableName is the nftables table that contains all rules of a fault.
	tableName = "quorate-drill"
	// exemptMark is the SO_MARK of the sockets that a fault does not affect. It avoids the bits that
	// Kubernetes, Calico, Cilium and Tailscale use.
	exemptMark = 0x71
)

// DialExempt opens a connection that no fault affects. The agent fetches its tasks through such
// connections, so that it can report the effect of a partition, and end the partition on request.
func DialExempt(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{
		Timeout: 3 * time.Second,
		Control: func(_, _ string, conn syscall.RawConn) error {
			// The option needs the same privilege as nftables. Without it, no fault can be applied,
			// and the connection must still work for other tasks.
			return conn.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, exemptMark)
			})
		},
	}
	return dialer.DialContext(ctx, network, address)
}

func newTable() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyINet, Name: tableName}
}

// addressFamily describes where the addresses are in the header of an IP version.
type addressFamily struct {
	setName  string
	protocol byte
	keyType  nftables.SetDatatype
	// sourceOffset is the position of the source address. The destination address follows it.
	sourceOffset uint32
}

var addressFamilies = []addressFamily{
	{"ipv4", unix.NFPROTO_IPV4, nftables.TypeIPAddr, 12},
	{"ipv6", unix.NFPROTO_IPV6, nftables.TypeIP6Addr, 8},
}

// installRules atomically replaces the table with the rules of a fault. A partition drops the
// packets to and from the targets. A delay sends the outgoing packets to the queue. Forwarded
// packets are never affected.
func installRules(f fault) error {
	conn, table := new(nftables.Conn), newTable()
	conn.DelTable(conn.AddTable(table)) // Adding the table first lets the deletion succeed.
	conn.AddTable(table)
	addRule := func(chain *nftables.Chain, parts ...[]expr.Any) {
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: slices.Concat(parts...)})
	}
	addChain := func(name string, hook *nftables.ChainHook) *nftables.Chain {
		chain := conn.AddChain(&nftables.Chain{
			Table:    table,
			Name:     name,
			Type:     nftables.ChainTypeFilter,
			Hooknum:  hook,
			Priority: nftables.ChainPriorityFilter,
		})
		// Accepting a packet here does not exempt it from the rules of other tables.
		accept := []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}
		addRule(chain, matchExemptSocket(), accept)
		addRule(chain, matchNeighborDiscovery(), accept)
		return chain
	}
	input, output := addChain("input", nftables.ChainHookInput), addChain("output", nftables.ChainHookOutput)
	drop := []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}}
	for _, family := range addressFamilies {
		set := &nftables.Set{Table: table, Name: family.setName, KeyType: family.keyType, HasTimeout: true}
		if err := conn.AddSet(set, family.setElements(f)); err != nil {
			return err
		}
		toTarget := family.matchAddress(set, family.sourceOffset+family.keyType.Bytes)
		if f.delay > 0 {
			addRule(output, toTarget, sendToQueue())
		} else {
			addRule(output, toTarget, drop)
			addRule(input, family.matchAddress(set, family.sourceOffset), drop)
		}
	}
	return conn.Flush()
}

// setElements returns the distinct addresses of this family among the targets of a fault. Each
// element expires after the duration of the fault.
func (a addressFamily) setElements(f fault) (elements []nftables.SetElement) {
	for _, t := range f.targets {
		key := t.address.Addr().AsSlice()
		isListed := slices.ContainsFunc(elements, func(e nftables.SetElement) bool { return slices.Equal(e.Key, key) })
		if len(key) == int(a.keyType.Bytes) && !isListed {
			elements = append(elements, nftables.SetElement{Key: key, Timeout: f.duration})
		}
	}
	return elements
}

// matchAddress matches the packets of this family whose address at the given offset is in a set.
func (a addressFamily) matchAddress(set *nftables.Set, offset uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{a.protocol}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: a.keyType.Bytes},
		&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID},
	}
}

// matchExemptSocket matches the packets of the connections that [DialExempt] has opened. It needs
// no connection tracking, which would slow down all other traffic of the host.
func matchExemptSocket() []expr.Any {
	return []expr.Any{
		&expr.Socket{Key: expr.SocketKeyMark, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, exemptMark)},
	}
}

// matchNeighborDiscovery matches the ICMPv6 messages of RFC 4861, without which the exempt
// connections would fail. ARP does not pass through an inet table.
func matchNeighborDiscovery() []expr.Any {
	const routerSolicitation, redirect = 133, 137
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_ICMPV6}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 1},
		&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: []byte{routerSolicitation}},
		&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: []byte{redirect}},
	}
}

// sendToQueue passes packets to the delay queue. With the bypass flag, the kernel accepts them at
// once if no process has that queue open. The rule uses the NFQUEUE target of xtables, because some
// kernels are built without the native queue expression.
func sendToQueue() []expr.Any {
	const queueCount, flagBypass = 1, 1
	// This is struct xt_NFQ_info_v3, padded to eight bytes.
	var info xt.Unknown
	for _, field := range []uint16{queueNumber, queueCount, flagBypass, 0} {
		info = binary.NativeEndian.AppendUint16(info, field)
	}
	return []expr.Any{&expr.Target{Name: "NFQUEUE", Rev: 3, Info: &info}}
}

// checkRulesPresent returns an error if another program has removed the rules of a fault.
func checkRulesPresent() error {
	tables, err := new(nftables.Conn).ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return fmt.Errorf("the agent cannot check that the drill's nftables rules are still in place. The simulated "+
			"fault may have ended early. Cause: %w", err)
	}
	if !slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == tableName }) {
		return errors.New("another program deleted the drill's nftables table. The simulated fault may have ended " +
			"early. Do not reload the firewall during a drill")
	}
	return nil
}

// removeRules deletes the table. It succeeds if the table does not exist.
func removeRules() error {
	conn := new(nftables.Conn)
	conn.DelTable(conn.AddTable(newTable()))
	return conn.Flush()
}
