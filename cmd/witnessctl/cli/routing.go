package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/doctor"
)

// These are the exit codes of `routing check`. They are stable, because scripts depend on them.
const (
	exitAddressFailed      = 20
	exitAddressNotVerified = 21
)

func (a *app) routingCommand() command {
	return command{
		use:     "routing",
		short:   "Show and check service IP addresses, BGP sessions and Sentinel master names",
		example: "  witnessctl routing status\n  witnessctl routing check demo",
		sub: []command{
			{
				use:      "status [CLUSTER]",
				args:     cobra.MaximumNArgs(1),
				complete: a.clusterNames,
				run:      a.showRouting,
				short:    "Show the service addresses, their routes and the BGP sessions of all witnesses",
				long: `A service address is an IP address that always leads to a cluster's current primary. For
each service address, the command shows the primary, the route that each witness
announces, and the result of the latest connection check. If you omit CLUSTER, the output
also shows the BGP sessions and the DNS anycast addresses. If a witness does not respond,
its state is shown as "unknown". The command works even if the witnesses have no quorum.`,
				example: "  witnessctl routing status\n  witnessctl routing status demo -o json",
			},
			{
				use:      "check [CLUSTER]",
				args:     cobra.MaximumNArgs(1),
				complete: a.clusterNames,
				run:      a.checkRouting,
				short:    "Check that each service address currently leads to the cluster's primary",
				long: `A service address is an IP address that should always lead to a cluster's current primary.
This command makes every witness connect to each service address now and check that the
server that responds is the primary. The check writes nothing to the database.

Exit codes:
  0   the primary was identified at every address
  1   error, such as no reachable witness or no service address
  20  the check of an address has failed on at least one witness
  21  no check has failed, but an address was not checked or its server was not identified`,
				example: "  witnessctl routing check\n  witnessctl routing check demo",
			},
		},
	}
}

func (a *app) showRouting(ctx context.Context, args []string) error {
	return sendAndPrint(ctx, a, getCall("/v1/routing", buildQuery("cluster", optionalArg(args, 0))), writeRouting)
}

// checkRouting runs `routing check`, whose exit code reports the worst result.
func (a *app) checkRouting(ctx context.Context, args []string) error {
	call := postCall("/v1/routing/check", api.RoutingCheckRequest{Cluster: optionalArg(args, 0)}).asRepeatable()
	call.isHarmless = true
	var body api.RoutingBody
	if err := a.send(ctx, call, &body); err != nil {
		return err
	}
	if len(body.Addresses) == 0 {
		return errors.New("there is no service address to check. A service address is an IP address that leads to a " +
			"cluster's primary. See docs/guides/client-routing.md")
	}
	if err := a.print(body, func(w io.Writer) { writeAddressChecks(w, &body) }); err != nil {
		return err
	}
	counts := body.Summarize().Addresses
	switch {
	case counts[api.AddressFailed]+counts[api.AddressPartlyFailed] > 0:
		return &exitError{code: exitAddressFailed}
	case counts[api.AddressPassed] < len(body.Addresses):
		return &exitError{code: exitAddressNotVerified}
	}
	return nil
}

// writeAddressChecks prints the result of each witness for each address.
func writeAddressChecks(w io.Writer, body *api.RoutingBody) {
	writeReadOnlyNote(w, &body.Meta)
	for i := range body.Addresses {
		address := &body.Addresses[i]
		fmt.Fprintf(w, "%s (%s): %s\n", address.Address, address.Cluster, address.Result)
		for _, check := range address.Checks {
			fmt.Fprintf(w, "  %s: %s: %s\n", check.Witness, check.Result, escape.Line(check.Text))
			if check.Error != "" {
				fmt.Fprintf(w, "      %s\n", escape.Line(check.Error))
			}
		}
		doctor.WriteRemedies(w, address.NextSteps)
	}
}

