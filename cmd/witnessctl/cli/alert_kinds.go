package cli

import (
	"context"
	"io"

	"github.com/quorate/quorate/witness/alert"
)

func (a *app) alertKindsCommand() command {
	return command{
		use: "kinds", short: "List all kinds of alert", example: "  witnessctl alert kinds",
		long: "To read the runbook for a kind of alert, run `witnessctl explain KIND`.",
		run: func(context.Context, []string) error {
			return a.print(alert.Kinds, func(w io.Writer) {
				t := &table{head: []string{"Kind", "Severity", "Description"}}
				for i := range alert.Kinds {
					t.add(alert.Kinds[i].ID, alert.Kinds[i].Severity, alert.Kinds[i].Title)
				}
				t.write(w)
			})
		},
	}
}
