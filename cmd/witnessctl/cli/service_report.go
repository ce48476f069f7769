package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/service/availability"
)

func (a *app) serviceReportCommand() command {
	return command{
		use:   "report",
		args:  cobra.NoArgs,
		flags: a.writeServiceReport,
		short: "Print the signed service level report of a month",
		long: `Writes the report to standard output. The report shows the availability, incidents, RTO
and RPO of every business service. It also lists the month's drills and risks. The report
of the current month is marked as partial.

With --format zip, the output is a ZIP archive that contains the report as HTML, JSON and
CSV. To check the signatures offline, run ` + "`witnessctl audit verify FILE`" + `.`,
		example: "  witnessctl service report --month 2027-03 > report.html\n" +
			"  witnessctl service report --month 2027-03 -o json > report.json\n" +
			"  witnessctl service report --format zip > report.zip",
	}
}

// writeServiceReport defines the flags of `service report` and returns its action.
func (a *app) writeServiceReport(c *cobra.Command) action {
	var month, format string
	c.Flags().StringVar(&month, "month", "", "month in UTC, such as 2027-03 (default: the previous month)")
	c.Flags().StringVar(&format, "format", "html", "file format: html, json, csv or zip")
	return func(ctx context.Context, _ []string) error {
		if month == "" {
			now := time.Now().UTC()
			month = availability.MonthOf(now.AddDate(0, 0, -now.Day()).UnixMilli())
		}
		if a.format == "json" && !c.Flags().Changed("format") {
			format = "json"
		}
		switch _, _, err := availability.ParseMonth(month); {
		case err != nil:
			return fmt.Errorf("--month: %q is not a month. Use the form 2027-03", month)
		case a.format == "yaml" || !slices.Contains([]string{"html", "json", "csv", "zip"}, format):
			return errors.New("the report is not available in that format. Use --format html, json, csv or zip")
		case format == "zip" && isTerminal(a.out):
			return errors.New("a ZIP archive cannot be shown in a terminal. Redirect the output to a file")
		}
		return a.downloadToOutput(ctx, apiPath("service-reports", month), buildQuery("format", format))
	}
}
