//go:build linux

package pid1

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strconv"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"
)

// port is one that clients may reach.
type port struct {
	protocol byte // unix.IPPROTO_TCP or IPPROTO_UDP
	number   uint16
}

// listens is the part of witnessd's configuration that names ports.
type listens struct {
	Peer struct {
		Listen string `yaml:"listen"`
		Gossip string `yaml:"gossip"`
	} `yaml:"peer"`
	Etcd  listen `yaml:"etcd"`
	HTTP  listen `yaml:"http"`
	Qnetd listen `yaml:"qnetd"`
	DNS   struct {
		Listen string `yaml:"listen"`
		TLS    listen `yaml:"tls"`
	} `yaml:"dns"`
}

type listen struct {
	Listen string `yaml:"listen"`
}

// ports returns what witnessd's configuration opens.
func ports(config []byte) ([]port, error) {
	var c listens
	if err := yaml.Unmarshal(config, &c); err != nil {
		return nil, err
	}
	const tcp, udp = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	var out []port
	for _, l := range []struct {
		address   string
		protocols []byte
	}{
		{c.Peer.Listen, []byte{tcp}},
		{c.Peer.Gossip, []byte{tcp, udp}},
		{c.Etcd.Listen, []byte{tcp}},
		{c.HTTP.Listen, []byte{tcp}},
		{c.Qnetd.Listen, []byte{tcp}},
		{c.DNS.Listen, []byte{tcp, udp}},
		{c.DNS.TLS.Listen, []byte{tcp}},
	} {
		if l.address == "" {
			continue
		}
		_, text, err := net.SplitHostPort(l.address)
		if err != nil {
			return nil, err
		}
		number, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("invalid port %q: %w", text, err)
		}
		for _, p := range l.protocols {
			if opened := (port{p, uint16(number)}); !slices.Contains(out, opened) {
				out = append(out, opened)
			}
		}
	}
	return out, nil
}

// closeFirewall lets nothing in but answers and ping.
func closeFirewall() error { return setFirewall(nil) }

// openFirewall opens what the witness is configured to listen on, and nothing else.
func openFirewall() error {
	raw, err := readOwn(configDir, nodeName)
	if errors.Is(err, fs.ErrNotExist) {
		return closeFirewall()
	}
	if err != nil {
		return err
	}
	open, err := ports(raw)
	if err != nil {
		return err
	}
	return setFirewall(open)
}

// setFirewall replaces all rules at once. Nothing is forwarded, everything may go out.
func setFirewall(open []port) error {
	c, err := nftables.New()
	if err != nil {
		return err
	}
	drop := nftables.ChainPolicyDrop
	table := &nftables.Table{Name: "quorate", Family: nftables.TableFamilyINet}
	c.AddTable(table) // so that there is one to delete
	c.DelTable(table)
	c.AddTable(table)
	c.AddChain(&nftables.Chain{
		Name: "forward", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward,
		Priority: nftables.ChainPriorityFilter, Policy: &drop,
	})
	input := c.AddChain(&nftables.Chain{
		Name: "input", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput,
		Priority: nftables.ChainPriorityFilter, Policy: &drop,
	})
	for _, match := range rules(open) {
		c.AddRule(&nftables.Rule{Table: table, Chain: input, Exprs: append(match, &expr.Verdict{Kind: expr.VerdictAccept})})
	}
	return c.Flush()
}

// rules are what is let in, as nft(8) would write it: iif lo; ct state established,
// related; meta l4proto icmp; and tcp or udp dport for each port.
func rules(open []port) [][]expr.Any {
	is := func(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }
	protocol := &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}
	known := binary.NativeEndian.AppendUint32(nil, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED)
	out := [][]expr.Any{
		{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, is([]byte("lo\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00")...)},
		{
			&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: known, Xor: make([]byte, 4)},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
		},
		{protocol, is(unix.IPPROTO_ICMP)},
		{protocol, is(unix.IPPROTO_ICMPV6)}, // also how IPv6 finds its neighbours
		{ // ip6 saddr fe80::/10 udp sport 547 dport 546: a DHCPv6 server does not answer from the address that was asked
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
			is(unix.NFPROTO_IPV6),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 8, Len: 2},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: []byte{0xff, 0xc0}, Xor: make([]byte, 2)},
			is(0xfe, 0x80),
			protocol, is(unix.IPPROTO_UDP),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 4},
			is(547>>8, 547&0xff, 546>>8, 546&0xff),
		},
	}
	for _, p := range open {
		out = append(out, []expr.Any{
			protocol, is(p.protocol),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			is(binary.BigEndian.AppendUint16(nil, p.number)...),
		})
	}
	return out
}
