package view

import (
	"fmt"
	"slices"

	"quorate/dnsfailover"
	"quorate/witness"
)

// Warnings returns the static records of a configuration without faults that lead nowhere: to a name which
// would lie in one of its zones, and does not exist there. A program may still write that name.
func Warnings(cfg *witness.Config) []witness.Fault {
	if !slices.ContainsFunc(cfg.Zones, func(z witness.ZoneSpec) bool { return z.Records != "" }) {
		return nil
	}
	s, _, _ := witness.New().Apply(witness.Entry{Index: 1, Term: 1, Cmd: witness.Configure{Config: *cfg}})
	view, _ := new(Builder).View(s) // its faults are those of Check
	misses := view.Misses()
	var out []witness.Fault
	for i := range cfg.Zones {
		z := &cfg.Zones[i]
		for _, lead := range dnsfailover.Leads(spec(z), z.Records) {
			if misses(lead.Target) {
				out = append(out, witness.Fault{
					Path: fmt.Sprintf("zones[%d].records", i), Line: lead.Line,
					Msg: fmt.Sprintf("%s %s leads to %s, which does not exist: is it misspelt, or its cluster or pool not declared?", lead.Name, lead.Type, lead.Target),
				})
			}
		}
	}
	return out
}
