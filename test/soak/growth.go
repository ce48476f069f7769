package soak

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/test/lab"
)

const (
	// warmUp is the time after the start of a process in which its samples are ignored.
	warmUp = 5 * time.Minute
	// minSamples is the least number of samples from which a trend is derived.
	minSamples = 36
)

// resource is something that a witness could leak.
type resource struct {
	name string
	// tolerance is the increase between the first and the last third of a series that counts as flat.
	tolerance float64
}

// The tolerance for the disk allows for a few segments of the Raft log, and for the audit log.
var resources = [...]resource{
	{"heap_goal_mib", 8},
	{"go_runtime_mib", 12},
	{"resident_mib", 12},
	{"goroutines", 15},
	{"file_descriptors", 10},
	{"disk_mib", 6},
}

// sample is the resource use of one witness process at one time.
type sample struct {
	at      time.Time
	process string // process differs after each restart.
	role    string // role is "leader" or "follower".
	values  [len(resources)]float64
}

// trend describes the use of one resource by one process in one Raft role.
type trend struct {
	resource
	series string
	span   time.Duration
	// levels has the lower quartile of each third of the samples. A leak raises it, whereas the peaks
	// during faults do not.
	levels [3]float64
}

func (t trend) String() string {
	return fmt.Sprintf("%s of %s over %s: %.1f", t.name, t.series, t.span.Round(time.Second), t.levels)
}

// checkFlat returns an error if the use has grown by more than the tolerance, and has not leveled off.
func (t trend) checkFlat() error {
	total, recent := t.levels[2]-t.levels[0], t.levels[2]-t.levels[1]
	if total > t.tolerance && recent > t.tolerance/4 {
		return fmt.Errorf("resource use grows: %s", t)
	}
	return nil
}

// findTrends returns the trends of all series with enough samples. Samples of different processes
// are never compared, because a restart would hide a leak. Neither are samples of different roles,
// because a leader needs more of everything.
func findTrends(samples []sample) (trends []trend) {
	started, series := map[string]time.Time{}, map[string][]sample{}
	for _, s := range samples {
		if started[s.process].IsZero() {
			started[s.process] = s.at
		}
		if s.at.Sub(started[s.process]) >= warmUp {
			name := s.process + " as " + s.role
			series[name] = append(series[name], s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(series)) {
		all, n := series[name], len(series[name])
		if n < minSamples {
			continue
		}
		for i, r := range resources {
			t := trend{resource: r, series: name, span: all[n-1].at.Sub(all[0].at)}
			values := lab.Map(all, func(s sample) float64 { return s.values[i] })
			for third := range t.levels {
				t.levels[third] = lab.Percentile(values[third*n/3:(third+1)*n/3], 25)
			}
			trends = append(trends, t)
		}
	}
	return trends
}
