package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

func (a *app) serviceRunbookCommand() command {
	return command{
		use:      "runbook NAME",
		args:     cobra.ExactArgs(1),
		complete: a.serviceNames,
		flags:    a.writeServiceRunbook,
		short:    "Print the runbook of a service as Markdown or HTML",
		long: `Generates the runbook of a service from the current configuration. The runbook contains
the service's contacts, its objectives (such as RTO and RPO), a diagram and the result of
the last drill. It describes what Quorate does automatically, the manual steps with their
commands, and how to roll back. It also lists what has changed since the runbook was last
signed off.

The diagram is omitted if you print Markdown to a terminal. With -o json or -o yaml, the
command prints the runbook as structured data. See docs/guides/service-runbooks.md.`,
		example: `  witnessctl service runbook checkout
  witnessctl service runbook checkout --format html > checkout.html
  witnessctl service runbook checkout -o json | jq .runbook.sign_off`,
	}
}

// writeServiceRunbook defines the flags of `service runbook` and returns its action.
func (a *app) writeServiceRunbook(c *cobra.Command) action {
	format := c.Flags().String("format", "markdown", "format of the document: markdown or html")
	return func(ctx context.Context, args []string) error {
		path := apiPath("services", args[0], "runbook")
		switch {
		case *format != "markdown" && *format != "html":
			return fmt.Errorf("invalid format %q. Use markdown or html", *format)
		case a.format != formatTable && c.Flags().Changed("format"):
			return fmt.Errorf("--format cannot be combined with -o %s. Remove one of the two flags", a.format)
		case a.format != formatTable:
			return sendAndPrint(ctx, a, getCall(path, nil), func(io.Writer, *adminapi.ServiceRunbookBody) {})
		}
		query := buildQuery("format", *format)
		if isTerminal(a.out) {
			query.Set("omit_diagram", "true")
		}
		if a.consistent {
			query.Set("consistent", "true")
		}
		return a.downloadToOutput(ctx, path+"/document", query)
	}
}

func (a *app) serviceSignOffCommand() command {
	return command{
		use:      "sign-off NAME REVISION",
		args:     cobra.ExactArgs(2),
		complete: a.serviceNames,
		changes:  reasonRequired,
		run:      a.signOffRunbook,
		short:    "Sign off the runbook of a service after you have reviewed it",
		long: `Records that you have reviewed the runbook of a service. REVISION identifies the version
that you reviewed, and is shown at the top of the runbook. The sign-off is refused if the
runbook has changed since you generated it. You need the approver or admin role for all
clusters of the service.`,
		example: "  witnessctl service sign-off checkout 3f9a1c0b7d2e4a65 --reason 'yearly review'",
	}
}

func (a *app) signOffRunbook(ctx context.Context, args []string) error {
	request := adminapi.SignOffRequest{Revision: args[1], By: a.by, Reason: a.reason}
	return sendAndPrint(ctx, a, postCall(apiPath("services", args[0], "runbook", "sign-off"), request),
		func(w io.Writer, _ *api.CommitResponse) {
			fmt.Fprintf(w, "Revision %s of the runbook for service %s is signed off.\n", args[1], args[0])
		})
}
