package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

func (a *app) clusterCommand() command {
	return command{
		use: "cluster", short: "Show and maintain the clusters that Quorate protects, or add an existing cluster",
		example: "  witnessctl cluster list\n  witnessctl cluster explain demo",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/clusters", writeClusterList),
				short: "List all clusters with their primary, members and health status",
				long: `List all clusters. The health status is one of:
` + healthStatusHelp + `

"witnessctl cluster show" gives the reason for a status and the next steps.`,
				example: "  witnessctl cluster list\n  witnessctl cluster list -o json | jq '.clusters[].primary'",
			},
			{
				use:      "show CLUSTER",
				args:     cobra.ExactArgs(1),
				complete: a.clusterNames,
				run:      showPath(a, "/v1/clusters/%s/overview", writeCluster),
				short:    "Show a cluster's members, policy, fence devices and failover forecast",
				long: `Show the details of one cluster. The output ends with a forecast of how the cluster would
fail over in three scenarios: the primary's host fails, that host and its BMC fail together,
or the primary's site fails. For each scenario, the forecast shows:
  - whether the failover would be automatic
  - how the witnesses would confirm that the old primary has stopped
  - the expected failover time and data loss, and how to reduce them

The witnesses predict these results by simulating each failure with the real failover
rules. With -o json, the predictions are in the field forecast.scenarios.`,
				example: "  witnessctl cluster show demo\n  witnessctl cluster show demo -o json | jq .forecast",
			},
			{
				use:      "lag CLUSTER",
				args:     cobra.ExactArgs(1),
				complete: a.clusterNames,
				run:      showPath(a, "/v1/clusters/%s/lag", writeLag),
				short:    "Show the replication lag of a cluster's replicas over the last hour",
				example:  "  witnessctl cluster lag demo",
			},
			a.clusterDriftCommand(),
			a.clusterSlotsCommand(),
			a.clusterTrafficCommand(),
			a.clusterBackupsCommand(),
			{
				use:      "explain CLUSTER",
				args:     cobra.ExactArgs(1),
				complete: a.clusterNames,
				run:      showPath(a, "/v1/clusters/%s/explain", writeExplanation),
				short:    "Explain why a cluster is or is not failing over",
				long: `Show why a cluster is or is not failing over. The output gives the current decision of the
witnesses, followed by the ID, result and inputs of each rule that they checked. You can also
run the command for a healthy cluster.`,
				example: "  witnessctl cluster explain demo",
			},
			{
				use:      "history [CLUSTER]",
				args:     cobra.MaximumNArgs(1),
				complete: a.clusterNames,
				flags:    a.showHistory,
				short:    "List past failovers and switchovers, or show the timeline of one of them",
				long: `List the failovers, switchovers and interruptions of a cluster. If you name no cluster,
the command lists the latest ones of all clusters. An interruption is an outage after
which the same member is still the primary. The Outage column shows how long clients could
not write, as observed by the witnesses. A dash means that the outage was not measured.

With --id, show the phases of one failover or switchover, the rules that decided it,
and the related events.`,
				example: "  witnessctl cluster history\n  witnessctl cluster history demo\n" +
					"  witnessctl cluster history demo --id last",
			},
			{
				use:      "prepare CLUSTER",
				args:     cobra.ExactArgs(1),
				complete: a.clusterNames,
				changes:  reasonCheckedLater,
				flags:    a.prepareDNS,
				short:    "Lower the DNS TTL of a cluster's names before a planned switchover",
				long: `Lower the TTL of the DNS names for the cluster's primary and replicas, so that resolvers
return the new addresses soon after a planned switchover. Before you switch over, wait
until responses cached with the old TTL have expired. The normal TTL is restored after the
time given with --for, or when you use --clear.

` + exitHelp,
				example: "  witnessctl cluster prepare demo --for 30m --reason 'switchover tonight'\n" +
					"  witnessctl cluster prepare demo --clear --reason 'switchover finished'",
			},
			{
				use: "adopt [FILE...|URL]", changes: reasonOptional, flags: a.adoptCluster,
				short: "Adopt a running Patroni, corosync, MariaDB or Redis cluster",
				long: `Adopting a cluster adds it to Quorate, so that the witnesses protect it.

For Patroni, pass the configuration file or directory of each member, or the URL of any
member's REST API. Use the REST API if Patroni gets names or addresses from PATRONI_*
environment variables instead of its files.

For Patroni, the command asks for each host's site and BMC. It adds the cluster to Quorate,
and checks that the witnesses can log in to the BMCs. It also turns on Quorate's
fast_failover setting, which lets a failover start before Patroni's leader key expires.
Without a terminal, the command reads the BMC passwords from standard input, one per line.

The command also writes a script that you run on each database host. The script points
Patroni and vip-manager at the witnesses and verifies the change. If a step fails, the
script undoes its changes. The script also verifies and arms the hardware watchdog if
there is one.

When the primary's site fails, the BMCs at that site become unreachable too. The witnesses
then cannot power off the old primary, so they need another way to prevent split-brain. If
the cluster has neither synchronous_mode nor a watchdog, the command asks you to choose
one of the following options. Without a terminal, give your choice with --site-failover:

` + siteFailoverChoices + `

To adopt a corosync cluster, pass its corosync.conf with --corosync. If Pacemaker already
has a fence agent for a node, you can omit that node's BMC. The command signs the
cluster's certificate and writes a script to run once on each node. The script configures
the witnesses as the quorum device, and removes settings that conflict with a quorum
device, such as two_node.

` + adoptPairHelp + adoptVMHelp + exitHelp + "\n  5  a fence device failed its check",
				example: "  witnessctl cluster adopt http://10.0.1.21:8008\n" +
					"  witnessctl cluster adopt pg1.yml pg2.yml --bmc pg1=https://fence@10.0.1.121 --bmc " +
					"pg2=https://fence@10.0.2.121\n" +
					"  witnessctl cluster adopt pg1.yml pg2.yml --site pg1=north,pg2=south --site-failover sync " +
					"--fencing self\n" +
					"  witnessctl cluster adopt pg1.yml pg2.yml --site-failover sync --vm-platform platforms.yaml\n" +
					"  witnessctl cluster adopt --corosync /etc/corosync/corosync.conf\n" + adoptPairExamples,
			},
			a.pauseCommand(),
			a.resumeCommand(),
			a.testFencingCommand(),
			{
				use:      "remove CLUSTER",
				args:     cobra.ExactArgs(1),
				complete: a.clusterNames,
				changes:  reasonOptional,
				flags:    a.removeCluster,
				short:    "Remove a cluster, and the hosts and fence devices that only this cluster uses",
				long: `Remove a cluster from the configuration. Its hosts and their fence devices are removed too,
unless another cluster uses them. The failover history is kept, so "witnessctl cluster history"
still works.

` + confirmHelp + "\n" + exitHelp,
				example: "  witnessctl cluster remove demo --dry-run\n" +
					"  witnessctl cluster remove demo --yes demo --reason 'moved to the cloud'",
			},
		},
	}
}

