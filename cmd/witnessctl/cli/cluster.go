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
		use: "cluster", short: "The clusters: who holds them, why, and what happened",
		example: "  witnessctl cluster list\n  witnessctl cluster explain demo",
		sub: []command{
			{
				use: "list", run: show(a, "/v1/clusters", writeClusterList), short: "All clusters with their holders and members, and how protected they are",
				long: `list shows all clusters, and how protected each is now:

` + wordsHelp + `

witnessctl cluster show says why, and what ends it.`,
				example: "  witnessctl cluster list\n  witnessctl cluster list -o json | jq '.clusters[].holder'",
			},
			{
				use: "show CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, run: show(a, "/v1/clusters/%s/overview", writeCluster), short: "One cluster: members, policy, fence paths, names, and what would happen now",
				long: `show prints one cluster. Its last lines are the forecast for three scenarios: host failure,
host and BMC failure, and site failure. Each says whether the failover is automatic, on which
evidence, its expected time and data loss, and how to improve it. The forecast runs the real
decision rules on a copy of the state. With -o json, forecast.scenarios has the same.`,
				example: "  witnessctl cluster show demo\n  witnessctl cluster show demo -o json | jq .forecast",
			},
			{
				use: "lag CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, run: show(a, "/v1/clusters/%s/lag", writeLag), short: "How far its standbys were behind in the last hour",
				example: "  witnessctl cluster lag demo",
			},
			{
				use: "explain CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, run: show(a, "/v1/clusters/%s/explain", writeExplanation), short: "Why a cluster is as it is, and why nothing else happens",
				long: `explain prints the outcome in one sentence and then every rule that was
evaluated: its id, its verdict, what went in, and what it says. It does so for
decisions and for "nothing to do" alike.`,
				example: "  witnessctl cluster explain demo",
			},
			{
				use: "history [CLUSTER]", args: cobra.MaximumNArgs(1), complete: a.clusterNames, flags: a.history, short: "The failovers and switchovers of a cluster; --run shows one as a timeline",
				long: `history lists the failovers, switchovers and interruptions of a cluster. Outage is
how long clients could not write, as the witnesses saw it; "-" if they could not
see that. Without a cluster it lists the latest ones of all. --run shows the phases
of one, the rules that decided it, and who did what; docs/durations.md says what
each phase means.`,
				example: "  witnessctl cluster history\n  witnessctl cluster history demo\n  witnessctl cluster history demo --run last",
			},
			{
				use: "prepare CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: asksReason, flags: a.prepare, short: "Lower the TTL of a cluster's names ahead of a planned change",
				long: `prepare lowers the TTL of the names primary and replica, so that resolvers follow a
planned switchover at once: give it the old TTL as time, then make the change. It ends
when its time is over, or with --clear.

` + exitHelp,
				example: "  witnessctl cluster prepare demo --for 30m --reason 'moving tonight'\n  witnessctl cluster prepare demo --clear --reason 'moved'",
			},
			{
				use: "adopt [FILE...|URL]", changes: recorded, flags: a.adopt,
				short: "Take over a running Patroni, corosync, MariaDB or Redis cluster",
				long: `adopt reads the configuration of a Patroni cluster: one file or directory for each
member, or the REST API of any member. Use the REST API if PATRONI_* variables set
names or addresses. adopt asks for the site and the BMC of each host, configures the
cluster with fast failover, and checks that the witnesses can log in to the BMCs.
Without a terminal, it reads the BMC passwords from standard input, one per line.

It then writes a script to run on each host. The script points Patroni and
vip-manager at the witnesses, confirms the result there, and rolls back on failure.
It also verifies and arms the hardware watchdog if there is one.

A BMC is lost with its site, so a site failover needs other evidence that the old
primary cannot commit. If the cluster has neither synchronous_mode nor a watchdog,
adopt asks you to choose. Without a terminal, --site-failover is then required:

` + siteFailoverChoices + `

With --corosync it reads corosync.conf instead. A BMC may be left out there, where
Pacemaker has fence agents of its own. It signs the certificate of the cluster, and
the script makes the witnesses its quorum device: each node runs it once. What
excludes one, such as two_node, is taken out.

` + adoptPairHelp + exitHelp,
				example: "  witnessctl cluster adopt http://10.0.1.21:8008\n  witnessctl cluster adopt pg1.yml pg2.yml --bmc pg1=https://fence@10.0.1.121 --bmc pg2=https://fence@10.0.2.121\n" +
					"  witnessctl cluster adopt pg1.yml pg2.yml --site pg1=north,pg2=south --site-failover sync --fencing self\n" +
					"  witnessctl cluster adopt --corosync /etc/corosync/corosync.conf\n" + adoptPairExamples,
			},
			a.pauseCommand(),
			a.resumeCommand(),
			a.testFencingCommand(),
			{
				use: "remove CLUSTER", args: cobra.ExactArgs(1), complete: a.clusterNames, changes: recorded, flags: a.removeCluster, short: "Take a cluster away, with the hosts and devices that only it has",
				long: `remove takes a cluster out of the configuration, together with the hosts that nothing
else runs on and their fence devices. Its history and its epochs are kept: "cluster
history" goes on answering, and a later declaration goes on where it ended.

` + confirmHelp + "\n" + exitHelp,
				example: "  witnessctl cluster remove demo --dry-run\n  witnessctl cluster remove demo --yes demo --reason 'moved to the cloud'",
			},
		},
	}
}

