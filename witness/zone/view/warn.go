package view

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// Warnings returns a warning for each static record that points to a nonexistent name in one of the
// configured zones. These are not errors, because a dynamic update may still create the name. The
// configuration must be valid.
func Warnings(cfg *witness.Config) []host.ValidationError {
	if !slices.ContainsFunc(cfg.Zones, func(z zone.ZoneSpec) bool { return z.Records != "" }) {
		return nil
	}
	s, _ := witness.New().WithConfig(cfg)
	view, _ := new(Builder).View(s) // Validate reports these errors.
	isMissing := view.MissingNameFunc()
	var out []host.ValidationError
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		for _, ref := range dnsfailover.References(convertZoneSpec(z), z.Records) {
			if isMissing(ref.Target) {
				out = append(out, host.ValidationError{
					Path: fmt.Sprintf("zones[%d].records", i), Line: ref.Line,
					Msg: fmt.Sprintf("%s %s points to %s, which does not exist. Check the spelling. "+
						"If the target is the DNS name of a cluster or pool, "+
						"check that this cluster or pool is configured",
						ref.Name, ref.Type, ref.Target),
				})
			}
		}
	}
	return out
}
