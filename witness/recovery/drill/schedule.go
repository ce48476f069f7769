package drill

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// View holds everything from which the Raft leader decides about drills: the replicated state, the
// leader's clocks, and the current health of the witnesses and of each cluster.
type View struct {
	recovery.View
	DrillState *State
	Drills     []Spec
	Witnesses  func() health.Health
	Health     func(cluster string) health.Health
}

// SchedulerActor is the author that is recorded for drills that start or abort automatically.
const SchedulerActor = "the drill scheduler"

// DueCommands returns the commands that the leader should propose now to supervise the running
// drill, to maintain the schedule, and to start at most one due drill. It changes no state. The
// state machine rejects a command that is outdated by the time it is applied.
func (v View) DueCommands() (out []entry.Command) {
	if cmd := v.superviseRunningDrill(); cmd != nil {
		out = append(out, cmd)
	}
	var ready []*Spec
	for i := range v.Drills {
		spec := &v.Drills[i]
		if spec.Interval == "" {
			continue
		}
		if cmd, isReady := v.checkOccurrence(spec); cmd != nil {
			out = append(out, cmd)
		} else if isReady {
			ready = append(ready, spec)
		}
	}
	// The drill with the earliest deadline starts first. The next call reports the others as
	// blocked.
	slices.SortStableFunc(ready, func(a, b *Spec) int {
		return cmp.Compare(v.DrillState.NextOccurrence(a.Name).Until, v.DrillState.NextOccurrence(b.Name).Until)
	})
	for _, spec := range ready {
		occurrence := v.DrillState.NextOccurrence(spec.Name)
		start, err := v.BuildStart(spec.Name, entry.Attribution{
			By:     SchedulerActor,
			Reason: fmt.Sprintf("drill %s is scheduled every %s", spec.Name, spec.Interval),
		})
		switch {
		case err == nil:
			start.Version, start.Wall = occurrence.Version, v.Wall.UnixMilli()
			return append(out, start)
		case err.Rule == rulePlan:
			// The dry run has done its job by finding a problem, so it fails instead of waiting.
			nextDue := v.Wall.Add(spec.IntervalDuration()).UnixMilli()
			out = append(out, v.buildSchedule(spec, occurrence, nextDue, Failed, err.Msg))
		case occurrence.BlockedReason == "":
			out = append(out, Announce{Drill: spec.Name, Version: occurrence.Version, BlockedReason: err.Msg})
		}
	}
	return out
}

// checkOccurrence returns the command that a drill's next occurrence needs now, if any: a new
// schedule, an announcement, or a report that the drill is blocked. If the drill should start now,
// it returns no command and ready is true.
//
// An occurrence is a scheduled run. Due is when the drill's interval calls for it, and it must
// start between From and Until. From is 0 if no start time has been chosen. Wall and Elapsed are
// the readings of the wall clock and of the log's clock when it was scheduled.
func (v View) checkOccurrence(spec *Spec) (cmd entry.Command, ready bool) {
	occurrence := v.DrillState.NextOccurrence(spec.Name)
	now := v.Wall.UnixMilli()
	interval := spec.IntervalDuration().Milliseconds()
	if occurrence == nil {
		return v.buildSchedule(spec, &Occurrence{}, now, "", ""), false
	}
	// A wall clock that was set back would postpone the drill unnoticed, so a jump shifts the
	// schedule. The tolerance allows for a clock drift of 500 ppm.
	elapsed := v.Elapsed.Sub(occurrence.Elapsed)
	if jump := v.Wall.Sub(time.UnixMilli(occurrence.Wall).Add(elapsed)); jump.Abs() > 10*time.Minute+elapsed/2000 {
		next := v.buildSchedule(spec, occurrence, occurrence.Due+jump.Milliseconds(), "", "")
		next.ClockJump = jump
		if occurrence.From != 0 && now > occurrence.Until {
			next.Outcome = Missed
			next.Reason = "the Raft leader's clock jumped past the scheduled time"
		}
		return next, false
	}
	configChanged := occurrence.ConfigVersion != v.DrillState.clusters.ConfigVersion
	switch leadTime := spec.AnnounceLeadTime(); {
	case occurrence.From == 0 && (configChanged || now >= occurrence.Due):
		return v.buildSchedule(spec, occurrence, min(occurrence.Due, now+2*interval), "", ""), false
	case occurrence.From == 0:
		// No start time has been chosen, and it is too early to search again.
	case now > occurrence.Until && occurrence.BlockedReason != "":
		return v.buildSchedule(spec, occurrence, occurrence.Due, Refused, occurrence.BlockedReason), false
	case now > occurrence.Until:
		return v.buildSchedule(spec, occurrence, occurrence.Due, Missed, "the drill could not be announced or "+
			"started before "+formatWallTime(occurrence.Until)+". The witnesses had no Raft leader"), false
	case configChanged && now < occurrence.From && !v.canKeepAnnouncedTime(spec, occurrence):
		return v.buildSchedule(spec, occurrence, min(occurrence.Due, now+2*interval), "", ""), false
	case leadTime > 0 && occurrence.AnnouncedAt == 0 && now >= occurrence.From-leadTime.Milliseconds():
		return Announce{Drill: spec.Name, Version: occurrence.Version}, false
	case now >= occurrence.From && (leadTime == 0 || v.Elapsed.Sub(occurrence.AnnouncedAt) >= leadTime):
		if v.availabilityOf(spec).canStartAt(v.Wall) {
			return nil, true
		}
		if occurrence.BlockedReason == "" {
			return Announce{
				Drill:   spec.Name,
				Version: occurrence.Version,
				BlockedReason: "the configuration has changed, and no longer allows the drill at its scheduled time. " +
					"Check the drill's `windows` and `blackout_windows`, and look for a change freeze",
			}, false
		}
	}
	return nil, false
}