// writeRouting prints the output of `routing status`.
func writeRouting(w io.Writer, body *api.RoutingBody) {
	writeReadOnlyNote(w, &body.Meta)
	if len(body.Addresses)+len(body.Routers)+len(body.SentinelNames) == 0 {
		writeLine(w, "There are no service addresses, routers or Sentinel names to show. "+
			"See docs/guides/client-routing.md.")
		return
	}
	writeServiceAddresses(w, body.Addresses)
	writeSessions(w, body.Routers)
	for _, speaker := range body.Speakers {
		if speaker.State == api.BGPDown {
			fmt.Fprintf(w, "The BGP speaker of witness %s has a problem.\n    %s\n",
				speaker.Witness, joinSentences(speaker.Error))
		}
	}
	for _, group := range body.Anycast {
		fmt.Fprintf(w, "anycast %s: %s\n", group.Address, formatAnnouncements(group.Announcements))
	}
	for _, s := range body.SentinelNames {
		fmt.Fprintf(w, "Sentinel name %s: cluster %s, primary %s\n", s.Name, s.Cluster, cmp.Or(s.Primary, "none"))
	}
}

// joinSentences escapes a text from a witness, and turns its lines into sentences on a single line.
func joinSentences(text string) string {
	return strings.NewReplacer(`.\n`, ". ", `\n`, ". ").Replace(escape.Line(text))
}

// writeServiceAddresses prints a table of the addresses, followed by what each check has found.
func writeServiceAddresses(w io.Writer, addresses []api.ServiceAddressStatus) {
	if len(addresses) == 0 {
		return
	}
	t := &table{head: []string{"Address", "Cluster", "Method", "Primary", "Next hop", "Announced", "Check"}}
	for _, a := range addresses {
		t.add(a.Address, a.Cluster, a.Method, cmp.Or(a.Member, "none"), orDash(a.NextHop),
			orDash(formatAnnouncements(a.Announcements)), a.Result)
	}
	t.write(w)
	for _, a := range addresses {
		fmt.Fprintf(w, "%s: %s\n", a.Address, escape.Line(a.Text))
		doctor.WriteRemedies(w, a.NextSteps)
	}
}

func writeSessions(w io.Writer, routers []api.RouterStatus) {
	if len(routers) == 0 {
		return
	}
	t := &table{head: []string{"Router", "Site", "Address", "Witness", "Session", "Routes", "Last error"}}
	for _, router := range routers {
		for _, s := range router.Sessions {
			state, routes, lastError := s.State, "-", joinSentences(s.LastError)
			if s.State == api.BGPUp {
				routes = fmt.Sprint(s.Announced)
				lastError = ""
			} else if s.BGPState != "" {
				state += " (" + s.BGPState + ")"
			}
			t.add(router.Name, orDash(router.Site), s.Address, s.Witness, state, routes, orDash(lastError))
		}
	}
	t.write(w)
}

// formatAnnouncements groups witnesses by what they announce, as in "current: w1, w2; stale via
// 10.0.0.1: w3".
func formatAnnouncements(announcements []api.Announcement) string {
	var labels []string
	witnesses := map[string][]string{}
	for _, a := range announcements {
		label := a.State
		if a.State != api.RouteCurrent && a.NextHop != "" {
			label += " via " + a.NextHop
		}
		if !slices.Contains(labels, label) {
			labels = append(labels, label)
		}
		witnesses[label] = append(witnesses[label], a.Witness)
	}
	describe := func(label string) string { return label + ": " + strings.Join(witnesses[label], ", ") }
	return strings.Join(mapSlice(labels, describe), "; ")
}

// writeRoutingSummary prints the lines about the routing in `witnessctl status`. summary may be
// nil.
func writeRoutingSummary(w io.Writer, summary *api.RoutingSummary) {
	if summary == nil {
		return
	}
	if len(summary.Sessions) > 0 {
		fmt.Fprintf(w, "BGP sessions: %s\n", formatStatusCounts(summary.Sessions))
	}
	if len(summary.Addresses) > 0 {
		fmt.Fprintf(w, "service addresses: %s\n", formatStatusCounts(summary.Addresses))
	}
}

// writeClusterRouting prints the lines about the routing in `witnessctl cluster show`.
func writeClusterRouting(w io.Writer, body *adminapi.ClusterOverview) {
	for _, a := range body.ServiceAddresses {
		fmt.Fprintf(w, "address     %s (%s), %s: %s\n", a.Address, a.Method, a.Result, escape.Line(a.Text))
	}
	if name := body.Cluster.Policy.SentinelName; name != "" {
		fmt.Fprintf(w, "sentinel    %s\n", name)
	}
}
