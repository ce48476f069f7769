package drift

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/witness/api"
)

// RejectedClient is a client that a witness has rejected recently and that keeps trying. Without
// this record, an operator would have to find the reason in the log of the right witness.
type RejectedClient struct {
	Port    string `json:"port"`           // One of qnetd, dns, sentinel, etcd, http and peer.
	Client  string `json:"who,omitempty"`  // The cluster, key or certificate name that the client gave.
	Address string `json:"from,omitempty"` // The address of the client.
	Reason  string `json:"reason"`
	Count   uint64 `json:"count"`
}

// Rejections at these ports have their own advice, which tells the operator how to fix the client.
const (
	PortQnetd    = "qnetd"
	PortDNS      = "dns"
	PortSentinel = "sentinel"
)

// reportRejectedClients adds a difference for each client that a witness has rejected, with advice
// that depends on the port.
func reportRejectedClients(report *WitnessReport, add func(Difference)) {
	for _, r := range report.RejectedClients {
		diff := Difference{ID: "drift.refused", Witnesses: []string{report.Node}}
		switch r.Port {
		case PortQnetd:
			diff.Severe = true // The corosync cluster runs without its quorum device.
			diff.Text = fmt.Sprintf("%s rejects the corosync cluster %q, which connects from %s. Details: %s",
				report.Node, r.Client, r.Address, r.Reason)
			diff.NextSteps = []api.Remedy{
				{
					Text: "copy corosync.conf from one of the cluster's nodes. " +
						"Then use that file to update the cluster's configuration and certificate in Quorate:",
					Command: "witnessctl cluster adopt --corosync corosync.conf",
				},
			}
		case PortDNS:
			diff.Text = fmt.Sprintf("%s rejected DNS updates in the last 10 minutes. The updates used key %q and "+
				"came from %s. Cause: %s",
				report.Node, r.Client, r.Address, r.Reason)
			diff.NextSteps = []api.Remedy{
				{
					Text: "correct the configuration of the client that sends these DNS updates. " +
						"To see where the records for a DNS name come from, run:",
					Command: "witnessctl dns trace NAME",
				},
			}
		case PortSentinel:
			diff.Text = fmt.Sprintf("%s rejects a Sentinel client that connects from %s. Details: %s",
				report.Node, r.Address, r.Reason)
			diff.NextSteps = []api.Remedy{
				{
					Text: "correct the client's Sentinel settings, or the `sentinel` section of witnessd.yaml. " +
						"If the client uses a token, check its roles:",
					Command: "witnessctl access list",
				},
			}
		default:
			diff.Text = fmt.Sprintf("%s rejects %s on its %s port. The connection comes from %s. Cause: %s",
				report.Node, cmp.Or(r.Client, "a client"), r.Port, r.Address, r.Reason)
			diff.NextSteps = []api.Remedy{
				{
					Text: "renew the certificate of the client, or correct the clock of the witness. " +
						"To list expired certificates:",
					Command: "witnessctl cert list",
				},
			}
		}
		add(diff)
	}
}
