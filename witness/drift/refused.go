package drift

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/witness/api"
)

// Refusal is a client that a witness turned away lately: one that goes on asking, and whose
// owner would otherwise have to read the log of the right witness.
type Refusal struct {
	Port  string `json:"port"`           // qnetd, dns, etcd, http or peer
	Who   string `json:"who,omitempty"`  // cluster, key or certificate, as the client says
	From  string `json:"from,omitempty"` // its address
	Why   string `json:"reason"`
	Count uint64 `json:"count"`
}

// Ports at which clients are refused for reasons that their owner can end.
const (
	PortQnetd = "qnetd"
	PortDNS   = "dns"
)

func refused(s *Self, add func(Difference)) {
	for _, r := range s.Refused {
		d := Difference{ID: "drift.refused", Nodes: []string{s.Node}}
		switch r.Port {
		case PortQnetd:
			d.Grave = true // it runs without its quorum device
			d.Text = fmt.Sprintf("%s rejects the corosync cluster %q, which connects from %s: %s", s.Node, r.Who, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "copy corosync.conf from one of the cluster's nodes. Use the copy to update the cluster's configuration and certificate:", Run: "witnessctl cluster adopt --corosync corosync.conf"}}
		case PortDNS:
			d.Text = fmt.Sprintf("%s rejected DNS updates with key %s from %s in the last 10 minutes: %s", s.Node, r.Who, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "correct the configuration of the client that sends these DNS updates. To see the source of a DNS name's records, run:", Run: "witnessctl dns trace NAME"}}
		default:
			d.Text = fmt.Sprintf("%s rejects %s on its %s port (from %s): %s", s.Node, cmp.Or(r.Who, "a client"), r.Port, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "renew the certificate of the client, or correct the clock of the witness. To list expired certificates:", Run: "witnessctl cert list"}}
		}
		add(d)
	}
}
