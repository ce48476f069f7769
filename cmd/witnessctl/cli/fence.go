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
				use:      "status [HOST]",
				args:     cobra.MaximumNArgs(1),
				complete: a.hostNames,
				run:      a.showFenceStatus,
				short:    "Show the fencing state, fence devices and reachability of each host",
				example:  "  witnessctl fence status\n  witnessctl fence status db1 -o json",
			},
			{
				use:      "off HOST",
				args:     cobra.ExactArgs(1),
				complete: a.hostNames,
				changes:  reasonRequired,
				flags:    a.requestPowerAction("off"),
				short:    "Power off a host and wait until it is confirmed off",
				long: `Cut the power of a host immediately, without a shutdown, and confirm that it is off.

Safety rules refuse the request if the host runs an active primary, if more than half of
a cluster's hosts would be off, or if the host was powered off too often recently. The
error names the rule. If the cluster requires approval from a second user, the command exits
with 3. The request stays pending until that user runs ` + "`witnessctl fence approve`" + `.

` + powerExitHelp,
				example: "  witnessctl fence off db3 --by anna --reason 'smoke in rack 7'\n" +
					"  witnessctl fence off db3 --reason 'monitoring' --yes --timeout 1m\n" +
					"  witnessctl fence off db3 --reason test --dry-run",
			},
			{
				use:      "on HOST",
				args:     cobra.ExactArgs(1),
				complete: a.hostNames,
				changes:  reasonRequired,
				flags:    a.requestPowerAction("on"),
				short:    "Power on a host and wait until it is confirmed on",
				long: `Power on a host. The request is refused while a failover is waiting for confirmation that
this host is off.

` + exitHelp + "\n  5  the power-on is unconfirmed, so the host may be on or off",
				example: "  witnessctl fence on db3 --by anna --reason 'new power supply'",
			},
			{
				use:      "reboot HOST",
				args:     cobra.ExactArgs(1),
				complete: a.hostNames,
				changes:  reasonRequired,
				flags:    a.requestPowerAction("reboot"),
				short:    "Power off a host, confirm that it is off, and power it on again",
				long: `Power off a host, confirm that it is off, and power it on again. The reset function of the
fence device is never used, because a reset cannot be verified. The command is refused in
the same cases as "witnessctl fence off", for example if the host runs an active primary.
Exit code 0 means only that the power-off was confirmed. Check the output to see whether
the host was powered on again.

` + powerExitHelp,
				example: "  witnessctl fence reboot db3 --by anna --reason 'unresponsive since noon'",
			},
			a.unblockCommand(),
			{
				use:      "confirm-off HOST",
				args:     cobra.ExactArgs(1),
				complete: a.hostNames,
				changes:  reasonRequired,
				flags:    a.confirmOff,
				short:    "Confirm manually that a host is off, so that a blocked failover continues",
				long: `Record that you have verified that a host is off. A failover that is waiting for the host
to be fenced then continues. The command is refused while the host is still connected to
the witnesses.

Check the host first. If the host is in fact still running, your confirmation can cause
split-brain.

` + exitHelp + "\n  5  the request failed, or is still pending and may take effect later",
				example: "  witnessctl fence confirm-off db1 --by 'Ann Lee' --reason 'pulled both power cords'",
			},
			{
				use:     "approve REQUEST",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				flags:   a.approveRequest,
				short:   "Approve another user's pending fencing or switchover request",
				long: `Approve a pending request, such as a power-off. You cannot approve your own request. Before
the request starts, the witnesses check again that it is safe, for example that the host has
not become the primary. A request is refused if it is not approved in time. The cluster's
approval_timeout setting defines the time limit (15 minutes by default).

` + powerExitHelp,
				example: "  witnessctl fence approve 4711 --by 'Ben Ott' --reason 'I see the smoke too'",
			},
			{
				use:     "deny REQUEST",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				run:     a.closeRequest("deny"),
				short:   "Deny another user's pending fencing or switchover request",
				long: "Deny a request that is waiting for approval. " +
					"To withdraw your own request, use \"fence cancel\".\n\n" + exitHelp,
				example: "  witnessctl fence deny 4711 --by 'Ben Ott' --reason 'wrong rack'",
			},
			{
				use:     "cancel REQUEST",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				run:     a.closeRequest("cancel"),
				short:   "Cancel a request that has not been sent to a fence device yet",
				long: `Cancel a fencing request that is still waiting for an approval, for another action to finish,
or for an unreachable fence device. You can also cancel a switchover that has
not started. The exit code is 0 only if the request was canceled before it changed anything.

` + exitHelp,
				example: "  witnessctl fence cancel 4711 --reason 'wrong host'",
			},
			{
				use:      "history [HOST]",
				args:     cobra.MaximumNArgs(1),
				complete: a.hostNames,
				flags:    a.showFenceHistory,
				short:    "List past power actions with their requester, reason and result",
				long: `List past power actions with their requester, reason and result.

Outcomes of actions that did not succeed:
  unconfirmed
      The host may be on or off. JSON and YAML show "unknown".
  not carried out
      No fence device executed the power command. For example, the devices were
      unreachable or the request was canceled. JSON and YAML show "refused".
  unconfirmed (not carried out)
      No fence device executed the power command. The power state of the host was not
      confirmed either, so the host may be on or off.
      JSON and YAML show "refused".`,
				example: "  witnessctl fence history\n  witnessctl fence history db1 -o json",
			},
			{
				use:      "test HOST",
				args:     cobra.ExactArgs(1),
				complete: a.hostNames,
				run:      a.testHostFencing,
				short:    "Check that the witnesses can fence a host, without powering it off",
				long: `Run every step of a power-off except the power command. The test connects to each fence
device, logs in, verifies the machine's identity, reads the power state, and checks the
privileges of the device's user account. The test runs on every witness in --server, because
each witness has its own network path to the devices. Nothing is changed.

The witnesses also run this test every few minutes. "fence status" shows the results.

` + exitHelp + "\n  5  none of the witnesses that ran the test can power off the host",
				example: "  witnessctl fence test db1\n  witnessctl --server " +
					"https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080 fence test db1",
			},
		},
	}
}

