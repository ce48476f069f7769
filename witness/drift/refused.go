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
	Why   string `json:"why"`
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
			d.Text = fmt.Sprintf("%s refuses the corosync cluster %q at %s: %s", s.Node, r.Who, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "declare it as it is now, or give it a new certificate; with the corosync.conf of one of its nodes:", Run: "witnessctl cluster adopt --corosync corosync.conf"}}
		case PortDNS:
			d.Text = fmt.Sprintf("%s has refused DNS updates of key %s from %s in the last 10 minutes: %s", s.Node, r.Who, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "unless that is mended, correct the program there; this shows who has the say over which name:", Run: "witnessctl dns trace NAME"}}
		default:
			d.Text = fmt.Sprintf("%s refuses %s at port %s, from %s: %s", s.Node, cmp.Or(r.Who, "somebody"), r.Port, r.From, r.Why)
			d.Do = []api.Remedy{{Text: "a client needs a new certificate, a witness a right clock; this shows which have ended:", Run: "witnessctl cert list"}}
		}
		add(d)
	}
}
