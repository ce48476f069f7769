package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/recovery/report"
)

func (a *app) auditCommand() command {
	return command{
		use: "audit", short: "Export the audit log and verify its signatures",
		example: "  witnessctl audit export > history.jsonl\n  witnessctl audit verify history.jsonl --keys keys.json",
		sub: []command{
			{
				use:   "status",
				run:   showPath(a, "/v1/audit", writeAudit),
				short: "Show which audit log events the witnesses have archived and signed",
			},
			{
				use: "export", flags: a.exportAudit, short: "Write the audit log to standard output",
				long: `Write the audit log of one witness in JSON Lines format. The output includes the
signatures and public keys for verifying the events. The flags --since and --until accept a
date, a time or a duration. With --format cef, the output is suitable for a SIEM system, but
"audit verify" cannot check it.`,
				example: "  witnessctl audit export > history.jsonl\n  witnessctl audit export --since 2026-11-01 " +
					"--until 2026-12-01 > november.jsonl\n  witnessctl audit export --since 24h --format cef",
			},
			{
				use:   "verify FILE",
				args:  cobra.ExactArgs(1),
				flags: a.verifyAudit,
				short: "Verify an exported audit log or a report without contacting a witness",
				long: `Verify a file from ` + "`audit export`" + `. The command reports the first event that was
changed, removed, reordered or forged, and lists the witnesses that signed the events.

Pass the witnesses' public keys with --keys. Without --keys, the command checks the
signatures with the keys in the exported file itself, which a forger could have replaced.
In that case, the command exits with 5 (not fully verified) even if all signatures match.

The command also verifies the HTML or JSON report of an execution (one run of a recovery
plan or drill). A report is valid if two witnesses have signed it and it has not been
modified. You can verify a service level report in the same way. To also verify the CSV
version of a service level report, pass the CSV file with --csv.

Exit codes of this command:
  0  the whole file is verified
  1  the file or the keys cannot be read
  2  an event was changed, removed, reordered or forged
  5  no tampering was found, but part of the data is missing or could not be verified`,
				example: "  witnessctl audit verify history.jsonl\n" +
					"  witnessctl audit verify history.jsonl --keys keys.json -o json",
			},
			{
				use:   "keys",
				run:   showPath(a, "/v1/audit/keys", writeAuditKeys),
				short: "List the current and former public keys that verify the witnesses' signatures",
				long: `List the public keys with which the witnesses sign the audit log. Store the JSON output in
a safe place, and update it after you add or replace a witness. If the witnesses are ever
compromised, you can still use your stored copy of the keys to verify the signatures that
they made earlier.`,
				example: "  witnessctl audit keys\n  witnessctl audit keys -o json > keys.json",
			},
		},
	}
}

// writeAudit prints how much of the audit log is archived, signed by each witness, and sent to each
// collector.
func writeAudit(w io.Writer, body *api.AuditBody) {
	writeReadOnlyNote(w, &body.Meta)
	fmt.Fprintf(w, "the latest event in the audit log is number %d,\n  with hash "+
		"%s\n", body.LastSeq, orDash(body.HeadHash))
	if body.ArchivedSeq == 0 {
		fmt.Fprintf(w, "witness %s has archived no events\n", body.Node)
	} else {
		fmt.Fprintf(w, "witness %s has archived events %d to %d\n", body.Node, body.FirstSeq, body.ArchivedSeq)
	}
	t := &table{head: []string{"Witness", "Last signed event", "Signed at", "Key"}}
	for _, p := range body.Signers {
		at := "-"
		if !p.Time.IsZero() {
			at = formatTime(p.Time)
		}
		t.add(p.Witness, fmt.Sprint(p.Seq), at, orDash(p.Key))
	}
	t.write(w)
	for _, f := range body.Collectors {
		// A new collector starts at the current event, so its position does not show a delivery.
		fmt.Fprintf(w, "the next event to send to audit collector %s is number %d\n", f.Collector, f.Seq+1)
	}
	for _, text := range body.Warnings {
		fmt.Fprintf(w, "! %s\n", text)
	}
}