func writeClusterList(w io.Writer, list *adminapi.ClusterList) {
	writeReadOnlyNote(w, &list.Meta)
	writeClusters(w, list.Clusters)
}

// writeClusters prints a table with one row for each cluster. The last column has the predicted
// outcome of a failover in three failure scenarios.
func writeClusters(w io.Writer, clusters []adminapi.ClusterView) {
	t := &table{head: []string{
		"Cluster", "Primary", "Epoch", "Health", "Members", "Failover if host / host+BMC / site fails",
	}}
	for i := range clusters {
		c := &clusters[i]
		members := mapSlice(c.Members, func(m api.MemberView) string { return summarizeMember(c, m) })
		t.add(c.Name, orDash(c.Primary), fmt.Sprint(c.Epoch), string(c.Health.Status), strings.Join(members, ", "),
			scenarioOutcomesLabel(c.Health.Scenarios))
	}
	t.write(w)
}

// formatLag formats the lag of a member. For Patroni, the lag is in bytes. In a cluster that runs
// under witness-agent, the lag has no unit, because the driver defines the position. MariaDB, for
// example, counts transactions.
func formatLag(c *adminapi.ClusterView, lag int64) string {
	if witness.Traits(&c.Policy).AgentSessions {
		return fmt.Sprint(lag)
	}
	return formatBytes(lag)
}

