package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) qnetdCommand() command {
	return command{
		use: "qnetd", short: "Show the state of the corosync quorum device",
		example: "  witnessctl qnetd status",
		sub: []command{
			{
				use:   "status",
				flags: a.showQnetdStatus,
				short: "Show the quorum device and its clients in corosync-qnetd-tool format",
				long: `Print the state of the quorum device in the format of corosync-qnetd-tool. The first part
corresponds to "corosync-qnetd-tool -s -v" and describes the witness that you contact. The
second part corresponds to "corosync-qnetd-tool -l -v" and lists the clients of all
witnesses. The Decision line of each cluster shows which nodes get the quorum device's vote.`,
				example: "  witnessctl qnetd status\n  witnessctl qnetd status --cluster labcluster --verbose",
			},
		},
	}
}

// showQnetdStatus defines the flags of `qnetd status` and returns its action.
func (a *app) showQnetdStatus(c *cobra.Command) action {
	cluster := c.Flags().StringP("cluster", "c", "",
		"show only the given cluster. Use its name in Quorate or in corosync.conf")
	verbose := c.Flags().BoolP("verbose", "v", false,
		"show more details, such as which witness each node is connected to")
	return func(ctx context.Context, _ []string) error {
		request := getCall("/v1/qnetd", buildQuery("cluster", *cluster))
		return sendAndPrint(ctx, a, request, func(w io.Writer, body *api.QnetdBody) { writeQnetd(w, body, *verbose) })
	}
}

// writeQnetd prints the state of the corosync quorum device and its clusters in the format of
// corosync-qnetd-tool.
func writeQnetd(w io.Writer, body *api.QnetdBody, verbose bool) {
	writeReadOnlyNote(w, &body.Meta)
	tls := map[string]string{"required": "Required", "on": "Supported", "off": "Unsupported"}[body.Info.TLS]
	if body.Info.CertRequired {
		tls += " (client certificate required)"
	}
	addr := body.Info.Address
	if _, port, ok := strings.Cut(addr, "[::]:"); ok {
		addr = "*:" + port
	}
	fmt.Fprintf(w, "QNetd address:\t\t\t%s\n", orDash(addr))
	fmt.Fprintf(w, "TLS:\t\t\t\t%s\n", tls)
	fmt.Fprintf(w, "Connected clients:\t\t%d\n", body.Clients)
	fmt.Fprintf(w, "Connected clusters:\t\t%d\n", body.ActiveClusters)
	fmt.Fprintf(w, "Maximum send/receive size:\t%d/%d bytes\n", body.MaxSize, body.MaxSize)
	if verbose {
		fmt.Fprintf(w, "Clients of %s:\t\t\t%d\n", body.Node, body.Info.Clients)
	}
	for i := range body.Clusters {
		writeQnetdCluster(w, &body.Clusters[i], verbose)
	}
}

// writeQnetdCluster prints one cluster and its nodes as `corosync-qnetd-tool -l -v` does, followed
// by the decision on the vote.
func writeQnetdCluster(w io.Writer, c *api.QnetdCluster, verbose bool) {
	fmt.Fprintf(w, "Cluster %q:\n", c.Name)
	if len(c.Nodes) > 0 {
		algorithm := c.Algorithm
		if c.KeepActivePartition {
			algorithm += " (KAP Tie-breaker)"
		}
		fmt.Fprintf(w, "    Algorithm:\t\t%s\n", algorithm)
		fmt.Fprintf(w, "    Tie-breaker:\t%s\n", c.TieBreaker)
	}
	for i := range c.Nodes {
		node := &c.Nodes[i]
		fmt.Fprintf(w, "    Node ID %d:\n", node.Node)
		writeField := func(name, format string, args ...any) {
			tabs := (32 - 8 - len(name) - 1 + 7) / 8 // The values start in column 32.
			fmt.Fprintf(w, "        %s:%s%s\n", name, strings.Repeat("\t", max(1, tabs)), fmt.Sprintf(format, args...))
		}
		writeField("Client address", "%s", node.Address)
		writeField("HB interval", "%dms", node.Heartbeat.Std().Milliseconds())
		writeField("Configured node list", "%s", formatNodeIDs(node.ConfigNodes))
		if node.ConfigVersion > 0 {
			writeField("Configuration version", "%d", node.ConfigVersion)
		}
		writeField("Ring ID", "%s", node.Ring)
		writeField("Membership node list", "%s", formatNodeIDs(node.Members))
		writeField("Heuristics", "%s (membership: %s, regular: %s)",
			node.Heuristics, node.MembershipHeuristics, node.RegularHeuristics)
		switch {
		case node.CertificateVerified:
			writeField("TLS active", "Yes (client certificate verified)")
		default:
			writeField("TLS active", "%s", qnetdYesNo(node.TLS))
		}
		writeField("Vote", "%s (%s)", node.Vote, node.LastVote)
		if verbose {
			writeField("Member", "%s", node.Member)
			writeField("Witness", "%s", node.Witness)
			writeField("Connected for", "%.0fs", node.Age)
			writeField("Quorate", "%s", qnetdYesNo(node.Quorate))
			writeField("Timeouts", "%.1fs (client), %.1fs (witness)", node.NodeTimeout, node.WitnessTimeout)
		}
	}
	if verbose {
		fmt.Fprintf(w, "    Phase:\t\t%s (run %d)\n", c.Phase, c.RoundIndex)
		fmt.Fprintf(w, "    Epoch:\t\t%d\n", c.Epoch)
	}
	fmt.Fprintf(w, "    Decision:\t\t%s\n", c.Text)
	if c.NoVoteReason != "" {
		fmt.Fprintf(w, "    NOT VOTING:\t\t%s\n", c.NoVoteReason)
	}
}

// qnetdYesNo formats a boolean as corosync-qnetd-tool does.
func qnetdYesNo(value bool) string {
	if value {
		return "Yes"
	}
	return "No"
}

// formatNodeIDs formats corosync node IDs as a comma-separated list.
func formatNodeIDs(ids []uint32) string {
	return cmp.Or(strings.Join(mapSlice(ids, func(id uint32) string { return fmt.Sprint(id) }), ", "), "(none)")
}
