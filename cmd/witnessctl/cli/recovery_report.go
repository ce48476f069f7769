package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

func (a *app) reportCommand() command {
	return command{
		use: "report [ID]", args: cobra.MaximumNArgs(1), flags: a.writeReport, short: "The signed report of an execution, or of a year of drills",
		long: `report writes one HTML file to the standard output, or with -o json its data. Two
witnesses at least have signed it; ` + "`witnessctl audit verify FILE`" + ` checks that without
any of them. With --year it is about all drills of a year, by default this one.`,
		example: "  witnessctl report 812 > drill.html\n  witnessctl report 812 -o json > drill.json\n  witnessctl report --year 2027 > programme.html",
		sub: []command{
			{
				use: "note ID KIND TEXT", args: cobra.ExactArgs(3), changes: recorded, flags: a.addNote, short: "Add what only people know",
				long: `note adds to a report, with its author and time. KIND is scenario, assumption,
third-party, observation, action (with --owner and --due), or done for what became
of an action. Aims cannot be added: they are declared before the start.`,
				example: "  witnessctl report note 812 action 'raise the timeout of the pooler' --owner bob --due 2027-03-31",
			},
			{
				use: "accept ID", args: cobra.ExactArgs(1), changes: needsReason, short: "Accept a result, good or bad; status then tells of it no more",
				example: "  witnessctl report accept 812 --reason 'seen by the board'",
				run: func(ctx context.Context, args []string) error {
					return a.note(ctx, args[0], api.NoteBody{Kind: drill.NoteAccepted, Text: a.reason})
				},
			},
		},
	}
}

func (a *app) writeReport(c *cobra.Command) action {
	year := c.Flags().Bool("year", false, "of all drills of a year; ID is the year then")
	return func(ctx context.Context, args []string) error {
		id, format := optional(args, 0), "html"
		if a.format == "json" {
			format = "json"
		}
		if *year && id == "" {
			id = strconv.Itoa(time.Now().UTC().Year())
		}
		switch _, err := strconv.ParseUint(id, 10, 64); {
		case err != nil:
			return errors.New("name an execution by its number, as `witnessctl execution list` has it, or give --year")
		case a.format == "yaml":
			return errors.New("a report is HTML, or JSON with -o json: its signatures cover those very bytes")
		case *year:
			return a.download(ctx, path("annual-reports", id), query("format", format))
		}
		return a.download(ctx, path("reports", id), query("format", format))
	}
}

func (a *app) addNote(c *cobra.Command) action {
	owner, due := c.Flags().String("owner", "", "who sees to an action"), c.Flags().String("due", "", "until when, such as 2027-03-31")
	return func(ctx context.Context, args []string) error {
		return a.note(ctx, args[0], api.NoteBody{Kind: args[1], Text: args[2], Owner: *owner, Due: *due})
	}
}

func (a *app) note(ctx context.Context, id string, n api.NoteBody) error {
	n.By, n.Reason = a.by, a.reason
	return do(ctx, a, post(path("reports", id, "notes"), n), func(w io.Writer, done *api.Recorded) {
		fmt.Fprintf(w, "entry %d: reports of %s have it from now on\n", done.ID, id)
	})
}

func (a *app) verifyReport(in io.Reader, keys []archive.Key) error {
	file, err := io.ReadAll(io.LimitReader(in, 64<<20))
	if err != nil {
		return err
	}
	trusted := map[string]report.Key{}
	for _, k := range keys {
		trusted[k.Public] = report.Key{Witness: k.Witness, Until: k.Until}
	}
	p, err := report.Verify(file, trusted)
	if err == nil {
		err = a.print(p, func(w io.Writer) {
			if p.Bad == "" {
				fmt.Fprintf(w, "%s, of witness cluster %s, as of event %d (%s)\n", p.Title, p.Witnesses, p.Head.Seq, when(time.UnixMilli(p.Head.Wall)))
			}
			for _, id := range p.Unknown {
				fmt.Fprintf(w, "key %s has signed, and is not trusted, or was retired before\n", id)
			}
			if p.Proven() {
				fmt.Fprintf(w, "proven: %s have signed it, and nothing was changed\n", strings.Join(p.Signed, ", "))
			}
		})
	}
	switch {
	case err != nil || p.Proven():
		return err
	case p.Bad != "":
		return &exitError{ExitRefused, errors.New(p.Bad)}
	case keys == nil:
		return &exitError{ExitUnproven, errors.New("the file is consistent; whoever made it could have made its keys too, so give --keys")}
	case len(p.Unknown) > 0:
		return &exitError{ExitUnproven, errors.New("a key that is not trusted has signed it, so its list of signers is not proven: fetch the keys or the report anew")}
	}
	return &exitError{ExitUnproven, fmt.Errorf("nothing is wrong, but it takes the trusted keys of two witnesses, and has %d", len(p.Signed))}
}
