package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

func (a *app) fenceCommand() command {
	return command{
		use: "fence", short: "Power hosts off and on (STONITH), and show their fencing state",
		example: "  witnessctl fence status\n  witnessctl fence off db3 --reason 'smoke'",
		sub: []command{
			{
				use: "status [HOST]", args: cobra.MaximumNArgs(1), complete: a.hostNames, run: a.fenceStatus, short: "Show the fencing state, fence devices and reachability of each host",
				example: "  witnessctl fence status\n  witnessctl fence status db1 -o json",
			},
			{
				use: "off HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("off"), short: "Power off a host and wait until it is confirmed off",
				long: `Cut the power of a host immediately, without a shutdown, and confirm that it is off.

Safety rules refuse the request if the host runs an active primary, if more than half of
a cluster's hosts would be off, or if the host was powered off too often recently. The
error names the rule. If the cluster requires approval from a second user, the exit code
is 3, and the request continues after ` + "`fence approve`" + `.

` + exitHelp,
				example: "  witnessctl fence off db3 --by anna --reason 'smoke in rack 7'\n  witnessctl fence off db3 --reason 'monitoring' --yes --timeout 1m\n  witnessctl fence off db3 --reason test --dry-run",
			},
			{
				use: "on HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("on"), short: "Power on a host and wait until it is confirmed on",
				long: `Power on a host. The request is refused while a failover is waiting for confirmation that
this host is off.

` + exitHelp,
				example: "  witnessctl fence on db3 --by anna --reason 'new power supply'",
			},
			{
				use: "reboot HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("reboot"), short: "Power off a host, confirm that it is off, and power it on again",
				long: `Power off a host, confirm that it is off, and power it on again. The reset function of the
fence device is never used, because a reset cannot be verified. The command is refused in
the same cases as "witnessctl fence off", for example if the host runs an active primary.
If the power-off is confirmed but the power-on fails, the command prints the failure but
still exits with 0. Exit code 0 therefore does not prove that the host is on again.

` + exitHelp,
				example: "  witnessctl fence reboot db3 --by anna --reason 'unresponsive since noon'",
			},
			{
				use: "confirm-off HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.confirmOff, short: "Confirm manually that a host is off, so that a blocked failover continues",
				long: `Record that you have verified that a host is off. A failover that is waiting for the host
to be fenced then continues. The command is refused while the host is still connected to
the witnesses.

Check the host first. If it is still running, your confirmation can cause split-brain.

` + exitHelp,
				example: "  witnessctl fence confirm-off db1 --by 'Ann Lee' --reason 'pulled both power cords'",
			},
			{
				use: "approve REQUEST", args: cobra.ExactArgs(1), changes: needsReason, flags: a.approve, short: "Approve another user's pending request",
				long: `Approve a pending request, such as a power-off. You cannot approve your own request. Before
the request starts, the witnesses check again that it is safe, for example that the host has
not become the primary. A request that is not approved within approval_timeout is refused.

` + exitHelp,
				example: "  witnessctl fence approve 4711 --by 'Ben Ott' --reason 'I see the smoke too'",
			},
			{
				use: "deny REQUEST", args: cobra.ExactArgs(1), changes: needsReason, run: a.end("deny"), short: "Deny another user's pending request",
				long:    "Deny a request that is waiting for approval. To withdraw your own request, use \"fence cancel\".\n\n" + exitHelp,
				example: "  witnessctl fence deny 4711 --by 'Ben Ott' --reason 'wrong rack'",
			},
			{
				use: "cancel REQUEST", args: cobra.ExactArgs(1), changes: needsReason, run: a.end("cancel"), short: "Cancel a request that has not been sent to a fence device yet",
				long: `Cancel a fencing request that is still waiting for an approval, for another action to finish,
or for an unreachable fence device. You can also cancel a switchover that has
not started. The exit code is 0 only if the request was canceled before it changed anything.

` + exitHelp,
				example: "  witnessctl fence cancel 4711 --reason 'wrong host'",
			},
			{
				use: "history [HOST]", args: cobra.MaximumNArgs(1), complete: a.hostNames, flags: a.fenceHistory, short: "List past power actions with their requester, reason and result",
				example: "  witnessctl fence history\n  witnessctl fence history db1 -o json",
			},
			{
				use: "test HOST", args: cobra.ExactArgs(1), complete: a.hostNames, run: a.testHost, short: "Check that the witnesses can fence a host, without powering it off",
				long: `Run every step of a power-off except the power command. The test connects to each fence
device, logs in, verifies the machine's identity, reads the power state, and checks the
user's privileges. It runs on every witness in --server, because each witness has its
own network path to the devices. Nothing is changed.

The witnesses also run this test every few minutes. "fence status" shows the results.
The exit code is 5 if the test shows that no witness would be able to power off the host.

` + exitHelp,
				example: "  witnessctl fence test db1\n  witnessctl --server https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080 fence test db1",
			},
		},
	}
}

