package metrics

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// putDrills exports the last success, the next deadline and any unaccepted failure of each drill,
// which is a scheduled test of recovery. The state has times in milliseconds, and the metrics use
// seconds.
func putDrills(put sink, s *witness.State) {
	passed := map[string]int64{}
	for _, r := range s.Drills.Results("") {
		if r.Outcome == drill.Passed {
			passed[r.Drill] = r.Wall / 1000
		}
	}
	for _, spec := range s.Config.Drills {
		put("drill_last_success_timestamp_seconds", float64(passed[spec.Name]), spec.Name, spec.Kind)
		// From is 0 until a start time has been chosen. Until is the latest start time.
		if t := s.Drills.NextOccurrence(spec.Name); t != nil && t.From != 0 {
			put("drill_deadline_timestamp_seconds", float64(t.Until/1000), spec.Name)
		}
	}
	for _, r := range s.Drills.UnacceptedFailures() {
		put("drill_failed", 1, r.Drill, r.Outcome)
	}
}