// exportAudit defines the flags of `audit export` and returns its action, which writes the audit
// log to standard output.
func (a *app) exportAudit(c *cobra.Command) action {
	var since, until, format string
	c.Flags().StringVar(&since, "since", "",
		"start of the period: a date (2026-11-01), a time (2026-11-01T08:30:00Z) or an age (24h)")
	c.Flags().StringVar(&until, "until", "", "end of the period, in the same formats as --since")
	c.Flags().StringVar(&format, "format", "jsonl", "export format: jsonl or cef")
	return func(ctx context.Context, _ []string) error {
		query := url.Values{"format": {format}}
		for name, text := range map[string]string{"since": since, "until": until} {
			if text == "" {
				continue
			}
			t, err := parseTimeOrAge(text, time.Now())
			if err != nil {
				return fmt.Errorf("--%s: %w", name, err)
			}
			query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
		return a.downloadToOutput(ctx, "/v1/audit/export", query)
	}
}

// parseTimeOrAge parses a date or a time, which is in the local time zone unless it has an offset.
// It also accepts an age such as "24h", which it subtracts from now.
func parseTimeOrAge(text string, now time.Time) (time.Time, error) {
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly,
	} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	return time.Time{}, fmt.Errorf("%q is not a valid time. "+
		"Use a date (2026-11-01), a time (2026-11-01T08:30:00Z) or an age (24h)", text)
}

// downloadToOutput copies a response of any size to standard output. It tries the witnesses in
// turn, but not after a part of the response has been written.
func (a *app) downloadToOutput(ctx context.Context, path string, query url.Values) error {
	var failures []error
	var responseErr error
	for _, server := range a.servers {
		res, err := a.sendHTTPRequest(ctx, server, apiCall{method: http.MethodGet, path: path, query: query})
		if err != nil {
			failures = append(failures, fmt.Errorf("the request to %s failed: %w", server, unwrapURLError(err)))
			continue
		}
		defer res.Body.Close()
		if err := client.CheckResponse(res); err != nil {
			responseErr = err // The archive of another witness may have the data.
			continue
		}
		out := a.out
		// Only a terminal gets escaped text. A file must get exactly the bytes that are signed.
		if isTerminal(out) {
			out = escape.NewWriter(out, escape.Lines) // A document is not wrapped.
		}
		if _, err := io.Copy(out, res.Body); err != nil {
			return fmt.Errorf("the download is incomplete. Run the command again. Cause: %w", err)
		}
		return nil
	}
	if responseErr != nil {
		return responseErr
	}
	return unreachableError(failures)
}

// writeAuditKeys prints the current and former public keys with which the witnesses sign the audit
// log.
func writeAuditKeys(w io.Writer, body *api.AuditKeysBody) {
	writeReadOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Witness", "Key", "In use", "Public key (Ed25519)"}}
	for _, k := range body.Keys {
		// Until is the Raft log index at which the key was retired, or 0 while it is in use.
		t.add(k.Witness, k.ID, yesNo(k.Until == 0), k.Public)
	}
	t.write(w)
}

// readAuditKeys reads and validates a file with the output of `audit keys -o json`.
func readAuditKeys(path string) ([]archive.Key, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var body struct {
		Keys []archive.Key `json:"keys"`
	}
	if err := json.Unmarshal(raw, &body); err != nil || len(body.Keys) == 0 {
		return nil, fmt.Errorf("%s contains no public keys. Create the file with `witnessctl audit keys -o json`", path)
	}
	for _, k := range body.Keys {
		if _, err := audit.ParsePublicKey(k.PublicKey); err != nil {
			return nil, fmt.Errorf("%s contains an invalid public key. Key %s of witness %s cannot be read: %w",
				path, k.ID, k.Witness, err)
		}
	}
	return body.Keys, nil
}