func writeClusterList(w io.Writer, list *adminapi.ClusterList) {
	readOnlyNote(w, &list.Meta)
	writeClusters(w, list.Clusters)
}

func writeClusters(w io.Writer, clusters []adminapi.ClusterView) {
	t := &table{head: []string{"Cluster", "Holder", "Epoch", "Health", "Members", "Host / BMC / site failure"}}
	for i := range clusters {
		c := &clusters[i]

		t.add(c.Name, dash(c.Holder), fmt.Sprint(c.Epoch), string(c.Health.Word), strings.Join(each(c.Members, brief), ", "), outlookLabel(c.Health.Outlook))
	}
	t.write(w)
}

// brief is a member in a few characters: its role, its lag, what is wrong.
func brief(m api.MemberView) string {
	switch {
	case m.Fenced:
		return m.Name + " fenced"
	case m.Role == api.RoleAbsent:
		return m.Name + " absent"
	case !m.Ready:
		return m.Name + " " + m.Unfit
	case m.Role == api.RolePrimary:
		return m.Name + " primary"
	case m.Lag != nil:
		return m.Name + " replica +" + size(*m.Lag)
	}
	return m.Name + " replica"
}

func writeCluster(w io.Writer, body *adminapi.ClusterOverview) {
	readOnlyNote(w, &body.Meta)
	c := &body.Cluster
	writeHealth(w, &c.Health)
	t := &table{head: []string{"Member", "Host", "Role", "State", "TL", "Lag", "Ready"}}
	leased := witness.Traits(&c.Policy).AgentSessions
	if leased {
		t.head[4] = "Position"
	}
	for i := range c.Members {
		m := &c.Members[i]
		lag, tl, ready := "-", "-", yesNo(m.Ready)
		if m.Lag != nil {
			lag = textutil.Either(leased, fmt.Sprint(*m.Lag), size(*m.Lag))
		}
		if m.Timeline > 0 {
			tl = fmt.Sprint(m.Timeline)
		} else if len(m.Position) > 0 {
			tl = m.Position.String()
		}
		if m.Unfit != "" {
			ready += ": " + m.Unfit
		}
		t.add(m.Name, dash(m.Host), m.Role, dash(m.State), tl, lag, ready)
	}
	t.write(w)
	for _, m := range c.Members {
		for _, warning := range m.Warnings {
			fmt.Fprintf(w, "warning     %s: %s\n", m.Name, warning)
		}
	}
	holder := "nobody"
	if c.Holder != "" {
		holder = fmt.Sprintf("%s on %s since %s", c.Holder, dash(c.HolderHost), since(c.HeldFor))
	}
	p := c.Policy
	fmt.Fprintf(w, "holder      %s, epoch %d\n", holder, c.Epoch)
	if leased {
		fmt.Fprintf(w, "policy      fencing %s, ttl %s%s\n", cmp.Or(p.Fencing, "required"), lease.TTL(&p), textutil.Either(p.Group == "", "", ", group "+p.Group))
	} else {
		fmt.Fprintf(w, "policy      fencing %s, fast %s, unproven %s\n", cmp.Or(p.Fencing, "required"), cmp.Or(p.Fast, "on"), cmp.Or(p.OnUnproven, "hold"))
	}
	if c.Mode != "" {
		fmt.Fprintf(w, "writes      %s\n", textutil.Either(c.Mode == api.ModeSync, "synchronous: a replica receives each write before it is acknowledged", "acknowledged without a replica, so no other member can take over"))
	}
	if f := c.Failsafe; f != nil && f.Available {
		fmt.Fprintf(w, "failsafe    available: %s\n", f.Why)
	} else if f != nil {
		fmt.Fprintf(w, "failsafe    unavailable: %s\n", f.Why)
	}
	if witness.AllKinds.Of(&p).Guarded(&p) {
		grades := each(p.Unlocking(), func(g host.Grade) string { return string(g) })
		fmt.Fprintf(w, "released by %s; second person: %s\n", strings.Join(grades, ", "), cmp.Or(p.Approval, "none"))
	}
	if l := body.Lease; l != nil {
		fmt.Fprintf(w, "lease       %d s%s\n", l.TTL, textutil.Either(c.PendingFence == nil, "", ", dead"))
	}
	for _, p := range body.Paths {
		fmt.Fprintf(w, "fence       %s: %s\n", p.Host, textutil.Either(p.Device == "", "no device", fmt.Sprintf("%s (%s), %s: %s", p.Device, p.Driver, p.Word, p.Text)))
	}
	for _, n := range body.Names {
		answer := textutil.Either(len(n.Values) == 0, "nothing", fmt.Sprintf("%s %s, ttl %d s", n.Type, strings.Join(n.Values, " "), n.TTL))
		fmt.Fprintf(w, "dns         %s %s%s\n", n.Name, answer, textutil.Because(n.Text))
	}
	if p := c.Prepared; p != nil {
		until := "until it is taken back"
		if p.Left > 0 {
			until = "for another " + since(p.Left)
		}
		fmt.Fprintf(w, "change      prepared %s, by %s: %s\n", until, p.By, p.Reason)
	}
	if r := c.Release; r != nil {
		fmt.Fprintf(w, "released    %s from epoch %d: %s\n", r.Member, r.Epoch, r.Text)
	}
	if c.Run != nil {
		fmt.Fprintf(w, "under way   %s %d: witnessctl cluster history %s --run %d\n", c.Run.Kind, c.Run.ID, c.Name, c.Run.ID)
	}
	if f := &body.Forecast; f.Outcome != forecast.UnderWay && f.Outcome != forecast.Lost { // or it would repeat the first line
		writeClusterForecast(w, c.Name, f, c.Health.Do)
	}
}

