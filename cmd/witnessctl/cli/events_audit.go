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

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/audit/archive"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/recovery/report"
)

func (a *app) auditCommand() command {
	return command{
		use: "audit", short: "The history: export it, and prove that nobody changed it",
		example: "  witnessctl audit export > history.jsonl\n  witnessctl audit verify history.jsonl --keys keys.json",
		sub: []command{
			{use: "status", run: show(a, "/v1/audit", writeAudit), short: "How far the history is archived, and signed by whom"},
			{
				use: "export", flags: a.exportAudit, short: "Write the history to the standard output",
				long: `export writes every event that the witness has archived, with the signatures and
public keys that prove them, as JSON lines. --since and --until take a date, a time
or an age. As CEF it is for reading by other programs and cannot be verified.`,
				example: "  witnessctl audit export > history.jsonl\n  witnessctl audit export --since 2026-11-01 --until 2026-12-01 > november.jsonl\n  witnessctl audit export --since 24h --format cef",
			},
			{
				use: "verify FILE", args: cobra.ExactArgs(1), flags: a.verifyAudit, short: "Check an export or a report, without any witness",
				long: `verify reads what ` + "`audit export`" + ` wrote and finds the first entry that was changed,
removed, put elsewhere or invented, and says whose signature proves what is there.
Without --keys it takes the keys from the file: that shows that the file is
consistent, not who made it, and the exit code is 5.

Of a report, as HTML or as JSON, it wants the signatures of two witnesses, and that
the page shows exactly what is signed.

Exit codes of its own:
  0  all of it is proven
  1  the file, or the keys, cannot be read
  2  something was changed, removed, put elsewhere or invented
  5  nothing is wrong, but a part is missing or not proven`,
				example: "  witnessctl audit verify history.jsonl\n  witnessctl audit verify history.jsonl --keys keys.json -o json",
			},
			{
				use: "keys", run: show(a, "/v1/audit/keys", writeAuditKeys), short: "The public keys of the witnesses, old ones too",
				long: `keys shows with which keys the witnesses sign. Keep the JSON in a safe place, and
again after a change of the witnesses: what they have signed is proven by it even if
all of them are in other hands.`,
				example: "  witnessctl audit keys\n  witnessctl audit keys -o json > keys.json",
			},
		},
	}
}

func writeAudit(w io.Writer, body *api.AuditBody) {
	readOnlyNote(w, &body.Meta)
	fmt.Fprintf(w, "event %d is the newest, with hash %s\n%s has archived events %d to %d\n", body.Last, dash(body.Head), body.Node, body.First, body.Archived)
	t := &table{head: []string{"Witness", "Signed up to", "At", "Key"}}
	for _, p := range body.Signers {
		at := "-"
		if !p.Time.IsZero() {
			at = when(p.Time)
		}
		t.add(p.Witness, fmt.Sprint(p.Seq), at, dash(p.Key))
	}
	t.write(w)
	for _, f := range body.Collectors {
		fmt.Fprintf(w, "collector %s has taken the events up to %d\n", f.Collector, f.Seq)
	}
	for _, text := range body.Warnings {
		fmt.Fprintf(w, "! %s\n", text)
	}
}

func (a *app) exportAudit(c *cobra.Command) action {
	var since, until, format string
	c.Flags().StringVar(&since, "since", "", "from then on: 2026-11-01, 2026-11-01T08:30:00Z, or 24h ago")
	c.Flags().StringVar(&until, "until", "", "up to then")
	c.Flags().StringVar(&format, "format", "jsonl", "jsonl or cef")
	return func(ctx context.Context, _ []string) error {
		query := url.Values{"format": {format}}
		for name, text := range map[string]string{"since": since, "until": until} {
			if text == "" {
				continue
			}
			t, err := moment(text, time.Now())
			if err != nil {
				return fmt.Errorf("--%s: %w", name, err)
			}
			query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
		return a.download(ctx, "/v1/audit/export", query)
	}
}

// moment reads a date, a time or an age.
func moment(text string, now time.Time) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	return time.Time{}, fmt.Errorf("%q is no time: write 2026-11-01, 2026-11-01T08:30:00Z, or 24h for so long ago", text)
}

