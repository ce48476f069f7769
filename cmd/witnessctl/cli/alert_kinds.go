package cli

import (
	"context"
	"io"

	"github.com/quorate/quorate/witness/alert"
)

func (a *app) alertKindsCommand() command {
	return command{
		use: "kinds", short: "All kinds of condition; witnessctl explain KIND has the runbook of each", example: "  witnessctl alert kinds",
		run: func(context.Context, []string) error {
			return a.print(alert.Kinds, func(w io.Writer) {
				t := &table{head: []string{"Kind", "Severity", "What"}}
				for i := range alert.Kinds {
					t.add(alert.Kinds[i].ID, alert.Kinds[i].Severity, alert.Kinds[i].Title)
				}
				t.write(w)
			})
		},
	}
}