// canKeepAnnouncedTime reports whether an occurrence has been announced and its start time is still
// allowed. A configuration change does not move such an occurrence.
func (v View) canKeepAnnouncedTime(spec *Spec, occurrence *Occurrence) bool {
	return occurrence.AnnouncedAt != 0 && v.availabilityOf(spec).canStartAt(time.UnixMilli(occurrence.From))
}

// buildSchedule returns the command that replaces the occurrence old with the first possible one at
// or after due (Unix milliseconds), leaving time for the announcement. outcome and reason are
// empty, or record why the drill did not run at old. Callers keep the due time of a missed or
// refused drill, so that it takes the next window. If the drill is due and no window is free, the
// run counts as missed and the search is repeated later.
func (v View) buildSchedule(spec *Spec, old *Occurrence, due int64, outcome, reason string) Schedule {
	now := v.Wall.UnixMilli()
	next := Occurrence{
		Drill:         spec.Name,
		Version:       old.Version,
		Due:           due,
		ConfigVersion: v.DrillState.clusters.ConfigVersion,
		Wall:          now,
		Elapsed:       v.Elapsed,
	}
	earliest := max(due, now+spec.AnnounceLeadTime().Milliseconds())
	from, until := v.availabilityOf(spec).firstStartRange(time.UnixMilli(earliest))
	switch {
	case !from.IsZero():
		// The drill must start within its interval, but has at least a minute and at most a day.
		maxDelay := min(max(spec.IntervalDuration(), time.Minute), day)
		next.From = from.UnixMilli()
		next.Until = min(until.UnixMilli(), from.Add(maxDelay).UnixMilli())
	case now >= due:
		next.Due = now + max(spec.IntervalDuration(), day).Milliseconds()
		if outcome == "" {
			outcome = Missed
		}
		if reason == "" {
			reason = fmt.Sprintf("the drill needs %s, but no allowed window in the next year is that long. Change "+
				"the drill's `windows` or `blackout_windows`, or shorten a change freeze",
				spec.reservedTime())
		}
	}
	return Schedule{Occurrence: next, Outcome: outcome, Reason: reason}
}

// availability describes when one drill may run.
type availability struct {
	windows []calendar.Window // windows are the allowed periods. If there are none, any time is allowed.
	// blocked are the blackout windows and change freezes.
	blocked      []calendar.Window
	blockedNames []string // blockedNames describes each element of blocked for messages.
	// reserved is how long the time must stay free after the start.
	reserved time.Duration
}

