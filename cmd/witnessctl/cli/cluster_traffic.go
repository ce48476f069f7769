package cli

import (
	"fmt"
	"io"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) clusterTrafficCommand() command {
	return command{
		use:   "traffic",
		run:   showPath(a, "/v1/replication-traffic", writeReplicationTraffic),
		short: "Show the replication volume between sites and its egress cost",
		long: `Show how much WAL the replicas at each site have received from other sites. The volume is
measured by the witness that you contact, and covers the time since that witness last
started. Only Patroni clusters are measured.

A cost is shown if the sending site has the setting egress_price. After one hour of
measurements, the output also estimates the cost for 30 days from the average rate.`,
		example: "  witnessctl cluster traffic\n  witnessctl cluster traffic -o json | jq .links",
	}
}

func writeReplicationTraffic(w io.Writer, body *api.ReplicationTrafficBody) {
	writeReadOnlyNote(w, &body.Meta)
	if len(body.Links)+len(body.Unmeasured) == 0 {
		fmt.Fprintln(w, "No cluster replicates between sites.")
		return
	}
	t := &table{head: []string{"From", "To", "Cluster", "Volume", "Since", "Cost", "Projected for 30 days"}}
	for _, link := range body.Links {
		addRow := func(name string, v api.TrafficVolume) {
			t.add(link.From, link.To, name, formatBytes(v.Bytes), formatTime(v.Since),
				formatEgressCost(v.Cost, link.Currency), formatEgressCost(v.MonthlyCost, link.Currency))
		}
		for _, c := range link.Clusters {
			addRow(c.Cluster, c.TrafficVolume)
		}
		if len(link.Clusters) > 1 {
			addRow("(total)", link.TrafficVolume)
		}
	}
	if len(body.Links) > 0 {
		t.write(w)
	}
	for _, u := range body.Unmeasured {
		writeMessage(w, "unknown  ", u.Cluster+": "+u.Reason)
	}
}

// formatEgressCost formats a cost, which is nil if it is unknown.
func formatEgressCost(cost *float64, currency string) string {
	if cost == nil {
		return "-"
	}
	return fmt.Sprintf("%.2f %s", *cost, currency)
}
