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

// firewallPort is a port that clients may connect to.
type firewallPort struct {
	protocol byte // The protocol is unix.IPPROTO_TCP or unix.IPPROTO_UDP.
	number   uint16
}

// listenConfig is the part of witnessd's configuration that contains listen addresses.
type listenConfig struct {
	Peer struct {
		Listen string `yaml:"listen"`
		Gossip string `yaml:"gossip"`
	} `yaml:"peer"`
	Etcd  listenSection `yaml:"etcd"`
	HTTP  listenSection `yaml:"http"`
	Qnetd listenSection `yaml:"qnetd"`
	DNS   struct {
		Listen string        `yaml:"listen"`
		TLS    listenSection `yaml:"tls"`
	} `yaml:"dns"`
	Sentinel listenSection `yaml:"sentinel"`
}

type listenSection struct {
	Listen string `yaml:"listen"`
}

// configuredPorts returns the ports on which a witnessd configuration listens, without duplicates.
func configuredPorts(config []byte) ([]firewallPort, error) {
	var c listenConfig
	if err := yaml.Unmarshal(config, &c); err != nil {
		return nil, err
	}
	const tcp, udp = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	var out []firewallPort
	for _, l := range []struct {
		address   string
		protocols []byte
	}{
		{c.Peer.Listen, []byte{tcp}},
		{c.Peer.Gossip, []byte{tcp, udp}},
		{c.Etcd.Listen, []byte{tcp}},
		{c.HTTP.Listen, []byte{tcp}},
		{c.Qnetd.Listen, []byte{tcp}},
		{c.Sentinel.Listen, []byte{tcp}},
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
			if opened := (firewallPort{p, uint16(number)}); !slices.Contains(out, opened) {
				out = append(out, opened)
			}
		}
	}
	return out, nil
}

// closeFirewall blocks all incoming traffic except loopback traffic, responses and ICMP.
func closeFirewall() error { return setFirewall(nil) }

// openFirewall opens exactly the ports on which the witness is configured to listen.
func openFirewall() error {
	raw, err := readWitnessFile(configDir, witnessConfigName)
	if errors.Is(err, fs.ErrNotExist) {
		return closeFirewall()
	}
	if err != nil {
		return err
	}
	open, err := configuredPorts(raw)
	if err != nil {
		return err
	}
	return setFirewall(open)
}

// setFirewall atomically replaces all rules, so that only the given ports are open. Forwarding is
// blocked, and all outgoing traffic is allowed.
func setFirewall(open []firewallPort) error {
	c, err := nftables.New()
	if err != nil {
		return err
	}
	drop := nftables.ChainPolicyDrop
	table := &nftables.Table{Name: "quorate", Family: nftables.TableFamilyINet}
	c.AddTable(table) // Deleting a table that does not exist would fail.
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
	for _, match := range acceptRules(open) {
		c.AddRule(&nftables.Rule{
			Table: table,
			Chain: input,
			Exprs: append(match, &expr.Verdict{Kind: expr.VerdictAccept}),
		})
	}
	return c.Flush()
}

// acceptRules returns the match expressions for the incoming traffic that is accepted. In the
// syntax of nft(8), they are "iif lo", "ct state established,related", "meta l4proto" for ICMP and
// ICMPv6, a rule for DHCPv6 responses, and "tcp dport" or "udp dport" for each open port.
func acceptRules(open []firewallPort) [][]expr.Any {
	equals := func(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }
	protocol := &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}
	establishedMask := binary.NativeEndian.AppendUint32(nil, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED)
	out := [][]expr.Any{
		{
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			equals([]byte("lo\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00")...),
		},
		{
			&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: establishedMask, Xor: make([]byte, 4)},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
		},
		{protocol, equals(unix.IPPROTO_ICMP)},
		{protocol, equals(unix.IPPROTO_ICMPV6)}, // IPv6 also needs ICMPv6 for neighbor discovery.
		// The rule "ip6 saddr fe80::/10 udp sport 547 dport 546" is needed because a DHCPv6 server
		// does not respond from the address to which the request was sent.
		{
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
			equals(unix.NFPROTO_IPV6),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 8, Len: 2},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: []byte{0xff, 0xc0}, Xor: make([]byte, 2)},
			equals(0xfe, 0x80),
			protocol, equals(unix.IPPROTO_UDP),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 4},
			equals(547>>8, 547&0xff, 546>>8, 546&0xff),
		},
	}
	for _, p := range open {
		out = append(out, []expr.Any{
			protocol, equals(p.protocol),
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			equals(binary.BigEndian.AppendUint16(nil, p.number)...),
		})
	}
	return out
}
