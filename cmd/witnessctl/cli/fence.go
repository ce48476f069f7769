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
		use: "fence", short: "Power hosts off and on with proof, and see what is fenced",
		example: "  witnessctl fence status\n  witnessctl fence off db3 --reason 'smoke'",
		sub: []command{
			{
				use: "status [HOST]", args: cobra.MaximumNArgs(1), complete: a.hostNames, run: a.fenceStatus, short: "What is fenced, by which devices, and the signs of life of each host",
				example: "  witnessctl fence status\n  witnessctl fence status db1 -o json",
			},
			{
				use: "off HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("off"), short: "Power a host off and wait for the proof",
				long: `fence off cuts the power of a host at once, without a shutdown, and reads back
that it is off. It is refused, by a rule that the message names, for the host of
a living holder, for more than half of a cluster, and for a host that was powered
off too often lately. Where the policy of the cluster wants a second person, it
ends with exit code 3 and goes on with ` + "`fence approve`" + `.

` + exitHelp,
				example: "  witnessctl fence off db3 --by anna --reason 'smoke in rack 7'\n  witnessctl fence off db3 --reason 'monitoring' --yes --timeout 1m\n  witnessctl fence off db3 --reason test --dry-run",
			},
			{
				use: "on HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("on"), short: "Power a host on and wait for the proof",
				long: `fence on gives a host its power back. It is refused while a cluster waits for the
proof that this host is off.

` + exitHelp,
				example: "  witnessctl fence on db3 --by anna --reason 'new power supply'",
			},
			{
				use: "reboot HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.power("reboot"), short: "Power a host off, wait for the proof, and power it on again",
				long: `fence reboot is off, proven, on; never the restart command of a device, which
cannot be verified. The rules are those of fence off. If the host is off and does
not come back, the command has succeeded and says so: look at the host.

` + exitHelp,
				example: "  witnessctl fence reboot db3 --by anna --reason 'hangs since noon'",
			},
			{
				use: "confirm-off HOST", args: cobra.ExactArgs(1), complete: a.hostNames, changes: needsReason, flags: a.confirmOff, short: "Confirm, by your name, that a host is off",
				long: `confirm-off records that a named person knows a host to be off, and releases what
waited for that proof. Look at the host first: if it still runs, two hosts may
accept writes. It is refused while the host talks to the witnesses.

` + exitHelp,
				example: "  witnessctl fence confirm-off db1 --by 'Ann Lee' --reason 'pulled both power cords'",
			},
			{
				use: "approve REQUEST", args: cobra.ExactArgs(1), changes: needsReason, flags: a.approve, short: "Agree, as a second person, to a request that waits for it",
				long: `approve lets a request go on that waits for a second person: another one than
who asked. Its rules are looked at again, as things are now. A request that nobody
agrees to in time is refused by itself.

` + exitHelp,
				example: "  witnessctl fence approve 4711 --by 'Ben Ott' --reason 'I see the smoke too'",
			},
			{
				use: "deny REQUEST", args: cobra.ExactArgs(1), changes: needsReason, run: a.end("deny", "is refused"), short: "Refuse a request that waits for a second person",
				long:    "deny ends a request that waits for a second person. Whoever asked takes it back with cancel.\n\n" + exitHelp,
				example: "  witnessctl fence deny 4711 --by 'Ben Ott' --reason 'wrong rack'",
			},
			{
				use: "cancel REQUEST", args: cobra.ExactArgs(1), changes: needsReason, run: a.end("cancel", "is not carried out"), short: "Take an order back, as long as no device was told",
				long: `cancel ends an order that waits: for a second person, for another action, or for
the first answer of a device. It also takes back a switchover that is not begun.
It ends with 0 only if the order has done nothing and will do nothing.

` + exitHelp,
				example: "  witnessctl fence cancel 4711 --reason 'wrong host'",
			},
			{
				use: "history [HOST]", args: cobra.MaximumNArgs(1), complete: a.hostNames, flags: a.fenceHistory, short: "Power actions of the past: who asked, why, by which rule, with what proof",
				example: "  witnessctl fence history\n  witnessctl fence history db1 -o json",
			},
			{
				use: "test HOST", args: cobra.ExactArgs(1), complete: a.hostNames, run: a.testHost, short: "Ask a host's fence devices, from every witness, whether they could power it off now",
				long: `fence test does all that a power-off does but the command: it connects, logs in,
compares the identity, reads the power state and looks for the privilege. It asks
every witness that --server names, since each has its own way to the devices, and
changes nothing. The witnesses do the same by themselves every few minutes:
fence status shows what they found.

It ends with 5 if no witness could power the host off.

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
		return nil, fmt.Errorf("there is no host %q; `witnessctl fence status` lists them", only[0])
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
	t := &table{head: []string{"Host", "Site", "Runs", "Fenced", "Devices", "Could be fenced by", "Takes", "Silent to"}}
	for i := range b.Hosts {
		h := &b.Hosts[i]
		runs, fenced := "-", "no"
		if h.Member != "" {
			runs = h.Cluster + "/" + h.Member
		}
		switch {
		case h.Pending != nil:
			fenced = h.Pending.Kind + " under way"
		case h.Fenced:
			fenced = fmt.Sprintf("%s for %s", h.Grade, since(h.FencedFor))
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
		t.add(h.Name, dash(h.Site), runs, fenced, dash(strings.Join(devices, ", ")), fencers(h), took(h.TakesOff), dash(strings.Join(silent, ", ")))
	}
	t.write(w)
	writePaths(w, b)
	if len(b.Actions) == 0 {
		return
	}
	t = &table{head: []string{"Action", "Kind", "Host", "Outcome", "Grade", "By", "Took", "Reason"}}
	for _, act := range b.Actions {
		took := "-"
		if !act.Ended.IsZero() {
			took = since(act.Ended.Sub(act.Planned).Seconds())
		}
		t.add(act.ID, act.Kind, act.Host, string(act.Outcome), proofOf(act), dash(act.By), took, dash(act.Reason))
	}
	t.write(w)
}

func writeFenceHistory(w io.Writer, body *api.FenceHistoryBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Action", "Kind", "Host", "Outcome", "Grade", "Asked by", "Approved by", "Rule", "Why"}}
	for _, rec := range body.Records {
		act, asked, approved := rec.Action, "the witnesses", "-"
		if rec.Request != nil {
			asked = rec.Request.By
			approved = dash(strings.Join(each(rec.Request.Approvals, func(ap api.Approval) string { return ap.By }), ", "))
		}
		t.add(act.ID, act.Kind, act.Host, string(act.Outcome), proofOf(act), asked, approved, dash(act.Rule), dash(act.Why))
	}
	t.write(w)
}

func (a *app) fenceHistory(c *cobra.Command) action {
	limit := c.Flags().Int("limit", 50, "how many, at most 1000")
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get("/v1/fences/history", query("limit", strconv.Itoa(*limit), "host", optional(args, 0))), writeFenceHistory)
	}
}

// proofOf is the grade of what proved a power-off; a power-on proves nothing, and neither does one that failed.
func proofOf(act *api.Action) string {
	if act.Grade == api.GradeUnknown {
		return "-"
	}
	return dash(string(act.Grade))
}

// fencers says who could power a host off now.
func fencers(h *adminapi.HostView) string {
	switch {
	case len(h.Fencers) > 0:
		return strings.Join(h.Fencers, ", ")
	case h.Fenceable == host.ReadyNo:
		return "nobody"
	}
	return "not known"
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
				lost.add(p.Witness, fmt.Sprintf("cannot use %s: %s", p.Device, dash(p.Detail)))
			}
		}
		lost.write(w, "! "+h.Name+": %s %s\n")
		for _, t := range h.Trust {
			if t.Wrong != "" {
				fmt.Fprintf(w, "! %s: %s is not its device: %s\n", h.Name, t.Device, t.Wrong)
			}
		}
		for _, text := range h.Warnings {
			fmt.Fprintf(w, "? %s\n", text)
		}
	}
	if never := neverFollowed(b); len(never) > 0 {
		fmt.Fprintf(w, "? never seen to go off together with its host: %s. A swapped cable or a wrong outlet shows only then, and `fast: on` waits for the lease until it has: test it in a maintenance window, one replica after another, by `witnessctl fence reboot HOST`\n",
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
			known := slices.ContainsFunc(h.Trust, func(t api.DeviceTrust) bool { return t.Device == d.Device && (t.Follows || t.Wrong != "") })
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
