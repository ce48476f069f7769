package lab

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// cutLink is a pair of bridge ports between which traffic is dropped. An empty b stands for every
// other port.
type cutLink struct {
	a, b     string
	isOneWay bool // isOneWay drops only the IP packets from a to b.
}

// Isolate cuts the host off from every other host of the lab. Its processes keep running and it
// keeps its addresses, so connections hang as they do behind a failed switch.
func (l *Lab) Isolate(t testing.TB, h *Host) {
	t.Helper()
	l.log.Info("isolate", "host", h.name)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts[cutLink{a: h.name}] = true
	must.NoError(t, l.applyCuts(t.Context()))
}

// Heal undoes Isolate and every Cut of this host.
func (l *Lab) Heal(t testing.TB, h *Host) {
	t.Helper()
	l.log.Info("heal", "host", h.name)
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.cuts)
	maps.DeleteFunc(l.cuts, func(c cutLink, _ bool) bool { return c.a == h.name || c.b == h.name })
	if len(l.cuts) < before {
		must.NoError(t, l.applyCuts(t.Context()))
	}
}

// Cut drops all traffic between two hosts. Both can still reach all other hosts.
func (l *Lab) Cut(t testing.TB, a, b *Host) {
	t.Helper()
	l.Partition(t, []*Host{a}, []*Host{b})
}

// Partition drops all traffic between two sets of hosts. All links are cut at the same moment.
func (l *Lab) Partition(t testing.TB, a, b []*Host) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range a {
		for _, y := range b {
			l.log.Info("cut", "host", x.name, "peer", y.name)
			l.cuts[cutLink{a: min(x.name, y.name), b: max(x.name, y.name)}] = true
		}
	}
	must.NoError(t, l.applyCuts(t.Context()))
}

// CutOneWay drops the IP packets that one set of hosts sends to another. Packets in the opposite
// direction still arrive. [Lab.Heal] on either side ends the cut.
func (l *Lab) CutOneWay(t testing.TB, from, to []*Host) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range from {
		for _, y := range to {
			l.log.Info("cut one way", "from", x.name, "to", y.name)
			l.cuts[cutLink{a: x.name, b: y.name, isOneWay: true}] = true
		}
	}
	must.NoError(t, l.applyCuts(t.Context()))
}

// applyCuts replaces the nftables rules of the bridge in one transaction, so that they match l.cuts
// and l.silent. The rules filter Ethernet frames, so they block ARP too. The caller must hold l.mu.
func (l *Lab) applyCuts(ctx context.Context) error {
	var rules []string
	isolate := func(name string) {
		rules = append(rules, fmt.Sprintf("iifname %q drop", name), fmt.Sprintf("oifname %q drop", name))
	}
	for name := range l.silent {
		isolate(name)
	}
	for c := range l.cuts {
		if c.b == "" {
			isolate(c.a)
			continue
		}
		if c.isOneWay { // Without ARP replies, the opposite direction would fail too.
			rule := fmt.Sprintf("ether saddr %s ether type != arp oifname %q drop", l.hosts[c.a].mac, c.b)
			rules = append(rules, rule)
			continue
		}
		rules = append(
			rules,
			fmt.Sprintf("iifname %q oifname %q drop", c.a, c.b),
			fmt.Sprintf("iifname %q oifname %q drop", c.b, c.a),
			// A frame from another site arrives on the port of the WAN, so only its address
			// identifies the sender.
			fmt.Sprintf("ether saddr %s oifname %q drop", l.hosts[c.a].mac, c.b),
			fmt.Sprintf("ether saddr %s oifname %q drop", l.hosts[c.b].mac, c.a),
		)
	}
	slices.Sort(rules)
	script := "add table bridge lab\ndelete table bridge lab\ntable bridge lab {\n" +
		"chain forward {\ntype filter hook forward priority 0; policy accept;\n" +
		strings.Join(rules, "\n") + "\n}\n}\n"
	_, err := runCommand(ctx, script, "ip", "netns", "exec", l.switchNamespace(), "nft", "-f", "-")
	return err
}
