package drill_test

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // The test does not rely on the zone data of package calendar.

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

var years, seed = flag.Uint64("years", 1, "how many to play"), flag.Uint64("seed", 0, "play only this one")

const yearConfig = `
freezes: [{name: sale, during: ["2027-11-22..2027-11-30 Europe/Dublin", "Wed 12:00-13:00 Europe/Dublin"], clusters: [db]}]
drills:
  - {name: move, kind: switchover, cluster: db, interval: 14d, windows: [&office "Tue-Thu 09:00-16:00 Europe/Dublin"], blackout_windows: &holidays ["2027-12-18..2028-01-05", "2027-07-01..2027-07-31"]}
  - {name: spare, kind: fence-test, cluster: db, duration: 1m, interval: 7d, windows: [*office], blackout_windows: *holidays}
  - {name: lose, kind: witness-loss, interval: 7d, announce_before: 1h, windows: ["Sun 00:30-03:00 Europe/Dublin"], blackout_windows: *holidays}
  - {name: backup, kind: restore, cluster: db, host: scratch, interval: 7d, windows: ["Sat 22:00-04:00 Europe/Dublin"], blackout_windows: *holidays}
  - {name: page, kind: alert, cluster: db, interval: 30d, windows: [*office], blackout_windows: *holidays}
  - {name: check, kind: dry-run, cluster: db, interval: 1d, blackout_windows: *holidays}
`

var dublin, _ = time.LoadLocation("Europe/Dublin")

// isAllowedAt reports whether a drill may run at a time. It restates the windows of yearConfig
// independently of package calendar.
func isAllowedAt(name string, at time.Time) bool {
	t := at.In(dublin)
	day := t.Weekday()
	hour := float64(t.Hour()) + float64(t.Minute())/60
	utcDate := at.UTC().Format("20060102")
	localDate := t.Format("20060102")
	isHoliday := utcDate >= "20271218" && utcDate <= "20280105" || utcDate[:6] == "202707"
	isSaleWeek := localDate >= "20271122" && localDate <= "20271130"
	isWeeklyFreeze := day == time.Wednesday && t.Hour() == 12
	if isHoliday || isSaleWeek || isWeeklyFreeze {
		return false
	}
	switch name {
	case "lose":
		return day == time.Sunday && hour >= 0.5 && hour < 3
	case "backup":
		isSaturdayNight := day == time.Saturday && hour >= 22
		isSundayMorning := day == time.Sunday && hour < 4
		return isSaturdayNight || isSundayMorning
	}
	isOfficeDay := day >= time.Tuesday && day <= time.Thursday
	isOfficeHour := hour >= 9 && hour < 16
	return name == "check" || isOfficeDay && isOfficeHour
}

// fitsWindows reports whether a drill that starts at from is allowed for all of its timeout plus
// margin.
func fitsWindows(spec *drill.Spec, from time.Time, margin time.Duration) bool {
	if spec.Name == "move" || spec.Name == "spare" { // These drills need as much time again to be undone.
		margin += spec.EffectiveTimeout()
	}
	for d := time.Duration(0); d < spec.EffectiveTimeout()+margin; d += time.Minute {
		if !isAllowedAt(spec.Name, from.Add(d)) {
			return false
		}
	}
	return true
}

// yearChecker checks the scheduler from outside, using the true time and the emitted events. Its
// maps are keyed by the name of the drill, except for count.
type yearChecker struct {
	*world
	eventDeadlines map[string]time.Time // eventDeadlines holds the time by which the next result must appear.
	announcedAt    map[string]time.Time
	lastSkipped    map[string]time.Time // lastSkipped holds the start time of the last skipped run.
	// count holds the number of events of each kind.
	count map[string]int

	failovers int // failovers is the number of failovers before the last drill started.
}

// setEventDeadline requires the next result of a drill within about a day of the first free time
// after the drill is due again.
func (j *yearChecker) setEventDeadline(spec *drill.Spec, from time.Time) {
	for from = from.Add(spec.IntervalDuration() + spec.AnnounceLeadTime()); !fitsWindows(spec, from, 2*time.Minute); {
		from = from.Add(10 * time.Minute)
	}
	j.eventDeadlines[spec.Name] = from.Add(26*time.Hour - j.skew)
}

// checkEntry checks an applied command and its events. At most one execution may run, a drill must
// start at an allowed time after its announcement, and it must leave no host powered off.
func (j *yearChecker) checkEntry(cmd entry.Command, events []entry.Event) {
	if open := j.state.OpenExecutions(); len(open) > 1 {
		j.t.Fatal(j.now, "two at once:", open[0].Drill, open[1].Drill)
	}
	if begin, ok := cmd.(drill.Start); ok {
		spec := j.state.Config.Drill(begin.Start.Execution.Drill)
		warned := j.announcedAt[spec.Name]
		delete(j.announcedAt, spec.Name)
		leadTime := spec.AnnounceLeadTime()
		lacksNotice := leadTime > 0 && (warned.IsZero() || j.now.Sub(warned) < leadTime)
		if !fitsWindows(spec, j.leaderWallTime(), 0) || j.down != "" || lacksNotice {
			j.t.Fatalf("%s started when it was not allowed: at %s, with %q down, announced at %s",
				spec.Name, j.leaderWallTime().In(dublin), j.down, warned)
		}
	}
	if _, ok := cmd.(drill.Start); ok {
		j.failovers = j.count["failover"]
	}
	if _, ok := cmd.(drill.Finish); ok && j.failovers == j.count["failover"] {
		if j.state.Host("n").Fenced || j.state.Host("s").Fenced {
			j.t.Fatal(j.now, "a drill leaves a host off:", events)
		}
	}
	for _, ev := range events {
		what, ok := strings.CutPrefix(ev.Kind, "drill-")
		if !ok {
			continue
		}
		j.count[what]++
		if *seed != 0 {
			j.t.Log(j.now.Format(time.DateTime), ev.Text())
		}
		spec, from := j.state.Config.Drill(strings.Fields(ev.Text())[1]), j.leaderWallTime()
		switch what {
		case "warning":
			j.announcedAt[spec.Name] = j.now
		case "planned", "blocked":
		case drill.Skipped:
			j.lastSkipped[spec.Name] = time.UnixMilli(j.state.Drills.Result(ev.Index).ScheduledAt).Add(-j.skew)
			fallthrough
		default:
			must.Equal(j.t, ev.Severity == entry.SeverityAlert, what != drill.Passed && what != drill.Skipped,
				ev.Text())
			if skipped := j.lastSkipped[spec.Name].Add(j.skew); skipped.After(from) {
				from = skipped
			}
			j.setEventDeadline(spec, from)
		}
	}
}