// fences returns all hosts with their actions, or the one that is named.
func (a *app) fences(ctx context.Context, only ...string) (*adminapi.FencesBody, error) {
	body, err := fetch[adminapi.FencesBody](ctx, a, "/v1/fences")
	if err != nil || len(only) == 0 {
		return body, err
	}
	body.Hosts = slices.DeleteFunc(body.Hosts, func(h adminapi.HostView) bool { return h.Name != only[0] })
	body.Actions = slices.DeleteFunc(body.Actions, func(act *api.Action) bool { return act.Host != only[0] })
	if len(body.Hosts) == 0 {
		return nil, fmt.Errorf("host %q does not exist. Run `witnessctl fence status` to list the hosts", only[0])
	}
	return body, nil
}

// hostNames are for the completion of a shell.
func (a *app) hostNames(ctx context.Context) ([]string, error) {
	body, err := a.fences(ctx)
	return each(body.Hosts, func(h adminapi.HostView) string { return h.Name }), err
}

func (a *app) fenceStatus(ctx context.Context, args []string) error {
	body, err := a.fences(ctx, args...)
	if err != nil {
		return err
	}
	return a.print(body, func(w io.Writer) { writeFences(w, body) })
}

func writeFences(w io.Writer, b *adminapi.FencesBody) {
	readOnlyNote(w, &b.Meta)
	t := &table{head: []string{"Host", "Site", "Member", "Fenced", "Devices", "Can be fenced by", "Fencing time", "Unreachable from"}}
	for i := range b.Hosts {
		h := &b.Hosts[i]
		runs, fenced := "-", "no"
		if h.Member != "" {
			runs = h.Cluster + "/" + h.Member
		}
		switch {
		case h.PendingAction != nil:
			fenced = h.PendingAction.Kind + " in progress"
		case h.Fenced:
			fenced = fmt.Sprintf("%s for %s", h.FencedEvidence, since(h.FencedFor))
		}
		var devices, silent []string
		for _, d := range h.Devices {
			devices = append(devices, fmt.Sprintf("%d: %s (%s)", d.Level, d.Device, d.Driver))
		}
		for _, s := range h.Signals {
			if s.Down {
				silent = append(silent, s.Witness+" ("+s.Kind+")")
			}
		}
		t.add(h.Name, dash(h.Site), runs, fenced, dash(strings.Join(devices, ", ")), fencers(h), took(h.PowerOffSeconds), dash(strings.Join(silent, ", ")))
	}
	t.write(w)
	writePaths(w, b)
	if len(b.Actions) == 0 {
		return
	}
	t = &table{head: []string{"Action", "Kind", "Host", "Outcome", "Evidence", "By", "Duration", "Reason"}}
	for _, act := range b.Actions {
		took := "-"
		if !act.EndedAt.IsZero() {
			took = since(act.EndedAt.Sub(act.PlannedAt).Seconds())
		}
		t.add(act.ID, act.Kind, act.Host, string(act.Outcome), proofOf(act), dash(act.ExecutedBy), took, dash(act.Reason))
	}
	t.write(w)
}

