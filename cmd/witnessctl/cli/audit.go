package cli

import (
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

	"quorate/witness"
	"quorate/witness/audit/archive"
	"quorate/witness/httpapi"
	"quorate/witness/manifest"
)

func auditCommand(a *app) *cobra.Command {
	return group("audit", "The history: export it, and prove that nobody changed it",
		"  witnessctl audit export > history.jsonl\n  witnessctl audit verify history.jsonl --keys keys.json",
		auditStatusCommand(a), auditExportCommand(a), auditVerifyCommand(a), auditKeysCommand(a))
}

func auditStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "How far the history is archived, and signed by whom",
		Example: "  witnessctl audit status", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.AuditBody
			if err := a.get(c.Context(), "/v1/audit", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				readOnlyNote(w, &body.Meta)
				fmt.Fprintf(w, "event %d is the newest, with hash %s\n%s has archived events %d to %d\n", body.Last, dash(body.Head), body.Node, body.First, body.Archived)
				t := &table{head: []string{"Witness", "Signed up to", "At", "Key"}}
				for _, p := range body.Signers {
					at := "-"
					if p.Wall != 0 {
						at = when(p.Wall)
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
			})
		},
	}
}

func auditExportCommand(a *app) *cobra.Command {
	var since, until, format string
	c := &cobra.Command{
		Use: "export", Short: "Write the history to the standard output", Args: cobra.NoArgs,
		Long: `export writes every event that the witness has archived, with the signatures and
public keys that prove them, as JSON lines. --since and --until take a date, a time
or an age. As CEF it is for reading by other programs and cannot be verified.`,
		Example: "  witnessctl audit export > history.jsonl\n  witnessctl audit export --since 2026-11-01 --until 2026-12-01 > november.jsonl\n  witnessctl audit export --since 24h --format cef",
		RunE: func(c *cobra.Command, _ []string) error {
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
			return a.download(c.Context(), "/v1/audit/export", query)
		},
	}
	c.Flags().StringVar(&since, "since", "", "from then on: 2026-11-01, 2026-11-01T08:30:00Z, or 24h ago")
	c.Flags().StringVar(&until, "until", "", "up to then")
	c.Flags().StringVar(&format, "format", "jsonl", "jsonl or cef")
	return c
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
		if res.StatusCode != http.StatusOK {
			raw, _ := io.ReadAll(io.LimitReader(res.Body, manifest.MaxBytes))
			answered = decodeError(res.StatusCode, raw) // the archive of another witness may do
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
	return fmt.Errorf("no witness answers; is --server right, and do they run?\n  %w", errors.Join(failures...))
}

func auditKeysCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "keys", Short: "The public keys of the witnesses, old ones too",
		Long: `keys shows with which keys the witnesses sign. Keep the JSON in a safe place, and
again after a change of the witnesses: what they have signed is proven by it even if
all of them are in other hands.`,
		Example: "  witnessctl audit keys\n  witnessctl audit keys -o json > keys.json", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			var body httpapi.KeysBody
			if err := a.get(c.Context(), "/v1/audit/keys", nil, &body); err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				readOnlyNote(w, &body.Meta)
				t := &table{head: []string{"Witness", "Key", "In use", "Ed25519"}}
				for _, k := range body.Keys {
					t.add(k.Witness, k.ID, yesNo(k.Until == 0), k.Public)
				}
				t.write(w)
			})
		},
	}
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
		if _, err := witness.ParsePublic(k.Public); err != nil {
			return nil, fmt.Errorf("%s: key %s of %s: %w", path, k.ID, k.Witness, err)
		}
	}
	return body.Keys, nil
}

func auditVerifyCommand(a *app) *cobra.Command {
	var keyFile string
	c := &cobra.Command{
		Use: "verify FILE", Short: "Check an export, without any witness", Args: cobra.ExactArgs(1),
		Long: `verify reads what ` + "`audit export`" + ` wrote and finds the first entry that was changed,
removed, put elsewhere or invented, and says whose signature proves what is there.
Without --keys it takes the keys from the file: that shows that the file is
consistent, not who made it, and the exit code is 5.

Exit codes of its own:
  0  all of it is proven
  1  the file, or the keys, cannot be read
  2  something was changed, removed, put elsewhere or invented
  5  nothing is wrong, but a part is missing or not proven`,
		Example: "  witnessctl audit verify history.jsonl\n  witnessctl audit verify history.jsonl --keys keys.json -o json",
		RunE: func(_ *cobra.Command, args []string) error {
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
			r, err := archive.Verify(in, keys)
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
		},
	}
	c.Flags().StringVar(&keyFile, "keys", "", "trusted keys, from `witnessctl audit keys -o json`")
	return c
}

func writeProof(w io.Writer, r *archive.Report) {
	if r.To >= r.From && r.Cluster != "" {
		fmt.Fprintf(w, "events %d to %d of witness cluster %s, archived by %s\n", r.From, r.To, r.Cluster, r.Witness)
	}
	for _, g := range r.Gaps {
		fmt.Fprintf(w, "events %d to %d are missing: %s\n", g.From, g.To, g.Why)
	}
	for _, p := range r.Proofs {
		fmt.Fprintf(w, "%s has signed all up to event %d (key %s, %s)\n", p.Witness, p.Seq, p.Key, when(p.Wall))
	}
	for _, id := range r.Unknown {
		fmt.Fprintf(w, "key %s has signed, too, and is not trusted\n", id)
	}
	if r.Complete() && r.Trusted {
		fmt.Fprintln(w, "proven: nothing was changed, removed, put elsewhere or invented")
	}
}
