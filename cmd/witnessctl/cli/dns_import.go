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

// fetchZone returns the current configuration, the named DNS zone in it, and the configuration
// version. The zone points into the configuration.
func (a *app) fetchZone(ctx context.Context, zone string) (*witness.Config, *zone.ZoneSpec, uint64, error) {
	body, err := a.fetchConfig(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	z := view.FindZone(&body.Config, zone)
	if z == nil {
		return nil, nil, 0, fmt.Errorf("zone %s is not configured. "+
			"Add it to the configuration, with the witnesses as its name servers, and try again", zone)
	}
	return &body.Config, z, body.Version, nil
}

// exportRecords runs `dns export`, which prints the static records of a zone as a zone file.
func (a *app) exportRecords(ctx context.Context, args []string) error {
	_, z, version, err := a.fetchZone(ctx, args[0])
	if err != nil {
		return err
	}
	text := view.Export(z)
	return a.print(map[string]any{"zone": z.Name, "version": version, "records": text}, func(w io.Writer) {
		startDocument(w)
		fmt.Fprintf(w, "; static records of zone %s, configuration version %d\n%s", z.Name, version, text)
	})
}

// importRecords defines the flags of `dns import` and returns its action.
func (a *app) importRecords(c *cobra.Command) action {
	var zone string
	var yes, dry bool
	c.Flags().StringVar(&zone, "zone", "", "zone to import the records into (must already be configured)")
	c.Flags().BoolVar(&yes, "yes", false, "apply the changes without asking for confirmation")
	c.Flags().BoolVar(&dry, "dry-run", false, "show the changes without applying them")
	_ = c.MarkFlagRequired("zone")
	a.addEmergencyFlag(c)
	return func(ctx context.Context, args []string) error {
		by := a.by
		if a.reason != "" {
			by += " (" + a.reason + ")"
		}
		return a.importZone(ctx, args[0], zone, by, yes, dry)
	}
}

// importReport is the output of `dns import`.
type importReport struct {
	Zone    string            `json:"zone"`
	Skipped []string          `json:"skipped"`
	Changes []manifest.Change `json:"changes"`
	Applied bool              `json:"applied"`
	Version uint64            `json:"version"`
}

// importZone replaces the static records of a configured zone with the records in a zone file. It
// shows the changes first, and asks for confirmation unless yes is set.
func (a *app) importZone(ctx context.Context, file, zoneName, by string, yes, dry bool) error {
	raw, name, err := a.readFile(file)
	if err != nil {
		return err
	}
	cfg, spec, version, err := a.fetchZone(ctx, zoneName)
	if err != nil {
		return err
	}
	records, notes, errs := view.Import(spec, string(raw))
	if len(errs) > 0 {
		return zoneFileError(name, errs)
	}
	result := importReport{Zone: spec.Name, Skipped: []string{}, Version: version}
	for _, n := range notes {
		result.Skipped = append(result.Skipped, fmt.Sprintf("%s:%d: %s", name, n.Line, n.Msg))
	}
	// The old records are normalized first, so that the diff shows only real changes.
	spec.Records = view.Export(spec)
	old := *cfg
	old.Zones = append([]zone.ZoneSpec(nil), cfg.Zones...)
	spec.Records = records
	// Conflicts are reported before the operator is asked to confirm.
	if conflicts := view.Validate(cfg); len(conflicts) > 0 {
		text := []string{"nothing was imported, because these records conflict with the configuration:"}
		for _, f := range conflicts {
			text = append(text, "  "+f.Msg)
		}
		return errors.New(strings.Join(text, "\n"))
	}
	result.Changes = append([]manifest.Change{}, manifest.Diff(&old, cfg)...)
	isTableFormat := a.format == formatTable
	if isTableFormat {
		for _, line := range result.Skipped {
			fmt.Fprintln(newEscapingWriter(a.out), escape.Line(line))
		}
		for _, ch := range result.Changes {
			fmt.Fprintln(newEscapingWriter(a.out), escape.Line(ch.String()))
		}
	}
	changeCount := formatCount(len(result.Changes), "change")
	zoneLabel := strings.TrimSuffix(spec.Name, ".")
	switch {
	case len(result.Changes) == 0 || dry:
		return a.print(result, func(w io.Writer) {
			fmt.Fprintf(w, "%s found. Nothing was applied.\n", changeCount)
		})
	case !yes && (!isTableFormat || file == stdinName):
		return errors.New("cannot ask for confirmation. Add --yes to apply the changes, or --dry-run to preview them")
	case !yes && !a.confirmYesNo(fmt.Sprintf("Apply %s to zone %s?", changeCount, zoneLabel)):
		return errors.New("the import was not confirmed, and nothing was applied")
	}
	// Naming the zone confirms the removal of any of its DNS names.
	params := buildQuery("by", by, "confirm", zoneLabel)
	update := &witness.Config{Zones: []zone.ZoneSpec{*spec}}
	if result.Version, err = a.patchConfig(ctx, update, version, params); err != nil {
		return err
	}
	result.Applied = true
	return a.print(result, func(w io.Writer) {
		fmt.Fprintf(w, "Applied %s. The configuration is now at version %d.\n", changeCount, result.Version)
	})
}

// zoneFileError converts the errors in a zone file to configuration errors with file and line.
func zoneFileError(file string, found []dnsfailover.RecordError) error {
	var errs api.ConfigErrors
	for _, f := range found {
		errs = append(errs, api.ConfigError{File: file, Line: f.Line, Message: f.Msg})
	}
	return invalidConfigError(errs)
}