// clusterNames are for the completion of a shell.
func (a *app) clusterNames(ctx context.Context) ([]string, error) {
	list, err := fetch[adminapi.ClusterList](ctx, a, "/v1/clusters")
	return each(list.Clusters, func(c adminapi.ClusterView) string { return c.Name }), err
}

func (a *app) removeCluster(c *cobra.Command) action {
	var ch change
	ch.flags(c)
	return func(ctx context.Context, args []string) error {
		body, err := a.config(ctx)
		if err != nil {
			return err
		}
		spec := body.Config.Cluster(args[0])
		if spec == nil {
			return fmt.Errorf("there is no cluster %q; `witnessctl cluster list` shows them", args[0])
		}
		return a.remove(ctx, onlyOf(&body.Config, spec), ch)
	}
}

// onlyOf returns a cluster with the hosts and devices that nothing else has, as KIND/NAME.
func onlyOf(cfg *witness.Config, spec *cluster.ClusterSpec) []string {
	out := []string{"cluster/" + spec.Name}
	gone := map[string]bool{}
	for _, m := range spec.Members {
		answered := slices.ContainsFunc(cfg.Pools, func(p pool.PoolSpec) bool {
			return slices.ContainsFunc(p.Targets, func(t pool.TargetSpec) bool { return t.Host == m.Host })
		})
		if !answered {
			gone[m.Host] = true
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
			needed[f.Device] = needed[f.Device] || !gone[h.Name]
		}
	}
	for _, d := range cfg.Devices {
		if stays, known := needed[d.Name]; known && !stays {
			out = append(out, "device/"+d.Name)
		}
	}
	return out
}

func (a *app) prepare(c *cobra.Command) action {
	span := forFlag(c)
	var undo bool
	c.Flags().BoolVar(&undo, "clear", false, "take it back")
	return func(ctx context.Context, args []string) error {
		order := api.PrepareBody{State: entry.OverridePrepare, By: a.by, Reason: a.reason, For: positive(*span)}
		text := "a change of %s is prepared"
		if undo {
			order.State, text = entry.OverrideClear, "no change of %s is prepared any more"
		}
		return do(ctx, a, post(path("clusters", args[0], "prepare"), order).repeatable(), func(w io.Writer, done *api.PoolOrdered) {
			fmt.Fprintf(w, "entry %d: "+text+"\n", done.ID, args[0])
		})
	}
}
