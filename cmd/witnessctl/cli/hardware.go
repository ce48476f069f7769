package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

func (a *app) hardwareCommand() command {
	hostNames := func(ctx context.Context) ([]string, error) {
		body, err := fetchJSON[api.HardwareHealthBody](ctx, a, "/v1/hardware-health")
		return mapSlice(body.Hosts, func(h api.HostHardware) string { return h.Host }), err
	}
	return command{
		use:     "hardware",
		short:   "Show the hardware health of hosts, and the end dates of warranties and contracts",
		example: "  witnessctl hardware health\n  witnessctl hardware lifecycle",
		sub: []command{
			{
				use:      "health [HOST]",
				args:     cobra.MaximumNArgs(1),
				complete: hostNames,
				run:      a.showHardwareHealth,
				short:    "Show the health and redundancy of power supplies and storage",
				long: `Show the latest data that the witnesses have read from the BMC of each host. If you give a
host name, the command also lists the power supplies, volumes and drives of that host. The
command shows stored data and does not contact any BMC.`,
				example: "  witnessctl hardware health\n  witnessctl hardware health db1",
			},
			{
				use:     "lifecycle",
				flags:   a.defineLifecycleFlags,
				short:   "List warranties, licenses and support contracts by their end date",
				example: "  witnessctl hardware lifecycle\n  witnessctl hardware lifecycle --within 365d",
			},
		},
	}
}

// showHardwareHealth runs `hardware health`.
func (a *app) showHardwareHealth(ctx context.Context, args []string) error {
	if len(args) == 1 {
		return showPath(a, "/v1/hosts/%s/hardware", writeHostHardware)(ctx, args)
	}
	return showPath(a, "/v1/hardware-health", writeHardwareHealth)(ctx, args)
}

func writeHardwareHealth(w io.Writer, body *api.HardwareHealthBody) {
	writeReadOnlyNote(w, &body.Meta)
	switch {
	case body.Interval == 0:
		fmt.Fprintln(w, "Hardware monitoring is off. To turn it on, see docs/guides/hardware.md.")
		return
	case len(body.Hosts) == 0:
		fmt.Fprintln(w, "There are no hosts to show.")
		return
	}
	t := &table{head: []string{"Host", "Area", "Health", "Redundancy", "Details"}}
	for i := range body.Hosts {
		h := &body.Hosts[i]
		t.add(h.Host, "power", h.Power.Health, h.Power.Redundancy, h.Power.Reason)
		t.add(h.Host, "storage", h.Storage.Health, h.Storage.Redundancy, h.Storage.Reason)
	}
	t.write(w)
}

func writeHostHardware(w io.Writer, body *api.HostHardwareBody) {
	writeReadOnlyNote(w, &body.Meta)
	h := &body.Hardware
	fmt.Fprintf(w, "Host:     %s\n", h.Host)
	if h.Model != "" {
		fmt.Fprintf(w, "Model:    %s\n", h.Model)
	}
	if !h.ReadAt.IsZero() {
		fmt.Fprintf(w, "Read:     %s, by %s through %s\n", formatTime(h.ReadAt), h.Witness, h.Device)
	}
	fmt.Fprintf(w, "Power:    %s\nStorage:  %s\n", describeHardwareArea(&h.Power), describeHardwareArea(&h.Storage))
	t := &table{head: []string{"Kind", "Name", "Health", "Details"}}
	for _, area := range []*api.HardwareArea{&h.Power, &h.Storage} {
		for _, part := range area.Parts {
			t.add(part.Kind, part.Name, part.Health, orDash(part.Details))
		}
	}
	if len(t.rows) > 0 {
		fmt.Fprintln(w)
		t.write(w)
	}
}

func describeHardwareArea(area *api.HardwareArea) string {
	redundancy := area.Redundancy
	if redundancy == api.HardwareUnknown {
		redundancy = "redundancy unknown"
	}
	return fmt.Sprintf("%s, %s: %s", area.Health, redundancy, area.Reason)
}

// defineLifecycleFlags defines the flags of `hardware lifecycle`, and returns its action.
func (a *app) defineLifecycleFlags(c *cobra.Command) action {
	within := c.Flags().String("within", "",
		"list only contracts that have ended, or will end within the given duration, such as 180d")
	return func(ctx context.Context, _ []string) error {
		query := url.Values{}
		if *within != "" {
			const day = 24 * time.Hour
			limit, err := entry.ParseDuration(*within)
			if err != nil || limit < day {
				return fmt.Errorf("--within must be a number of days, such as 180d, but is %q", *within)
			}
			query.Set("within_days", strconv.Itoa(int(limit/day)))
		}
		return sendAndPrint(ctx, a, getCall("/v1/contracts", query), func(w io.Writer, body *api.ContractsBody) {
			writeReadOnlyNote(w, &body.Meta)
			switch {
			case len(body.Contracts) > 0:
				writeContracts(w, body)
			case *within != "":
				fmt.Fprintf(w, "No configured contract ends within %s.\n", *within)
			default:
				fmt.Fprintln(w, "No contracts are configured. For examples, see docs/guides/hardware.md.")
			}
		})
	}
}

func writeContracts(w io.Writer, body *api.ContractsBody) {
	t := &table{head: []string{"Contract", "Kind", "Vendor", "Ends", "Days left", "Status", "Cost", "Covers"}}
	for i := range body.Contracts {
		c := &body.Contracts[i]
		cost := "unknown"
		if c.Cost != 0 {
			cost = formatContractCost(api.ContractCost{Amount: c.Cost, Currency: c.Currency})
		}
		covers := orDash(textutil.JoinFirst(c.Covers, 3))
		t.add(c.Name, c.Kind, orDash(c.Vendor), c.Ends, strconv.Itoa(c.DaysLeft), c.Status, cost, covers)
	}
	t.write(w)
	due := body.Due
	if due.Count == 0 {
		fmt.Fprintln(w, "\nNo contract is due for renewal.")
		return
	}
	fmt.Fprintf(w, "\n%s %s due for renewal.", formatCount(due.Count, "contract"), textutil.IsOrAre(due.Count))
	if len(due.Costs) > 0 {
		fmt.Fprintf(w, " The known renewal costs total %s.",
			strings.Join(mapSlice(due.Costs, formatContractCost), " and "))
	}
	if due.WithoutCost > 0 {
		fmt.Fprintf(w, " No renewal cost is configured for %s.", formatCount(due.WithoutCost, "contract"))
	}
	fmt.Fprintln(w)
}

func formatContractCost(cost api.ContractCost) string {
	return fmt.Sprintf("%.2f %s", cost.Amount, cost.Currency)
}