// summarizeMember returns the name of a member with its role and its lag, or with the reason why it
// is not ready.
func summarizeMember(c *adminapi.ClusterView, m api.MemberView) string {
	switch {
	case m.Fenced:
		return m.Name + " fenced"
	case m.Role == api.RoleAbsent:
		return m.Name + " absent"
	case !m.Ready:
		return m.Name + " (" + m.IneligibleReason + ")"
	case m.Role == api.RolePrimary, m.Role == api.RoleCoPrimary:
		return m.Name + " " + m.Role
	case m.Lag != nil:
		return m.Name + " replica +" + formatLag(c, *m.Lag)
	}
	return m.Name + " replica"
}

// writeCluster prints the output of `cluster show`: the health status, the members, the policy, the
// fence devices, the DNS names and the failover forecast of one cluster.
func writeCluster(w io.Writer, body *adminapi.ClusterOverview) {
	writeReadOnlyNote(w, &body.Meta)
	c := &body.Cluster
	writeHealth(w, &c.Health)
	writeClusterMembers(w, c)
	writePrimaryAndPolicy(w, c)
	if body.Lease != nil {
		state := ""
		// PendingFence is set if the primary has lost its lease and is not fenced yet.
		if c.PendingFence != nil {
			state = ", expired or revoked"
		}
		fmt.Fprintf(w, "lease       %d s%s\n", body.Lease.TTL, state)
	}
	for _, p := range body.FencePaths {
		device := "no fence device"
		if p.Device != "" {
			device = fmt.Sprintf("%s (%s), %s: %s", p.Device, p.Driver, p.Status, p.Text)
		}
		fmt.Fprintf(w, "fence       %s: %s\n", p.Host, device)
	}
	writeClusterDNS(w, body)
	writeClusterRouting(w, body)
	if r := c.LastRelease; r != nil {
		fmt.Fprintf(w, "old primary %s (epoch %d) lost the primary role: %s\n",
			r.Member, r.Epoch, r.Text)
	}
	if c.Transition != nil {
		fmt.Fprintf(w, "in progress %s %d (see `witnessctl cluster history %s --id %d`)\n",
			c.Transition.Kind, c.Transition.ID, c.Name, c.Transition.ID)
	}
	// During a failover or an outage, the forecast would only repeat the health status.
	outcome := body.Forecast.Outcome
	if outcome != forecast.InProgress && outcome != forecast.AlreadyDown {
		writeClusterForecast(w, c.Name, &body.Forecast, c.Health.NextSteps)
	}
}

// writeClusterMembers prints the table of a cluster's members, followed by their warnings. The
// fifth column has the PostgreSQL timeline (TL), or the replication position if the cluster runs
// under witness-agent (AgentSessions).
func writeClusterMembers(w io.Writer, c *adminapi.ClusterView) {
	t := &table{head: []string{"Member", "Host", "Role", "State", "TL", "Lag", "Ready"}}
	if witness.Traits(&c.Policy).AgentSessions {
		t.head[4] = "Position"
	}
	for i := range c.Members {
		m := &c.Members[i]
		lag := "-"
		if m.Lag != nil {
			lag = formatLag(c, *m.Lag)
		}
		position := "-"
		if m.Timeline > 0 {
			position = fmt.Sprint(m.Timeline)
		} else if len(m.Position) > 0 {
			position = m.Position.String()
		}
		ready := yesNo(m.Ready)
		if m.IneligibleReason != "" {
			ready += ": " + m.IneligibleReason
		}
		t.add(m.Name, orDash(m.Host), m.Role, orDash(m.State), position, lag, ready)
	}
	t.write(w)
	for _, m := range c.Members {
		for _, warning := range m.Warnings {
			fmt.Fprintf(w, "warning     %s: %s\n", m.Name, warning)
		}
	}
}