// availabilityOf collects a drill's windows, its blackout windows, and the change freezes of all
// clusters that the drill can affect.
func (v View) availabilityOf(spec *Spec) availability {
	result := availability{reserved: spec.reservedTime()}
	specs := v.DrillState.config.RecoveryConfig()
	for _, text := range spec.Windows {
		// The configuration has been validated. An invalid window would have no known zone, and so
		// would allow no time.
		w, _ := calendar.Parse(text)
		result.windows = append(result.windows, w)
	}
	addBlocked := func(name string, texts []string) {
		for _, text := range texts {
			w, _ := calendar.Parse(text)
			result.blocked = append(result.blocked, w)
			result.blockedNames = append(result.blockedNames, name+" ("+text+")")
		}
	}
	addBlocked("a blackout window", spec.BlackoutWindows)
	affected := spec.Clusters(specs)
	clusterSpec := v.DrillState.config.Cluster(spec.Cluster)
	if clusterSpec != nil && spec.Kind == KindFenceTest {
		// Any host of the cluster may be a replica when the drill starts, and powering it off
		// affects all clusters on that host.
		for _, m := range clusterSpec.Members {
			if spec.Host == "" || spec.Host == m.Host {
				affected = append(affected, slices.Collect(v.DrillState.clusters.AffectedClusterNames("", m.Host))...)
			}
		}
	}
	if cfg := v.DrillState.config; isNetworkKind(spec.Kind) {
		affected, _ = findAffected(cfg.ServiceGraph(), spec.SelectedClusters(cfg))
	}
	for _, freeze := range specs.Freezes {
		// A freeze without clusters covers all of them. A drill without clusters, such as a witness
		// loss, affects all of them.
		isGlobal := len(freeze.Clusters) == 0 || len(affected) == 0
		isFrozen := func(name string) bool { return slices.Contains(freeze.Clusters, name) }
		if isGlobal || slices.ContainsFunc(affected, isFrozen) {
			addBlocked("change freeze "+freeze.Name, freeze.During)
		}
	}
	return result
}

// isFree reports whether t is in an allowed window and in no blocked period. A window with an
// unknown time zone allows no time, and a blocked period with an unknown time zone blocks all time.
func (c availability) isFree(t time.Time) bool {
	allows := func(w calendar.Window) bool { return w.HasKnownZone() && w.Contains(t) }
	if len(c.windows) > 0 && !slices.ContainsFunc(c.windows, allows) {
		return false
	}
	return !slices.ContainsFunc(c.blocked, func(w calendar.Window) bool { return w.Contains(t) })
}

// advanceWhile returns the first time from t on at which c.isFree differs from the parameter
// isFree. The search stops at limit.
func (c availability) advanceWhile(isFree bool, t, limit time.Time) time.Time {
	all := slices.Concat(c.windows, c.blocked)
	for t.Before(limit) && c.isFree(t) == isFree {
		next := limit
		for _, w := range all {
			if edge := w.NextBoundary(t); edge.Before(next) {
				next = edge
			}
		}
		t = next
	}
	return t
}

// canStartAt reports whether all of the reserved time after t is free. The reserved time covers the
// drill's timeout and the undoing of the drill.
func (c availability) canStartAt(t time.Time) bool {
	end := t.Add(c.reserved)
	return c.advanceWhile(true, t, end).Equal(end)
}

// firstStartRange returns the first range of possible start times from t on that is at least a
// minute long. It returns zero times if there is none within about 13 months.
func (c availability) firstStartRange(t time.Time) (from, until time.Time) {
	for limit := t.Add(year + 31*day); t.Before(limit); {
		from = c.advanceWhile(false, t, limit)
		t = c.advanceWhile(true, from, from.Add(day+c.reserved))
		if until = t.Add(-c.reserved); until.Sub(from) >= time.Minute {
			return from, until
		}
	}
	return time.Time{}, time.Time{}
}

// checkNotBlocked returns an error whose text names a blackout window or change freeze that a drill
// starting at t would overlap. It ignores the allowed windows. The error is the reason for which
// the start of the drill is refused.
func (c availability) checkNotBlocked(t time.Time) error {
	for i, w := range c.blocked {
		single := availability{blocked: []calendar.Window{w}, reserved: c.reserved}
		if !single.canStartAt(t) {
			return errors.New(c.blockedNames[i])
		}
	}
	return nil
}
