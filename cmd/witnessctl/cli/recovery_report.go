package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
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
		use:   "report [ID]",
		args:  cobra.MaximumNArgs(1),
		flags: a.writeReport,
		short: "Print the signed report of one recovery plan run, or of all drills in a year",
		long: `Writes the report to standard output as one HTML file, or as JSON with -o json.
With --year, the report covers all drills of a year (default: the current year).

At least two witnesses sign each report. To check the signatures offline, run
` + "`witnessctl audit verify FILE`" + `.`,
		example: "  witnessctl report 812 > drill.html\n  witnessctl report 812 -o json > drill.json\n" +
			"  witnessctl report --year 2027 > drills-2027.html",
		sub: []command{
			{
				use:     "note ID KIND TEXT",
				args:    cobra.ExactArgs(3),
				changes: reasonOptional,
				flags:   a.addNote,
				short:   "Add a note to the report of a drill or recovery plan",
				long: `Adds a note to the report of a drill or recovery plan run, and records the note's author
and time. KIND is "scenario", "assumption", "third-party", "observation", "action" or
"done". A note of kind "action" is a follow-up task, to which you assign an owner
(--owner) and a due date (--due). A note of kind "done" records the outcome of such a
task.

Notes do not change the report's RTO and RPO objectives.`,
				example: "  witnessctl report note 812 action 'raise the timeout of the pooler' --owner bob --due " +
					"2027-03-31",
			},
			{
				use:     "accept ID",
				args:    cobra.ExactArgs(1),
				changes: reasonRequired,
				short:   "Sign off a drill or plan run, and close the alert if the drill failed",
				example: "  witnessctl report accept 812 --reason 'reviewed by the board'",
				run: func(ctx context.Context, args []string) error {
					return a.sendReportNote(ctx, args[0], api.ReportNoteRequest{
						Kind: drill.NoteAccepted,
						Text: a.reason,
					})
				},
			},
		},
	}
}

// writeReport defines the flags of `witnessctl report` and returns its action, which downloads the
// signed report of one execution, or of all drills in a year.
func (a *app) writeReport(c *cobra.Command) action {
	year := c.Flags().Bool("year", false,
		"report on all drills of a year, as in 'witnessctl report --year 2027'")
	return func(ctx context.Context, args []string) error {
		id, format := optionalArg(args, 0), "html"
		if a.format == "json" {
			format = "json"
		}
		if *year && id == "" {
			id = strconv.Itoa(time.Now().UTC().Year())
		}
		switch _, err := strconv.ParseUint(id, 10, 64); {
		case err != nil:
			return errors.New("give the ID of a drill or recovery plan run, or --year. " +
				"Find the ID with `witnessctl execution list`")
		case a.format == "yaml":
			return errors.New("reports are not available as YAML, " +
				"because conversion would invalidate the signatures. " +
				"Use -o json, or omit -o for HTML")
		case *year:
			return a.downloadToOutput(ctx, apiPath("annual-reports", id), buildQuery("format", format))
		}
		return a.downloadToOutput(ctx, apiPath("reports", id), buildQuery("format", format))
	}
}

// addNote defines the flags of `report note` and returns its action.
func (a *app) addNote(c *cobra.Command) action {
	owner := c.Flags().String("owner", "", "user who is responsible for the follow-up task (for a note of kind "+
		"'action')")
	due := c.Flags().String("due", "", "due date of the follow-up task, such as 2027-03-31 (for a note of kind "+
		"'action')")
	return func(ctx context.Context, args []string) error {
		return a.sendReportNote(ctx, args[0], api.ReportNoteRequest{
			Kind:  args[1],
			Text:  args[2],
			Owner: *owner,
			Due:   *due,
		})
	}
}

// sendReportNote adds a note to the report with the given ID.
func (a *app) sendReportNote(ctx context.Context, id string, request api.ReportNoteRequest) error {
	request.By = a.by
	request.Reason = a.reason
	return sendAndPrint(ctx, a, postCall(apiPath("reports", id, "notes"), request),
		func(w io.Writer, done *api.CommitResponse) {
			writeLinesf(w, "Your note was added to report %s (Raft log entry %d). "+
				"Download the report again to get a copy with the note.\n",
				id, done.ID)
		})
}

// verifyReport checks the signatures of a report against the trusted keys, without contacting a
// witness. A modified report exits with ExitRefused. A report that lacks trusted signatures from
// two witnesses exits with ExitUnconfirmed. csvPath names a CSV file to check too, or is "".
func (a *app) verifyReport(in io.Reader, keys []archive.Key, csvPath string) error {
	file, err := io.ReadAll(io.LimitReader(in, 64<<20))
	if err != nil {
		return err
	}
	trusted := map[string]report.TrustedKey{}
	for _, k := range keys {
		trusted[k.PublicKey] = report.TrustedKey{Witness: k.Witness, RetiredIndex: k.UntilIndex}
	}
	result, err := report.Verify(file, trusted)
	if err == nil && csvPath != "" {
		var table []byte
		table, err = os.ReadFile(csvPath)
		result.CheckCSV(table)
	}
	if err == nil {
		err = a.print(result, func(w io.Writer) {
			if result.Error == "" {
				fmt.Fprintf(w, "%s\n  (witness cluster %s, as of audit log event %d at %s)\n",
					result.Title, result.WitnessCluster,
					result.Head.Seq, formatTime(time.UnixMilli(result.Head.Wall)))
			}
			for _, id := range result.UnknownKeys {
				fmt.Fprintf(w, "A signature on the report was ignored. Its key %s is not trusted or had been "+
					"retired.\n", id)
			}
			if result.IsValid() {
				fmt.Fprintf(w, "Verified: the report is signed by %s and has not been modified.\n",
					strings.Join(result.SignedBy, ", "))
			}
			if result.IsValid() && csvPath != "" {
				fmt.Fprintln(w, "Verified: the CSV file matches the signed report.")
			}
		})
	}
	switch {
	case err != nil || result.IsValid():
		return err
	case result.Error != "":
		return &exitError{ExitRefused, errors.New(result.Error)}
	case keys == nil:
		return &exitError{ExitUnconfirmed, errors.New("the report matches its signatures, but its origin is not " +
			"verified. Without --keys, a forged report cannot be detected. Save the witnesses' public keys with " +
			"`witnessctl audit keys -o json`, and pass them with --keys")}
	case len(result.UnknownKeys) > 0:
		return &exitError{
			ExitUnconfirmed,
			errors.New("cannot verify the report, because it is signed with a key that is not trusted. This can " +
				"happen after a witness is replaced. Update your --keys file with `witnessctl audit keys -o json`. " +
				"If the error remains, download the report again"),
		}
	}
	return &exitError{
		ExitUnconfirmed,
		fmt.Errorf("cannot verify the report, because too few trusted witnesses signed it. It needs 2 trusted "+
			"signatures, but has only %d. There is no sign that the report was modified", len(result.SignedBy)),
	}
}
