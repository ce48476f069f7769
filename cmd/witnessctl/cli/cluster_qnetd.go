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
				use: "status", flags: a.qnetdStatus, short: "Show the quorum device and its clients, like corosync-qnetd-tool",
				long: `Print the state of the quorum device in the format of corosync-qnetd-tool. The first part
corresponds to "corosync-qnetd-tool -s -v" and describes the witness that you contact. The
second part corresponds to "corosync-qnetd-tool -l -v" and lists the clients of all
witnesses. The Decision line of each cluster shows which nodes get the quorum device's vote.`,
				example: "  witnessctl qnetd status\n  witnessctl qnetd status --cluster labcluster --verbose",
			},
		},
	}
}

func (a *app) qnetdStatus(c *cobra.Command) action {
	cluster := c.Flags().StringP("cluster", "c", "", "show only this cluster, given by its name in Quorate or in corosync.conf")
	verbose := c.Flags().BoolP("verbose", "v", false, "show more details, such as which witness each node is connected to")
	return func(ctx context.Context, _ []string) error {
		return do(ctx, a, get("/v1/qnetd", query("cluster", *cluster)), func(w io.Writer, body *api.QnetdBody) { writeQnetd(w, body, *verbose) })
	}
}

func writeQnetd(w io.Writer, b *api.QnetdBody, verbose bool) {
	readOnlyNote(w, &b.Meta)
	tls := map[string]string{"required": "Required", "on": "Supported", "off": "Unsupported"}[b.Info.TLS]
	if b.Info.CertRequired {
		tls += " (client certificate required)"
	}
	addr := b.Info.Address
	if _, port, ok := strings.Cut(addr, "[::]:"); ok {
		addr = "*:" + port
	}
	fmt.Fprintf(w, "QNetd address:\t\t\t%s\n", dash(addr))
	fmt.Fprintf(w, "TLS:\t\t\t\t%s\n", tls)
	fmt.Fprintf(w, "Connected clients:\t\t%d\n", b.Clients)
	fmt.Fprintf(w, "Connected clusters:\t\t%d\n", b.ActiveClusters)
	fmt.Fprintf(w, "Maximum send/receive size:\t%d/%d bytes\n", b.MaxSize, b.MaxSize)
	if verbose {
		fmt.Fprintf(w, "Clients of %s:\t\t\t%d\n", b.Node, b.Info.Clients)
	}
	for i := range b.Clusters {
		writeQnetdCluster(w, &b.Clusters[i], verbose)
	}
}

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
		n := &c.Nodes[i]
		fmt.Fprintf(w, "    Node ID %d:\n", n.Node)
		line := func(name, format string, args ...any) {
			tabs := (32 - 8 - len(name) - 1 + 7) / 8 // the values stand in column 32
			fmt.Fprintf(w, "        %s:%s%s\n", name, strings.Repeat("\t", max(1, tabs)), fmt.Sprintf(format, args...))
		}
		line("Client address", "%s", n.Address)
		line("HB interval", "%dms", n.Heartbeat.Std().Milliseconds())
		line("Configured node list", "%s", idList(n.ConfigNodes))
		if n.ConfigVersion > 0 {
			line("Configuration version", "%d", n.ConfigVersion)
		}
		line("Ring ID", "%s", n.Ring)
		line("Membership node list", "%s", idList(n.Members))
		line("Heuristics", "%s (membership: %s, regular: %s)", n.Heuristics, n.MembershipHeuristics, n.RegularHeuristics)
		switch {
		case n.CertificateVerified:
			line("TLS active", "Yes (client certificate verified)")
		default:
			line("TLS active", "%s", map[bool]string{true: "Yes", false: "No"}[n.TLS])
		}
		line("Vote", "%s (%s)", n.Vote, n.LastVote)
		if verbose {
			line("Member", "%s", n.Member)
			line("Witness", "%s", n.Witness)
			line("Connected for", "%.0fs", n.Age)
			line("Quorate", "%s", map[bool]string{true: "Yes", false: "No"}[n.Quorate])
			line("Timeouts", "%.1fs (client), %.1fs (witness)", n.NodeTimeout, n.WitnessTimeout)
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

func idList(ids []uint32) string {
	return cmp.Or(strings.Join(each(ids, func(id uint32) string { return fmt.Sprint(id) }), ", "), "(none)")
}
