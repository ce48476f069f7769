package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

// declared reads the configuration and finds a zone in it.
func (a *app) declared(ctx context.Context, zone string) (*witness.Config, *zone.ZoneSpec, uint64, error) {
	body, err := a.config(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	z := view.FindZone(&body.Config, zone)
	if z == nil {
		return nil, nil, 0, fmt.Errorf("zone %s is not configured. Add it to the configuration, with the witnesses as its name servers, and try again", zone)
	}
	return &body.Config, z, body.Version, nil
}

func (a *app) exportRecords(ctx context.Context, args []string) error {
	_, z, version, err := a.declared(ctx, args[0])
	if err != nil {
		return err
	}
	text := view.Export(z)
	return a.print(map[string]any{"zone": z.Name, "version": version, "records": text}, func(w io.Writer) {
		fmt.Fprintf(w, "; static records of zone %s, configuration version %d\n%s", z.Name, version, text)
	})
}

func (a *app) importRecords(c *cobra.Command) action {
	var zone string
	var yes, dry bool
	c.Flags().StringVar(&zone, "zone", "", "configured zone to import the records into")
	c.Flags().BoolVar(&yes, "yes", false, "apply the changes without asking for confirmation")
	c.Flags().BoolVar(&dry, "dry-run", false, "show the changes without applying them")
	_ = c.MarkFlagRequired("zone")
	return func(ctx context.Context, args []string) error {
		by := a.by
		if a.reason != "" {
			by += " (" + a.reason + ")"
		}
		return a.importZone(ctx, args[0], zone, by, yes, dry)
	}
}

// imported is what an import found and did.
type imported struct {
	Zone    string            `json:"zone"`
	Skipped []string          `json:"skipped"`
	Changes []manifest.Change `json:"changes"`
	Applied bool              `json:"applied"`
	Version uint64            `json:"version"`
}

func (a *app) importZone(ctx context.Context, file, zoneName, by string, yes, dry bool) error {
	raw, name, err := a.readFile(file)
	if err != nil {
		return err
	}
	cfg, z, version, err := a.declared(ctx, zoneName)
	if err != nil {
		return err
	}
	records, notes, faults := view.Import(z, string(raw))
	if len(faults) > 0 {
		return zoneFaults(name, faults)
	}
	done := imported{Zone: z.Name, Skipped: []string{}, Version: version}
	for _, n := range notes {
		done.Skipped = append(done.Skipped, fmt.Sprintf("%s:%d: %s", name, n.Line, n.Msg))
	}
	z.Records = view.Export(z) // so that only what says something else differs
	old := *cfg
	old.Zones = append([]zone.ZoneSpec(nil), cfg.Zones...)
	z.Records = records
	if clashes := view.Validate(cfg); len(clashes) > 0 { // known before anybody is asked
		text := []string{"nothing was imported, because these records conflict with the configuration:"}
		for _, f := range clashes {
			text = append(text, "  "+f.Msg)
		}
		return errors.New(strings.Join(text, "\n"))
	}
	done.Changes = append([]manifest.Change{}, manifest.Diff(&old, cfg)...)
	human := a.format == formatTable
	if human {
		for _, line := range done.Skipped {
			fmt.Fprintln(a.out, escape.Line(line))
		}
		for _, ch := range done.Changes {
			fmt.Fprintln(a.out, escape.Line(ch.String()))
		}
	}
	switch {
	case len(done.Changes) == 0 || dry:
		return a.print(done, func(w io.Writer) {
			fmt.Fprintf(w, "%s found. Nothing was applied.\n", count(len(done.Changes), "change"))
		})
	case !yes && (!human || file == stdinName):
		return errors.New("cannot ask for confirmation. Add --yes to apply the changes, or --dry-run to preview them")
	case !yes && !a.confirm(fmt.Sprintf("Apply %s to zone %s?", count(len(done.Changes), "change"), z.Name)):
		return errors.New("the import was not confirmed, and nothing was applied")
	}
	agreed := query("by", by, "confirm", strings.TrimSuffix(z.Name, ".")) // to what the zone loses
	if done.Version, err = a.patch(ctx, &witness.Config{Zones: []zone.ZoneSpec{*z}}, version, agreed); err != nil {
		return err
	}
	done.Applied = true
	return a.print(done, func(w io.Writer) {
		fmt.Fprintf(w, "Applied %s. The configuration is now at version %d.\n", count(len(done.Changes), "change"), done.Version)
	})
}

func zoneFaults(file string, found []dnsfailover.RecordError) error {
	var faults api.ConfigErrors
	for _, f := range found {
		faults = append(faults, api.ConfigError{File: file, Line: f.Line, Message: f.Msg})
	}
	return invalid(faults)
}
