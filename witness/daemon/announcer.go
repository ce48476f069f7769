package daemon

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/routing/announce"
)

// openAnnouncer creates the announcer of BGP routes. It must be called after openDNS.
func (p *components) openAnnouncer() error {
	p.announcer = &announce.Announcer{
		Node:            p.node,
		WitnessCluster:  p.cfg.Cluster,
		Witnesses:       p.node.listWitnessAddresses,
		ContactAge:      p.node.ContactAge,
		InService:       func() bool { return p.node.InService() && !p.node.wasRemoved() },
		DecryptSettings: p.secrets.DecryptSettings,
		// The timeout is longer than a change of the Raft leader takes on a busy machine.
		QuorumTimeout: 5*p.cfg.Timing.Election + 2*time.Second,
		Log:           p.log,
	}
	if p.dns != nil {
		p.announcer.DNS = p.dns
	}
	return nil
}

// listWitnessAddresses returns all witnesses with the IP addresses of their peer ports.
func (b *backend) listWitnessAddresses() (out []announce.Witness) {
	for _, w := range b.Witnesses() {
		peer, _ := netip.ParseAddrPort(w.PeerAddr) // A host name results in the zero value.
		out = append(out, announce.Witness{Name: w.Name, Address: peer.Addr().Unmap()})
	}
	return out
}

// wasRemoved reports whether this witness knows that it was removed from the witness cluster. The
// others may disconnect it before it has received the new Raft configuration.
func (b *backend) wasRemoved() bool {
	if b.State().WitnessRemovalIndex(b.Name()) == 0 {
		return false
	}
	isSelf := func(w consensus.Witness) bool { return w.Name == b.Name() }
	return b.IsStale() || !slices.ContainsFunc(b.Witnesses(), isSelf)
}
