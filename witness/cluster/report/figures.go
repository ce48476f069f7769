package report

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness/cluster"
)

// Record is a run together with its figures, as the HTTP API and witnessctl show it.
type Record struct {
	*cluster.Run
	Outage float64 `json:"outage_seconds,omitempty" doc:"how long clients could not write; absent if no witness could see that"`
	Within float64 `json:"outage_within_seconds,omitempty" doc:"the outage may have been so much shorter"`
	Took   float64 `json:"took_seconds" doc:"from the first phase to the last"`
}

// NewRecord measures a run. Whoever shows a duration takes it from here.
func NewRecord(run *cluster.Run) Record {
	r := Record{Run: run, Took: length(run).Seconds()}
	if outage, within, ok := run.Outage(); ok {
		r.Outage, r.Within = outage.Seconds(), within.Seconds()
	}
	return r
}

// Records measures all of them.
func Records(runs []*cluster.Run) []Record {
	out := make([]Record, 0, len(runs))
	for _, run := range runs {
		out = append(out, NewRecord(run))
	}
	return out
}

// Sentence says how long clients could not write, or "" while that is not known.
func (r Record) Sentence() string {
	switch {
	case r.Phase(cluster.PhaseWritable) == nil || r.Phase(cluster.PhaseLastWrite) == nil:
		return ""
	case r.Blackout:
		return fmt.Sprintf("clients could not write for about %s: all witnesses were off meanwhile, and only their wall clocks tell for how long", seconds(r.Outage))
	case r.Within < 0.1:
		return fmt.Sprintf("clients could not write for %s", seconds(r.Outage))
	}
	return fmt.Sprintf("clients could not write for %s, or up to %s less", seconds(r.Outage), seconds(r.Within))
}

// Short is the outage for a table, or "-".
func (r Record) Short() string {
	if r.Sentence() == "" {
		return "-"
	}
	if r.Blackout {
		return "about " + seconds(r.Outage)
	}
	return seconds(r.Outage)
}

func seconds(s float64) string {
	if s < 600 {
		return fmt.Sprintf("%.1f s", s)
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

// length is the time from the first to the last phase.
func length(run *cluster.Run) time.Duration {
	if len(run.Phases) == 0 {
		return 0
	}
	return run.Phases[len(run.Phases)-1].At - run.Phases[0].At
}