// TestSimulatedYearOfDrills simulates a year with random faults. No drill may overlap a blocked
// period, start during a fault, start unannounced, or be missed without an event.
func TestSimulatedYearOfDrills(t *testing.T) {
	count := map[string]int{}
	memlog.RunSeeds(t, *seed, *years, func(seed uint64) {
		w, random := newWorld(t, yearConfig), rand.New(rand.NewPCG(seed, 22))
		checker := &yearChecker{w, map[string]time.Time{}, map[string]time.Time{}, map[string]time.Time{}, count, 0}
		for i := range w.state.Config.Drills {
			checker.setEventDeadline(&w.state.Config.Drills[i], w.now)
		}
		w.onApplied = checker.checkEntry
		for repairAt := w.now; w.now.Year() == 2027; {
			step, odds := time.Duration(1+random.IntN(1200))*time.Second, 6000
			if w.state.Drills.Running != nil || w.state.HasPendingWork() {
				step, odds = 5*time.Second, 1500
			}
			if w.now.After(repairAt) {
				w.down = ""
				w.unresponsive = false
				w.outage = time.Second
				if checker.injectFault(random, random.IntN(odds)) {
					repairAt = w.now.Add(time.Duration(random.IntN(48*60)) * time.Minute)
				}
			}
			w.runRound(step)
			for _, m := range []string{"n", "s"} { // An operator powers the fenced host on after a failover.
				if w.state.Host(m).Fenced && w.state.Drills.Running == nil && !w.state.HasPendingWork() {
					w.mustApply(cluster.RequestCmd{
						Request: cluster.Request{Kind: cluster.RequestFenceOn, Host: m, By: "anna", Reason: "mended"},
					})
				}
			}
			for name, deadline := range checker.eventDeadlines {
				if w.now.After(deadline) && w.state.Drills.Running == nil {
					w.runRound(time.Second)
					if w.now.After(checker.eventDeadlines[name]) && w.state.Drills.Running == nil {
						t.Fatalf("%s: no event for %s, which was due by %s: %+v",
							w.now, name, deadline, w.state.Drills.NextOccurrence(name))
					}
				}
			}
		}
		memlog.RoundTripState(t, w.state)
	})
	t.Log(count)
	for _, what := range []string{drill.Passed, drill.Failed, drill.Missed, drill.Refused, "clock"} {
		if count[what] == 0 && *seed == 0 {
			t.Error("the years are too kind: never", what)
		}
	}
}

// injectFault causes the fault or operator action that the random number roll selects. Most values
// select nothing. It reports whether the fault lasts until the caller repairs it.
func (j *yearChecker) injectFault(r *rand.Rand, roll int) (needsRepair bool) {
	c := j.state.Cluster("db")
	spare := map[string]string{"n": "s", "s": "n"}[c.Primary]
	bothMembersUp := j.leases[spare] != 0 && !c.LacksLivePrimary()
	switch roll {
	case 0, 1, 2:
		j.advanceWithoutLeader(time.Duration(1+r.IntN(10)) * time.Second)
	case 3, 4:
		j.advanceWithoutLeader(time.Duration(r.IntN(72*60)) * time.Minute)
	case 5:
		j.skew = time.Duration(r.IntN(2)*(r.IntN(21)-10)) * 97 * time.Hour
	case 6:
		j.down = "w2"
	case 7:
		if bothMembersUp {
			j.down = spare
			j.stopMember(spare)
		}
	case 8:
		j.unresponsive = true
	case 9:
		j.outage = 9 * time.Second
	case 10:
		if bothMembersUp {
			j.count["failover"]++
			j.stopMember(c.Primary)
		}
	case 11:
		if bothMembersUp {
			j.switchOver(spare)
		}
	case 12:
		_ = j.apply(witness.Configure{Config: *j.state.Config})
	case 13:
		_ = j.apply(drill.Skip{Drill: j.state.Config.Drills[r.IntN(6)].Name, By: "anna", Reason: "busy"})
	case 14:
		if run := j.state.Drills.Running; run != nil {
			_ = j.apply(recovery.Abort{Execution: run.Execution, Rollback: r.IntN(2) == 0, By: "anna", Reason: "no"})
		}
	case 15:
		j.state = memlog.RoundTripState(j.t, j.state)
	}
	return roll >= 6 && roll <= 9
}
