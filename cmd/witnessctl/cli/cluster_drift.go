package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) clusterDriftCommand() command {
	return command{
		use:      "drift [CLUSTER]",
		args:     cobra.MaximumNArgs(1),
		complete: a.clusterNames,
		run: func(ctx context.Context, args []string) error {
			if len(args) == 0 {
				return showPath(a, "/v1/member-drift", writeDriftList)(ctx, args)
			}
			return showPath(a, "/v1/clusters/%s/drift", writeClusterDrift)(ctx, args)
		},
		short: "Show configuration differences between the members of a cluster",
		long: `Show how the members of a cluster differ in their database settings and versions, corosync
configuration, firewall rules and selected files. If you do not name a cluster, the command
lists the status of all clusters. The status is one of:
  in-sync   everything was compared, and no unexpected difference was found
  drifted   at least one unexpected difference was found
  unknown   no unexpected difference was found, but the comparison is incomplete
  disabled  the comparison is not turned on (the cluster's setting drift.enabled)

You can mark intentional differences as expected in the Quorate configuration.

If a value may contain a secret, the output shows its hash instead, with the prefix "hmac:".
See docs/guides/drift.md for the setup.`,
		example: "  witnessctl cluster drift\n  witnessctl cluster drift demo\n" +
			"  witnessctl cluster drift demo -o json | jq .differences",
	}
}

func (a *app) clusterSlotsCommand() command {
	return command{
		use:      "slots CLUSTER",
		args:     cobra.ExactArgs(1),
		complete: a.clusterNames,
		run:      showPath(a, "/v1/clusters/%s/slots", writeLogicalSlots),
		short:    "Show whether PostgreSQL's logical replication slots would survive a failover",
		long: `List the logical replication slots of the primary. A slot survives a failover if every
replica that can be promoted has a usable copy of the slot. The agent reports the slots
only if its configuration has the setting drift.postgresql. See docs/guides/drift.md.`,
		example: "  witnessctl cluster slots demo",
	}
}

func writeDriftList(w io.Writer, body *api.ClusterDriftList) {
	writeReadOnlyNote(w, &body.Meta)
	if len(body.Clusters) == 0 {
		fmt.Fprintln(w, "No clusters are configured.")
		return
	}
	t := &table{head: []string{"Cluster", "Status", "Unexpected differences", "Expected", "Not compared"}}
	for _, c := range body.Clusters {
		if len(c.Sources) == 0 { // A count of 0 would look like the result of a comparison.
			t.add(c.Cluster, c.Status, "-", "-", "all")
			continue
		}
		t.add(c.Cluster, c.Status, fmt.Sprint(len(c.Differences)), fmt.Sprint(len(c.Expected)),
			fmt.Sprint(len(c.Unknown)))
	}
	t.write(w)
}

func writeClusterDrift(w io.Writer, body *api.ClusterDriftBody) {
	writeReadOnlyNote(w, &body.Meta)
	switch body.Status {
	case api.DriftDisabled:
		fmt.Fprintf(w, "Configuration drift detection is off for cluster %s. To turn it on, see "+
			"docs/guides/drift.md.\n",
			body.Cluster)
		return
	case api.DriftFound:
		fmt.Fprintf(w, "The members of cluster %s have %s.\n", body.Cluster,
			formatCount(len(body.Differences), "unexpected difference"))
	case api.DriftNone:
		fmt.Fprintf(w, "The members of cluster %s have no unexpected differences.\n", body.Cluster)
	default:
		fmt.Fprintf(w, "It is unknown whether the members of cluster %s have the same configuration.\n", body.Cluster)
	}
	if len(body.Differences) > 0 {
		t := &table{head: []string{"Item", "Member", "Value"}}
		for _, d := range body.Differences {
			addDifferenceRows(t, d)
		}
		fmt.Fprintln(w)
		t.write(w)
		fmt.Fprintln(w)
	}
	if len(body.Sources) > 0 {
		writeMessage(w, "compared  ", strings.Join(body.Sources, ", "))
	}
	for _, d := range body.Expected {
		writeMessage(w, "expected  ", d.Item+" ("+d.Reason+")")
	}
	for _, text := range body.Unknown {
		writeMessage(w, "unknown   ", text)
	}
}

// addDifferenceRows adds the value of an item on each member to a table. It names the item and each
// member only once.
func addDifferenceRows(t *table, d api.MemberDifference) {
	item := d.Item
	for i, lines := range listDifferingLines(d.Values) {
		member := d.Values[i].Member
		for _, line := range lines {
			t.add(item, member, line)
			item, member = "", ""
		}
	}
}

// listDifferingLines returns the lines to show for each value. Of a value with several lines, such
// as an nftables chain, it omits the lines that all members have. If only the order of the lines
// differs, it returns all lines.
func listDifferingLines(values []api.MemberValue) [][]string {
	all := mapSlice(values, func(v api.MemberValue) []string { return v.Lines })
	isCommon := func(line string) bool {
		return !slices.ContainsFunc(all, func(lines []string) bool { return !slices.Contains(lines, line) })
	}
	shown := mapSlice(all, func(lines []string) []string { return slices.DeleteFunc(slices.Clone(lines), isCommon) })
	if len(slices.Concat(shown...)) == 0 {
		shown = all
	}
	for i, v := range values {
		switch {
		case len(v.Lines) == 0:
			shown[i] = []string{"(does not exist)"}
		case len(v.Lines) == 1 && v.Lines[0] == "":
			shown[i] = []string{"(empty)"}
		case len(shown[i]) == 0:
			shown[i] = []string{"(lacks the lines shown for other members)"}
		}
	}
	return shown
}

func writeLogicalSlots(w io.Writer, body *api.LogicalSlotsBody) {
	writeReadOnlyNote(w, &body.Meta)
	if body.Unknown != "" {
		fmt.Fprintf(w, "The logical replication slots of %s are unknown.\nCause: %s.\n", body.Cluster, body.Unknown)
		return
	}
	if len(body.Slots) == 0 {
		fmt.Fprintf(w, "The primary %s has no logical replication slots.\n", body.Primary)
		return
	}
	t := &table{head: []string{"Slot", "Database", "Plugin", "Active", "Survives failover"}}
	for _, slot := range body.Slots {
		t.add(slot.Name, slot.Database, slot.Plugin, yesNo(slot.Active), slot.Survives)
	}
	t.write(w)
	for _, slot := range body.Slots {
		switch slot.Survives {
		case api.SlotIsLost:
			writeMessage(w, "warning  ",
				fmt.Sprintf("Slot %s would be lost in a failover. Cause: %s. %s", slot.Name, slot.Reason, slot.Remedy))
		case api.SlotUnknown:
			writeMessage(w, "unknown  ", slot.Name+": "+slot.Reason)
		}
	}
}