// fetchFences returns the fencing state and the actions of all hosts, or only of the host only[0].
// It returns an error if that host does not exist.
func (a *app) fetchFences(ctx context.Context, only ...string) (*adminapi.FencesBody, error) {
	body, err := fetchJSON[adminapi.FencesBody](ctx, a, "/v1/fences")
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

// hostNames returns the names of all hosts, for shell completion.
func (a *app) hostNames(ctx context.Context) ([]string, error) {
	body, err := a.fetchFences(ctx)
	return mapSlice(body.Hosts, func(h adminapi.HostView) string { return h.Name }), err
}

func (a *app) showFenceStatus(ctx context.Context, args []string) error {
	body, err := a.fetchFences(ctx, args...)
	if err != nil {
		return err
	}
	return a.print(body, func(w io.Writer) { writeFences(w, body) })
}

// writeFences prints the output of `fence status`: a table of the hosts, any problems with their
// fence devices, and a table of the power actions.
func writeFences(w io.Writer, body *adminapi.FencesBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{
		head: []string{
			"Host", "Site", "Member", "Fenced", "Devices", "Can be fenced by", "Fencing time", "Unreachable from",
		},
	}
	for i := range body.Hosts {
		h := &body.Hosts[i]
		member, fenced := "-", "no"
		if h.Member != "" {
			member = h.Cluster + "/" + h.Member
		}
		switch {
		case h.PendingAction != nil:
			fenced = h.PendingAction.Kind + " in progress"
		case h.Fenced:
			fenced = fmt.Sprintf("%s for %s", h.FencedEvidence, formatSeconds(h.FencedFor))
		}
		if h.Blocklist != host.BlocklistNone {
			fenced = strings.TrimPrefix(fmt.Sprintf("%s, Ceph blocklist (%s)", fenced, h.Blocklist), "no, ")
		}
		var devices, unreachable []string
		for _, d := range h.Devices {
			devices = append(devices, fmt.Sprintf("%d: %s (%s)", d.Level, d.Device, d.Driver))
		}
		for _, s := range h.Signals {
			if s.Down {
				unreachable = append(unreachable, s.Witness+" ("+s.Kind+")")
			}
		}
		deviceList := orDash(strings.Join(devices, ", "))
		unreachableFrom := orDash(strings.Join(unreachable, ", "))
		fencingTime := formatMeasuredSeconds(h.PowerOffSeconds)
		name := formatHostLocation(h)
		t.add(name, orDash(h.Site), member, fenced, deviceList, formatFencers(h), fencingTime, unreachableFrom)
	}
	t.write(w)
	writeFencingProblems(w, body)
	if len(body.Actions) == 0 {
		return
	}
	t = &table{head: []string{"Action", "Kind", "Host", "Outcome", "Evidence", "Executed by", "Duration", "Reason"}}
	for _, act := range body.Actions {
		duration := "-"
		if !act.EndedAt.IsZero() {
			duration = formatSeconds(act.EndedAt.Sub(act.PlannedAt).Seconds())
		}
		evidence := formatEvidence(act)
		executor := orDash(act.ExecutedBy)
		t.add(act.ID, act.Kind, act.Host, formatActionOutcome(act), evidence, executor, duration, orDash(act.Reason))
	}
	t.write(w)
}

// writeFenceHistory prints past power actions with the users who requested and approved them. An
// action without a request was decided by the witnesses.
func writeFenceHistory(w io.Writer, body *api.FenceHistoryBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{
		head: []string{
			"Action", "Kind", "Host", "Outcome", "Evidence", "Requested by", "Approved by", "Rule", "Reason",
		},
	}
	for _, rec := range body.Records {
		act := rec.Action
		requester, approvers := "the witnesses", "-"
		if rec.Request != nil {
			requester = rec.Request.By
			approvers = orDash(strings.Join(
				mapSlice(rec.Request.Approvals, func(ap api.Approval) string { return ap.By }), ", ",
			))
		}
		evidence := formatEvidence(act)
		rule, reason := orDash(act.Rule), orDash(act.DecisionReason)
		t.add(act.ID, act.Kind, act.Host, formatActionOutcome(act), evidence, requester, approvers, rule, reason)
	}
	t.write(w)
}

// showFenceHistory defines the flags of `fence history` and returns its action.
func (a *app) showFenceHistory(c *cobra.Command) action {
	limit := c.Flags().Int("limit", 50, "maximum number of actions to list (up to 1000)")
	return func(ctx context.Context, args []string) error {
		params := buildQuery("limit", strconv.Itoa(*limit), "host", optionalArg(args, 0))
		return sendAndPrint(ctx, a, getCall("/v1/fences/history", params), writeFenceHistory)
	}
}

// formatActionOutcome returns the outcome of a power action as other commands and the events name it.
// It avoids "refused", because in their output that word means that a safety rule forbids a request.
func formatActionOutcome(act *api.Action) string {
	switch {
	case act.Outcome == api.OutcomeUnknown:
		return "unconfirmed"
	case act.Outcome != api.OutcomeRefused:
		return act.Outcome
	case act.ExecutedBy == "": // The action was withdrawn before a witness reported a result.
		return "not carried out"
	}
	return "unconfirmed (not carried out)"
}

// formatEvidence returns the kind of evidence that confirmed a power-off. It returns a dash for a
// power-on and for a failed power-off, which have no such evidence.
func formatEvidence(act *api.Action) string {
	if act.EvidenceKind == api.EvidenceUnknown {
		return "-"
	}
	return orDash(string(act.EvidenceKind))
}

// formatHostLocation returns the name of a host, with its hypervisor or availability zone if known.
func formatHostLocation(h *adminapi.HostView) string {
	switch {
	case h.Hypervisor != "":
		return h.Name + " on " + h.Hypervisor
	case h.Zone != "":
		return h.Name + " in " + h.Zone
	}
	return h.Name
}

// formatFencers lists the witnesses that could power off a host now, for a table cell.
func formatFencers(h *adminapi.HostView) string {
	switch {
	case len(h.Fencers) > 0:
		return strings.Join(h.Fencers, ", ")
	case h.Fenceable == host.ReadyNo:
		return "no witness"
	}
	return "unknown"
}

// formatMeasuredSeconds formats a measured duration, or returns a dash if there is no measurement.
func formatMeasuredSeconds(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return formatSeconds(seconds)
}

// writeFencingProblems prints what keeps witnesses from powering hosts off: devices that they
// cannot use, and devices that may control another machine. It also prints warnings about single
// points of failure, and the untested devices.
func writeFencingProblems(w io.Writer, b *adminapi.FencesBody) {
	printed := map[string]bool{} // Hosts that share a device or a hypervisor have the same warnings.
	for i := range b.Hosts {
		h := &b.Hosts[i]
		var unusable groupedMessages
		for _, p := range h.Paths {
			// PathPassive marks a manual or watchdog device, which is never ready. That is not a
			// problem.
			if !p.Ready && p.Detail != host.PathPassive {
				unusable.add(p.Witness,
					fmt.Sprintf("cannot use device %s to fence %s: %s", p.Device, h.Name, orDash(p.Detail)))
			}
		}
		unusable.write(w, "! %s %s\n")
		for _, t := range h.Trust {
			if t.WrongReason != "" {
				fmt.Fprintf(w, "! fence device %s may control a machine other than %s. Reason: %s\n",
					t.Device, h.Name, t.WrongReason)
			}
		}
		for _, text := range h.Warnings {
			if !printed[text] {
				printed[text] = true
				writeLinesf(w, "? %s\n", text)
			}
		}
	}
	if untested := listUntestedDevices(b); len(untested) > 0 {
		fmt.Fprintf(w, "? untested fence devices: %s\n    An untested device may be wired to the wrong machine.\n    "+
			"Until the device is tested, a failover is slower, because it waits for the primary's lease to "+
			"expire.\n    To test the devices, run `witnessctl cluster test-fencing CLUSTER` in a maintenance "+
			"window.\n    For Pacemaker, test one standby node at a time with `witnessctl fence reboot HOST`.\n",
			strings.Join(untested, ", "))
	}
}

// listUntestedDevices lists the fence devices that have never been seen to power off their host,
// and so could be wired to another running machine. It skips passive devices (manual or watchdog),
// and devices that are already reported as wrong. A long list is truncated.
func listUntestedDevices(b *adminapi.FencesBody) []string {
	var out []string
	for i := range b.Hosts {
		h := &b.Hosts[i]
		for _, d := range h.Devices {
			passive := slices.ContainsFunc(h.Paths, func(p api.FencePath) bool {
				return p.Device == d.Device && p.Detail == host.PathPassive
			})
			known := slices.ContainsFunc(h.Trust, func(t api.DeviceTrust) bool {
				return t.Device == d.Device && (t.FollowsHost || t.WrongReason != "")
			})
			// No test powers off a hypervisor or changes the Ceph blocklist.
			isTestable := d.Hypervisor == "" && d.Driver != host.DriverCeph
			if !passive && !known && isTestable {
				out = append(out, d.Device+" ("+h.Name+")")
			}
		}
	}
	if len(out) > maxUntestedListed {
		out = append(out[:maxUntestedListed], fmt.Sprintf("and %d more", len(out)-maxUntestedListed))
	}
	return out
}

// maxUntestedListed is the maximum number of untested devices that are listed by name.
const maxUntestedListed = 8
