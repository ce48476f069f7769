package view

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// Warnings returns the static records of a configuration without faults that lead nowhere: to a name which
// would lie in one of its zones, and does not exist there. A program may still write that name.
func Warnings(cfg *witness.Config) []host.ValidationError {
	if !slices.ContainsFunc(cfg.Zones, func(z zone.ZoneSpec) bool { return z.Records != "" }) {
		return nil
	}
	s, _, _ := witness.New().Apply(entry.Entry{Index: 1, Term: 1, Cmd: witness.Configure{Config: *cfg}})
	view, _ := new(Builder).View(s) // its faults are those of Check
	misses := view.MissingNameFunc()
	var out []host.ValidationError
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		for _, lead := range dnsfailover.References(spec(z), z.Records) {
			if misses(lead.Target) {
				out = append(out, host.ValidationError{
					Path: fmt.Sprintf("zones[%d].records", i), Line: lead.Line,
					Msg: fmt.Sprintf("%s %s points to %s, which does not exist. Check the spelling. "+
						"If the name belongs to a cluster or a pool, check that it is configured", lead.Name, lead.Type, lead.Target),
				})
			}
		}
	}
	return out
}
