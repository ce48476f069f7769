package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"quorate/dnsfailover"
	"quorate/witness"
	"quorate/witness/escape"
	"quorate/witness/httpapi"
	"quorate/witness/manifest"
	"quorate/witness/zone/view"
)

// declared reads the configuration and finds a zone in it.
func (a *app) declared(ctx context.Context, zone string) (*witness.Config, *witness.ZoneSpec, uint64, error) {
	body, err := a.config(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	z := view.Declared(&body.Config, zone)
	if z == nil {
		return nil, nil, 0, fmt.Errorf("zone %s is not declared: add it to the configuration with its name servers, which are the witnesses, then import its records", zone)
	}
	return &body.Config, z, body.Version, nil
}

func dnsExportCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "export ZONE", Short: "The static records of a zone as RFC 1035 text, as import takes them",
		Long: `export prints the static records that the configuration declares for a zone. What the
witnesses make themselves, such as the names of clusters, is in "dns show".`,
		Example: "  witnessctl dns export db.example.org > db.example.org.zone",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			_, z, version, err := a.declared(c.Context(), args[0])
			if err != nil {
				return err
			}
			text := view.Export(z)
			return a.print(map[string]any{"zone": z.Name, "version": version, "records": text}, func(w io.Writer) {
				fmt.Fprintf(w, "; static records of zone %s, configuration version %d\n%s", z.Name, version, text)
			})
		},
	}
}

func dnsImportCommand(a *app) *cobra.Command {
	var zone, by, reason string
	var yes, dry bool
	c := &cobra.Command{
		Use: "import FILE --zone ZONE", Short: "Take the records of a zone file into the configuration",
		Long: `import replaces the static records of a declared zone by those of a zone file, such as
one of BIND, NSD or Knot. It shows what changes, and asks before it applies it.

What the witnesses make themselves is left out, and named: SOA and NS records of the
zone, the addresses of its name servers, and everything about DNSSEC. $INCLUDE and
$GENERATE are refused: named-compilezone writes such a file out in full. All faults are
reported at once, with file and line, and then nothing changes.

` + exitHelp,
		Example: "  witnessctl dns import /etc/bind/db.example.org --zone db.example.org --dry-run\n  witnessctl dns import db.zone --zone db.example.org --yes --reason 'moved from BIND'",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if reason != "" {
				by += " (" + reason + ")"
			}
			return a.importZone(c.Context(), args[0], zone, by, yes, dry)
		},
	}
	c.Flags().StringVar(&zone, "zone", "", "the declared zone that gets the records")
	c.Flags().StringVar(&by, "by", defaultBy(), "who applies it, for the record")
	c.Flags().StringVar(&reason, "reason", "", "why, for the record")
	c.Flags().BoolVar(&yes, "yes", false, "apply without asking")
	c.Flags().BoolVar(&dry, "dry-run", false, "show the changes, but change nothing")
	_ = c.MarkFlagRequired("zone")
	return c
}

// imported is what an import found and did.
type imported struct {
	Zone    string            `json:"zone"`
	LeftOut []string          `json:"left_out"`
	Changes []manifest.Change `json:"changes"`
	Applied bool              `json:"applied"`
	Version uint64            `json:"version"`
}

func (a *app) importZone(ctx context.Context, file, zone, by string, yes, dry bool) error {
	raw, name, err := a.readFile(file)
	if err != nil {
		return err
	}
	cfg, z, version, err := a.declared(ctx, zone)
	if err != nil {
		return err
	}
	records, notes, faults := view.Import(z, string(raw))
	if len(faults) > 0 {
		return zoneFaults(name, faults)
	}
	done := imported{Zone: z.Name, LeftOut: []string{}, Version: version}
	for _, n := range notes {
		done.LeftOut = append(done.LeftOut, fmt.Sprintf("%s:%d: %s", name, n.Line, n.Msg))
	}
	z.Records = view.Export(z) // so that only what says something else differs
	old := *cfg
	old.Zones = append([]witness.ZoneSpec(nil), cfg.Zones...)
	z.Records = records
	if clashes := view.Check(cfg); len(clashes) > 0 { // known before anybody is asked
		text := []string{"nothing is applied: these records have no place beside the rest of the configuration"}
		for _, f := range clashes {
			text = append(text, "  "+f.Msg)
		}
		return errors.New(strings.Join(text, "\n"))
	}
	done.Changes = append([]manifest.Change{}, manifest.Diff(&old, cfg)...)
	human := a.format == formatTable
	if human {
		for _, line := range done.LeftOut {
			fmt.Fprintln(a.out, escape.Line(line))
		}
		for _, ch := range done.Changes {
			fmt.Fprintln(a.out, escape.Line(ch.String()))
		}
	}
	switch {
	case len(done.Changes) == 0 || dry:
		return a.print(done, func(w io.Writer) {
			fmt.Fprintf(w, "%s, nothing is applied\n", count(len(done.Changes), "change"))
		})
	case !yes && (!human || file == stdinName):
		return errors.New("there is nobody to ask: say --yes to apply, or --dry-run to look only")
	case !yes && !a.confirm(fmt.Sprintf("apply %s to zone %s?", count(len(done.Changes), "change"), z.Name)):
		return errors.New("nothing is applied")
	}
	if done.Version, err = a.putZone(ctx, z, version, by); err != nil {
		return err
	}
	done.Applied = true
	return a.print(done, func(w io.Writer) {
		fmt.Fprintf(w, "applied: %s, configuration version %d\n", count(len(done.Changes), "change"), done.Version)
	})
}

// putZone declares a zone that was read at a version of the configuration. Somebody has agreed to
// what it loses.
func (a *app) putZone(ctx context.Context, z *witness.ZoneSpec, base uint64, by string) (uint64, error) {
	raw, err := manifest.Render(&witness.Config{Zones: []witness.ZoneSpec{*z}})
	if err != nil {
		return 0, err
	}
	var applied httpapi.Applied
	q := url.Values{"by": {by}, "base": {strconv.FormatUint(base, 10)}, "confirm": {strings.TrimSuffix(z.Name, ".")}}
	err = a.send(ctx, call{method: http.MethodPatch, path: "/v1/config", query: q, body: raw, kind: "application/yaml", again: true}, &applied)
	return applied.Version, err
}

func zoneFaults(file string, found []dnsfailover.RecordFault) error {
	var faults manifest.Faults
	for _, f := range found {
		faults = append(faults, manifest.Fault{File: file, Line: f.Line, Msg: f.Msg})
	}
	return &httpapi.Error{Code: witness.CodeInvalid, Message: faults.Error(), Faults: faults}
}

// confirm asks a question on the terminal; anything but yes is no.
func (a *app) confirm(question string) bool {
	fmt.Fprintf(a.out, "%s [y/N] ", question)
	answer, _ := bufio.NewReader(a.stdin).ReadString('\n')
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}