// writePrimaryAndPolicy prints the primary of a cluster, its epoch (the number of promotions), and
// the settings that govern a failover. A setting that is not set is shown with its default.
func writePrimaryAndPolicy(w io.Writer, c *adminapi.ClusterView) {
	primary := "none"
	if c.Primary != "" {
		primary = fmt.Sprintf("%s on %s for %s", c.Primary, orDash(c.PrimaryHost), formatSeconds(c.PrimaryFor))
	}
	fmt.Fprintf(w, "primary     %s, epoch %d\n", primary, c.Epoch)

	policy := c.Policy
	fencing := cmp.Or(policy.Fencing, "required")
	if witness.Traits(&c.Policy).AgentSessions {
		group := ""
		if policy.ColocationGroup != "" {
			group = ", colocation_group " + policy.ColocationGroup
		}
		fmt.Fprintf(w, "policy      fencing %s, ttl %s%s\n", fencing, lease.TTL(&policy), group)
	} else {
		fastFailover := cmp.Or(policy.FastFailover, "on")
		onUnconfirmed := cmp.Or(policy.OnUnconfirmedFencing, "block")
		fmt.Fprintf(w, "policy      fencing %s, fast_failover %s, on_unconfirmed_fencing %s\n",
			fencing, fastFailover, onUnconfirmed)
	}
	if c.Mode != "" {
		writes := "not synchronous: no replica can be promoted until synchronous replication resumes"
		if c.Mode == api.ModeSync {
			writes = "synchronous: a replica receives each write before it is acknowledged"
		}
		fmt.Fprintf(w, "writes      %s\n", writes)
	}
	if f := c.Failsafe; f != nil && f.Available {
		fmt.Fprintf(w, "failsafe    available: %s\n", f.Reason)
	} else if f != nil {
		fmt.Fprintf(w, "failsafe    unavailable: %s\n", f.Reason)
	}
	// The accepted evidence only applies to a cluster whose failover waits for proof that the old
	// primary has stopped. That excludes corosync clusters and `fencing: none`.
	if witness.AllKinds.Of(&policy).ProtectsLeaderKey(&policy) {
		evidence := mapSlice(policy.EffectiveEvidence(), func(e host.Evidence) string { return string(e) })
		fmt.Fprintf(w, "evidence    %s (a failover accepts any of these as proof that the old primary has stopped)\n"+
			"approval    %s\n", strings.Join(evidence, ", "), cmp.Or(policy.Approval, "none"))
	}
}

// writeClusterDNS prints the DNS names of a cluster, and whether their TTL is lowered for a planned
// change.
func writeClusterDNS(w io.Writer, body *adminapi.ClusterOverview) {
	for _, n := range body.DNSNames {
		answer := "(no records)"
		if len(n.Values) > 0 {
			answer = fmt.Sprintf("%s %s, ttl %d s", n.Type, strings.Join(n.Values, " "), n.TTL)
		}
		fmt.Fprintf(w, "dns         %s %s%s\n", n.Name, answer, textutil.ReasonSuffix(n.Text))
	}
	if p := body.Cluster.PreparedChange; p != nil {
		until := "until you run `witnessctl cluster prepare " + body.Cluster.Name + " --clear`"
		if p.SecondsLeft > 0 {
			until = "for another " + formatSeconds(p.SecondsLeft)
		}
		fmt.Fprintf(w, "dns ttl     lowered by %s %s%s\n", p.By, until, formatReasonSuffix(p.Reason))
	}
}

