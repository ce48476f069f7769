package drift

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/witness/api"
)

// RejectedClient is a client that a witness turned away lately: one that goes on asking, and whose
// owner would otherwise have to read the log of the right witness.
type RejectedClient struct {
	Port    string `json:"port"`           // qnetd, dns, etcd, http or peer
	Client  string `json:"who,omitempty"`  // cluster, key or certificate, as the client says
	Address string `json:"from,omitempty"` // its address
	Reason  string `json:"reason"`
	Count   uint64 `json:"count"`
}

// Ports at which clients are refused for reasons that their owner can end.
const (
	PortQnetd = "qnetd"
	PortDNS   = "dns"
)

func refused(s *WitnessReport, add func(Difference)) {
	for _, r := range s.RejectedClients {
		d := Difference{ID: "drift.refused", Witnesses: []string{s.Node}}
		switch r.Port {
		case PortQnetd:
			d.Severe = true // it runs without its quorum device
			d.Text = fmt.Sprintf("%s rejects the corosync cluster %q, which connects from %s: %s", s.Node, r.Client, r.Address, r.Reason)
			d.NextSteps = []api.Remedy{{Text: "copy corosync.conf from one of the cluster's nodes. Use the copy to update the cluster's configuration and certificate:", Command: "witnessctl cluster adopt --corosync corosync.conf"}}
		case PortDNS:
			d.Text = fmt.Sprintf("%s rejected DNS updates with key %s from %s in the last 10 minutes: %s", s.Node, r.Client, r.Address, r.Reason)
			d.NextSteps = []api.Remedy{{Text: "correct the configuration of the client that sends these DNS updates. To see the source of a DNS name's records, run:", Command: "witnessctl dns trace NAME"}}
		default:
			d.Text = fmt.Sprintf("%s rejects %s on its %s port (from %s): %s", s.Node, cmp.Or(r.Client, "a client"), r.Port, r.Address, r.Reason)
			d.NextSteps = []api.Remedy{{Text: "renew the certificate of the client, or correct the clock of the witness. To list expired certificates:", Command: "witnessctl cert list"}}
		}
		add(d)
	}
}
