package view

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/witness"
)

// RecordReason returns the text and the Raft log index of the latest decision that determined the
// records of a cluster, or of a pool if role is "pool". The index is 0 if that decision is no
// longer stored. A DNS trace shows them to explain why a name has its current answer.
func RecordReason(s *witness.State, name, role string) (reason string, index uint64) {
	if role == "pool" {
		if p := s.Pool(name); p != nil {
			return p.Reason, p.Index
		}
		return "", 0
	}
	decisionKinds := []string{"promoted", "reinstated", "released", "lease-lost"}
	for _, ev := range s.Events(0) {
		if ev.Cluster == name && slices.Contains(decisionKinds, ev.Kind) {
			reason = ev.Text()
			index = ev.Index
		}
	}
	return reason, index
}

// RecordSource describes where the records in a step of a DNS trace come from. It corrects the
// step's own description if static records come from a dynamic update, because an operator would
// not find those in the configuration. step.Static is the static record set that the step has used,
// or nil.
func RecordSource(s *witness.State, step *dnsfailover.TraceStep) string {
	if step.Static == nil || s.DynamicRecordsText(step.Zone) == "" {
		return step.Source
	}
	dynamic, _ := dnsfailover.ParseRecords(dnsfailover.ZoneSpec{Name: step.Zone}, s.DynamicRecordsText(step.Zone))
	i := slices.IndexFunc(dynamic, func(rs dnsfailover.RRset) bool {
		return rs.Type == step.Static.Type && absoluteName(rs.Name) == absoluteName(step.Static.Name)
	})
	switch {
	case i < 0:
		return step.Source
	case len(dynamic[i].Values) < len(step.Static.Values):
		return step.Source + ", plus values added by a dynamic update. `witnessctl events` shows which TSIG " +
			"key was used"
	}
	return strings.Replace(step.Source, "a static record from the configuration",
		"added by a dynamic update (`witnessctl events` shows which TSIG key was used)", 1)
}