// clusterNames returns the names of all clusters, for shell completion.
func (a *app) clusterNames(ctx context.Context) ([]string, error) {
	list, err := fetchJSON[adminapi.ClusterList](ctx, a, "/v1/clusters")
	return mapSlice(list.Clusters, func(c adminapi.ClusterView) string { return c.Name }), err
}

// removeCluster defines the flags of `cluster remove` and returns its action, which removes a
// cluster together with the hosts and fence devices that nothing else uses.
func (a *app) removeCluster(c *cobra.Command) action {
	var options changeOptions
	options.addFlags(c)
	a.addEmergencyFlag(c)
	return func(ctx context.Context, args []string) error {
		body, err := a.fetchConfig(ctx)
		if err != nil {
			return err
		}
		spec := body.Config.Cluster(args[0])
		if spec == nil {
			return fmt.Errorf("cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", args[0])
		}
		return a.removeObjects(ctx, listExclusiveObjects(&body.Config, spec), options)
	}
}

// listExclusiveObjects returns the objects to remove with a cluster, as KIND/NAME. These are the
// cluster, its hosts unless another cluster or a DNS pool uses them, and the fence devices that
// only those hosts use. A device that powers a witness is kept.
func listExclusiveObjects(cfg *witness.Config, spec *cluster.ClusterSpec) []string {
	out := []string{"cluster/" + spec.Name}
	isRemoved := map[string]bool{}
	for _, m := range spec.Members {
		isPoolTarget := slices.ContainsFunc(cfg.Pools, func(p pool.PoolSpec) bool {
			return slices.ContainsFunc(p.Targets, func(t pool.TargetSpec) bool { return t.Host == m.Host })
		})
		isShared := slices.ContainsFunc(cfg.Clusters, func(other cluster.ClusterSpec) bool {
			return other.Name != spec.Name &&
				slices.ContainsFunc(other.Members, func(o cluster.MemberSpec) bool { return o.Host == m.Host })
		})
		if !isPoolTarget && !isShared {
			isRemoved[m.Host] = true
			out = append(out, "host/"+m.Host)
		}
	}
	needed := map[string]bool{}
	for _, w := range cfg.Witnesses {
		for _, d := range w.PoweredBy {
			needed[d] = true
		}
	}
	for _, h := range cfg.Hosts {
		for _, f := range h.Fence {
			needed[f.Device] = needed[f.Device] || !isRemoved[h.Name]
		}
	}
	for _, d := range cfg.Devices {
		if isNeeded, known := needed[d.Name]; known && !isNeeded {
			out = append(out, "device/"+d.Name)
		}
	}
	return out
}

// prepareDNS defines the flags of `cluster prepare` and returns its action, which lowers the DNS
// TTL of a cluster's names before a planned switchover. With --clear, it restores the TTL.
func (a *app) prepareDNS(c *cobra.Command) action {
	duration := addForFlag(c)
	var undo bool
	c.Flags().BoolVar(&undo, "clear", false, "restore the normal DNS TTL now")
	return func(ctx context.Context, args []string) error {
		override := api.DNSPrepareRequest{
			State:    entry.OverridePrepare,
			By:       a.by,
			Reason:   a.reason,
			Duration: formatOptionalDuration(*duration),
		}
		text := "the DNS TTL of cluster %s is lowered for a planned change"
		if undo {
			override.State = entry.OverrideClear
			text = "the DNS TTL of cluster %s is no longer lowered"
		}
		request := postCall(apiPath("clusters", args[0], "prepare"), override).asRepeatable()
		return sendAndPrint(ctx, a, request, func(w io.Writer, done *api.OverrideResponse) {
			fmt.Fprintf(w, text+" (Raft log entry %d)\n", args[0], done.ID)
		})
	}
}