// verifyAudit defines the flags of `audit verify` and returns its action, which verifies an
// exported audit log or a signed report offline. Tampering exits with ExitRefused, and an
// incomplete verification with ExitUnconfirmed.
func (a *app) verifyAudit(c *cobra.Command) action {
	var keyFile, csvFile string
	c.Flags().StringVar(&csvFile, "csv", "",
		"also check that the given CSV `FILE` belongs to the signed report and is unmodified")
	c.Flags().StringVar(&keyFile, "keys", "",
		"`FILE` with trusted public keys, as printed by 'witnessctl audit keys -o json'")
	return func(_ context.Context, args []string) error {
		var keys []archive.Key
		if keyFile != "" {
			var err error
			if keys, err = readAuditKeys(keyFile); err != nil {
				return err
			}
		}
		in := a.stdin
		if args[0] != "-" {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			in = f
		}
		file := bufio.NewReader(in)
		// For a short file, Peek returns the available bytes with an error that can be ignored.
		if start, _ := file.Peek(report.SniffLen); report.LooksLikeReport(start) {
			return a.verifyReport(file, keys, csvFile)
		}
		if csvFile != "" {
			return errors.New("nothing was verified, because --csv requires a service level report. A CSV file is " +
				"verified against the signed report. Pass the report's HTML or JSON file as the command's argument")
		}
		r, err := archive.Verify(file, keys)
		if err != nil {
			return err
		}
		if err := a.print(r, func(w io.Writer) { writeVerification(w, r) }); err != nil {
			return err
		}
		switch {
		case r.FirstError != nil:
			return &exitError{
				ExitRefused,
				fmt.Errorf("verification failed at line %d: %s", r.FirstError.Line, r.FirstError.Reason),
			}
		case len(r.Gaps) > 0:
			return &exitError{ExitUnconfirmed, errors.New("the file is only partly verified: no tampering was found, " +
				"but some events are missing")}
		case !r.IsComplete():
			return &exitError{
				ExitUnconfirmed,
				errors.New("no tampering was found, but part of the file has no trusted signature. " +
					"Changes to that part cannot be detected"),
			}
		case !r.Trusted:
			return &exitError{
				ExitUnconfirmed,
				errors.New("the file matches its signatures, but its origin is not verified. Without --keys, a " +
					"forged file cannot be detected. Save the witnesses' public keys with `witnessctl audit keys -o " +
					"json`, and pass them with --keys"),
			}
		}
		return nil
	}
}

// writeVerification prints the result of verifying an exported audit log: the range of events, the
// gaps and the signatures.
func writeVerification(w io.Writer, r *archive.Report) {
	if r.LastSeq >= r.FirstSeq && r.ClusterID != "" {
		fmt.Fprintf(w, "the file covers events %d to %d of witness cluster %s, from the archive of witness %s\n",
			r.FirstSeq, r.LastSeq, r.ClusterID, r.Witness)
	}
	for _, g := range r.Gaps {
		fmt.Fprintf(w, "events %d to %d are missing. Cause: %s\n", g.From, g.To, g.Reason)
	}
	for _, p := range r.Signatures {
		fmt.Fprintf(w, "witness %s signed the audit log up to event %d (%s, key %s)\n",
			p.Witness, p.Seq, formatTime(time.UnixMilli(p.Wall)), p.KeyID)
	}
	for _, id := range r.UnknownKeys {
		fmt.Fprintf(w, "warning: a signature was ignored, because its key %s is not trusted\n", id)
	}
	if len(r.UnknownKeys) > 0 && r.Trusted {
		fmt.Fprintln(w, "  If you have added or replaced a witness, your list of trusted keys may be outdated.\n"+
			"  Save the current keys with `witnessctl audit keys -o json`, and pass that file with --keys")
	}
	if r.IsComplete() && r.Trusted {
		fmt.Fprintln(w, "verified: no event was changed, removed, reordered or forged")
	}
}