func writeFenceHistory(w io.Writer, body *api.FenceHistoryBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Action", "Kind", "Host", "Outcome", "Evidence", "Requested by", "Approved by", "Rule", "Reason"}}
	for _, rec := range body.Records {
		act, asked, approved := rec.Action, "the witnesses", "-"
		if rec.Request != nil {
			asked = rec.Request.By
			approved = dash(strings.Join(each(rec.Request.Approvals, func(ap api.Approval) string { return ap.By }), ", "))
		}
		t.add(act.ID, act.Kind, act.Host, string(act.Outcome), proofOf(act), asked, approved, dash(act.Rule), dash(act.DecisionReason))
	}
	t.write(w)
}

func (a *app) fenceHistory(c *cobra.Command) action {
	limit := c.Flags().Int("limit", 50, "maximum number of actions to list (up to 1000)")
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get("/v1/fences/history", query("limit", strconv.Itoa(*limit), "host", optional(args, 0))), writeFenceHistory)
	}
}

// proofOf is the grade of what proved a power-off; a power-on proves nothing, and neither does one that failed.
func proofOf(act *api.Action) string {
	if act.EvidenceKind == api.EvidenceUnknown {
		return "-"
	}
	return dash(string(act.EvidenceKind))
}

// fencers says who could power a host off now.
func fencers(h *adminapi.HostView) string {
	switch {
	case len(h.Fencers) > 0:
		return strings.Join(h.Fencers, ", ")
	case h.Fenceable == host.ReadyNo:
		return "no witness"
	}
	return "unknown"
}

func took(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return since(seconds)
}

// writePaths names what keeps witnesses from powering hosts off, and what a
// single failure would take away.
func writePaths(w io.Writer, b *adminapi.FencesBody) {
	for i := range b.Hosts {
		h := &b.Hosts[i]
		var lost findings
		for _, p := range h.Paths {
			if !p.Ready && p.Detail != host.PathPassive {
				lost.add(p.Witness, fmt.Sprintf("cannot use %s to fence %s: %s", p.Device, h.Name, dash(p.Detail)))
			}
		}
		lost.write(w, "! %s %s\n")
		for _, t := range h.Trust {
			if t.WrongReason != "" {
				fmt.Fprintf(w, "! the fence device %s of %s may control another machine. Evidence: %s\n", t.Device, h.Name, t.WrongReason)
			}
		}
		for _, text := range h.Warnings {
			fmt.Fprintf(w, "? %s\n", text)
		}
	}
	if never := neverFollowed(b); len(never) > 0 {
		fmt.Fprintf(w, "? untested fence devices: %s\n"+
			"    An untested device may be wired to the wrong machine, so a failover waits for the primary's lease to expire.\n"+
			"    In a maintenance window, run `witnessctl cluster test-fencing CLUSTER`.\n"+
			"    For Pacemaker, test one standby node at a time with `witnessctl fence reboot HOST`.\n",
			strings.Join(never, ", "))
	}
}

// neverFollowed lists the devices that could be those of another machine that runs, too.
func neverFollowed(b *adminapi.FencesBody) []string {
	var out []string
	for i := range b.Hosts {
		h := &b.Hosts[i]
		for _, d := range h.Devices {
			passive := slices.ContainsFunc(h.Paths, func(p api.FencePath) bool { return p.Device == d.Device && p.Detail == host.PathPassive })
			known := slices.ContainsFunc(h.Trust, func(t api.DeviceTrust) bool { return t.Device == d.Device && (t.FollowsHost || t.WrongReason != "") })
			if !passive && !known {
				out = append(out, d.Device+" ("+h.Name+")")
			}
		}
	}
	if len(out) > maxNever {
		out = append(out[:maxNever], fmt.Sprintf("and %d more", len(out)-maxNever))
	}
	return out
}

const maxNever = 8
