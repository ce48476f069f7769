package sim

import "fmt"

// Summary holds the totals of several reports.
type Summary struct {
	Report
	Schedules   int
	FailedSeeds []uint64 // The seeds of the runs that had violations.
}

// counter is one number in a report, with the label that follows it in a summary.
type counter struct {
	value *int
	label string
}

func (r *Report) counters() []counter {
	return []counter{
		{&r.Entries, "entries"},
		{&r.Elections, "elections"},
		{&r.Promotions, "promotions"},
		{&r.Fences, "confirmed power-offs"},
		{&r.FencesByPDU, "of them by PDUs"},
		{&r.PowerRequests, "requested actions"},
		{&r.Reboots, "reboots"},
		{&r.BlockedFailovers, "blocked failovers"},
		{&r.LeaseCheckpoints, "lease checkpoints"},
		{&r.LateReleases, "late releases"},
		{&r.Commits, "commits"},
		{&r.BySync, "promotions on synchronous replication"},
		{&r.ByQuorum, "of them with quorum commit"},
		{&r.ByWatchdog, "promotions on a watchdog"},
		{&r.Assumed, "promotions on an assumption"},
		{&r.Executions, "executions"},
		{&r.Forbidden, "forbidden requests"},
		{&r.ClonedHosts, "copied hosts"},
		{&r.FoundRunning, "fenced hosts found running"},
		{&r.Failsafes, "entries into failsafe mode"},
		{&r.Reinstated, "reinstated leases"},
	}
}

// Add adds a report to the totals.
func (s *Summary) Add(r Report) {
	s.Schedules++
	s.Steps += r.Steps
	s.Time += r.Time
	totals := s.counters()
	for i, c := range r.counters() {
		*totals[i].value += *c.value
	}
	if len(r.Violations) > 0 {
		s.FailedSeeds = append(s.FailedSeeds, r.Seed)
	}
}

// String returns the summary in one line, without the counters that are zero.
func (s Summary) String() string {
	text := fmt.Sprintf("%d schedules, %d steps, %.0f h simulated:", s.Schedules, s.Steps, s.Time.Hours())
	for _, c := range s.counters() {
		if *c.value > 0 {
			text += fmt.Sprintf(" %d %s,", *c.value, c.label)
		}
	}
	return fmt.Sprintf("%s %d schedules with violations", text, len(s.FailedSeeds))
}