// download copies an answer of any size to the output. Once a part of it is
// there, no other witness is asked.
func (a *app) download(ctx context.Context, path string, query url.Values) error {
	var failures []error
	var answered error
	for _, server := range a.servers {
		res, err := a.request(ctx, server, call{method: http.MethodGet, path: path, query: query})
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", server, reason(err)))
			continue
		}
		defer res.Body.Close()
		if err := client.CheckResponse(res); err != nil {
			answered = err // the archive of another witness may do
			continue
		}
		out := a.out
		if isTerminal(out) { // a file gets the very bytes that are signed
			out = shown(out)
		}
		if _, err := io.Copy(out, res.Body); err != nil {
			return fmt.Errorf("the file is not complete: %w", err)
		}
		return nil
	}
	if answered != nil {
		return answered
	}
	return nobodyAnswers(failures)
}

func writeAuditKeys(w io.Writer, body *api.KeysBody) {
	readOnlyNote(w, &body.Meta)
	t := &table{head: []string{"Witness", "Key", "In use", "Ed25519"}}
	for _, k := range body.Keys {
		t.add(k.Witness, k.ID, yesNo(k.Until == 0), k.Public)
	}
	t.write(w)
}

// readKeys reads what `audit keys -o json` printed.
func readKeys(path string) ([]archive.Key, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var body struct {
		Keys []archive.Key `json:"keys"`
	}
	if err := json.Unmarshal(raw, &body); err != nil || len(body.Keys) == 0 {
		return nil, fmt.Errorf("%s has no keys: make it with `witnessctl audit keys -o json`", path)
	}
	for _, k := range body.Keys {
		if _, err := audit.ParsePublic(k.Public); err != nil {
			return nil, fmt.Errorf("%s: key %s of %s: %w", path, k.ID, k.Witness, err)
		}
	}
	return body.Keys, nil
}

func (a *app) verifyAudit(c *cobra.Command) action {
	var keyFile string
	c.Flags().StringVar(&keyFile, "keys", "", "trusted keys, a `FILE` from: witnessctl audit keys -o json")
	return func(_ context.Context, args []string) error {
		var keys []archive.Key
		if keyFile != "" {
			var err error
			if keys, err = readKeys(keyFile); err != nil {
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
		if start, _ := file.Peek(report.Sniff); report.Is(start) { // of a short file, what there is
			return a.verifyReport(file, keys)
		}
		r, err := archive.Verify(file, keys)
		if err != nil {
			return err
		}
		if err := a.print(r, func(w io.Writer) { writeProof(w, r) }); err != nil {
			return err
		}
		switch {
		case r.Bad != nil:
			return &exitError{ExitRefused, fmt.Errorf("line %d: %s", r.Bad.Line, r.Bad.Why)}
		case !r.Complete():
			return &exitError{ExitUnproven, errors.New("nothing is wrong, but not all of it is there and proven")}
		case !r.Trusted:
			return &exitError{ExitUnproven, errors.New("the file is consistent; whoever made it could have made its keys too, so give --keys")}
		}
		return nil
	}
}

func writeProof(w io.Writer, r *archive.Report) {
	if r.To >= r.From && r.Cluster != "" {
		fmt.Fprintf(w, "events %d to %d of witness cluster %s, archived by %s\n", r.From, r.To, r.Cluster, r.Witness)
	}
	for _, g := range r.Gaps {
		fmt.Fprintf(w, "events %d to %d are missing: %s\n", g.From, g.To, g.Why)
	}
	for _, p := range r.Proofs {
		fmt.Fprintf(w, "%s has signed all up to event %d (key %s, %s)\n", p.Witness, p.Seq, p.Key, when(time.UnixMilli(p.Wall)))
	}
	for _, id := range r.Unknown {
		fmt.Fprintf(w, "key %s has signed, too, and is not trusted\n", id)
	}
	if r.Complete() && r.Trusted {
		fmt.Fprintln(w, "proven: nothing was changed, removed, put elsewhere or invented")
	}
}
