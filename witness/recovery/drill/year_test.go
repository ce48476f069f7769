package drill_test

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the oracle does not share package calendar's zones

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

var years, seed = flag.Uint64("years", 1, "how many to play"), flag.Uint64("seed", 0, "play only this one")

const programme = `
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

// allowed is the programme once more, in other words.
func allowed(name string, at time.Time) bool {
	t := at.In(dublin)
	day, hour, utc, local := t.Weekday(), float64(t.Hour())+float64(t.Minute())/60, at.UTC().Format("20060102"), t.Format("20060102")
	if utc >= "20271218" && utc <= "20280105" || utc[:6] == "202707" || local >= "20271122" && local <= "20271130" || day == time.Wednesday && t.Hour() == 12 {
		return false
	}
	switch name {
	case "lose":
		return day == time.Sunday && hour >= 0.5 && hour < 3
	case "backup":
		return day == time.Saturday && hour >= 22 || day == time.Sunday && hour < 4
	}
	return name == "check" || day >= time.Tuesday && day <= time.Thursday && hour >= 9 && hour < 16
}

func fits(spec *drill.Spec, from time.Time, more time.Duration) bool {
	if spec.Name == "move" || spec.Name == "spare" { // to put things back
		more += spec.EffectiveTimeout()
	}
	for d := time.Duration(0); d < spec.EffectiveTimeout()+more; d += time.Minute {
		if !allowed(spec.Name, from.Add(d)) {
			return false
		}
	}
	return true
}

// judge knows only the truth and the events.
type judge struct {
	*world
	word    map[string]time.Time // by when each drill is heard of again
	warned  map[string]time.Time
	skipped map[string]time.Time // the last date that was
	count   map[string]int

	failovers int // when the last drill began
}

// expect wants the next word within a day of the first free time after the next is due.
func (j *judge) expect(spec *drill.Spec, from time.Time) {
	for from = from.Add(spec.IntervalDuration() + spec.AnnounceLeadTime()); !fits(spec, from, 2*time.Minute); {
		from = from.Add(10 * time.Minute)
	}
	j.word[spec.Name] = from.Add(26*time.Hour - j.skew)
}

func (j *judge) see(cmd entry.Command, events []entry.Event) {
	if open := j.s.OpenExecutions(); len(open) > 1 {
		j.t.Fatal(j.now, "two at once:", open[0].Drill, open[1].Drill)
	}
	if begin, ok := cmd.(drill.Start); ok {
		spec := j.s.Config.Drill(begin.Start.Execution.Drill)
		warned := j.warned[spec.Name]
		if delete(j.warned, spec.Name); !fits(spec, j.wall(), 0) || j.down != "" || spec.AnnounceLeadTime() > 0 && (warned.IsZero() || j.now.Sub(warned) < spec.AnnounceLeadTime()) {
			j.t.Fatalf("%s begins at %s, with %q down, announced at %s", spec.Name, j.wall().In(dublin), j.down, warned)
		}
	}
	if _, ok := cmd.(drill.Start); ok {
		j.failovers = j.count["failover"]
	}
	if _, ok := cmd.(drill.Finish); ok && j.failovers == j.count["failover"] && (j.s.Host("n").Fenced || j.s.Host("s").Fenced) {
		j.t.Fatal(j.now, "a drill leaves a host off:", events)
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
		spec, from := j.s.Config.Drill(strings.Fields(ev.Text())[1]), j.wall()
		switch what {
		case "warning":
			j.warned[spec.Name] = j.now
		case "planned", "blocked":
		case drill.Skipped:
			j.skipped[spec.Name] = time.UnixMilli(j.s.Drills.Result(ev.Index).ScheduledAt).Add(-j.skew)
			fallthrough
		default:
			must.Equal(j.t, ev.Severity == entry.SeverityAlert, what != drill.Passed && what != drill.Skipped, ev.Text())
			if skipped := j.skipped[spec.Name].Add(j.skew); skipped.After(from) {
				from = skipped
			}
			j.expect(spec, from)
		}
	}
}

// A year with all that can go wrong: no drill touches a blocked time, begins beside a fault or unannounced, and none is missed in silence.
func TestAYear(t *testing.T) {
	count := map[string]int{}
	memlog.RunSeeds(t, *seed, *years, func(seed uint64) {
		w, r := newWorld(t, programme), rand.New(rand.NewPCG(seed, 22))
		j := &judge{w, map[string]time.Time{}, map[string]time.Time{}, map[string]time.Time{}, count, 0}
		for i := range w.s.Config.Drills {
			j.expect(&w.s.Config.Drills[i], w.now)
		}
		w.see = j.see
		for mend := w.now; w.now.Year() == 2027; {
			step, odds := time.Duration(1+r.IntN(1200))*time.Second, 6000
			if w.s.Drills.Running != nil || w.s.HasPendingWork() {
				step, odds = 5*time.Second, 1500
			}
			if w.now.After(mend) {
				w.down, w.deaf, w.outage = "", false, time.Second
				if j.mishap(r, r.IntN(odds)) {
					mend = w.now.Add(time.Duration(r.IntN(48*60)) * time.Minute)
				}
			}
			w.turn(step)
			for _, m := range []string{"n", "s"} { // a person tidies up after a failover
				if w.s.Host(m).Fenced && w.s.Drills.Running == nil && !w.s.HasPendingWork() {
					w.must(cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestFenceOn, Host: m, By: "anna", Reason: "mended"}})
				}
			}
			for name, by := range j.word {
				if w.now.After(by) && w.s.Drills.Running == nil {
					if w.turn(time.Second); w.now.After(j.word[name]) && w.s.Drills.Running == nil {
						t.Fatalf("%s: no word of %s, which was wanted by %s: %+v", w.now, name, by, w.s.Drills.NextOccurrence(name))
					}
				}
			}
		}
		memlog.RoundTripState(t, w.s)
	})
	t.Log(count)
	for _, what := range []string{drill.Passed, drill.Failed, drill.Missed, drill.Refused, "clock"} {
		if count[what] == 0 && *seed == 0 {
			t.Error("the years are too kind: never", what)
		}
	}
}

// mishap lets something happen at a few throws, and says whether that lasts.
func (j *judge) mishap(r *rand.Rand, throw int) (lasts bool) {
	c := j.s.Cluster("db")
	spare := map[string]string{"n": "s", "s": "n"}[c.Primary]
	whole := j.leases[spare] != 0 && !c.LacksLivePrimary()
	switch throw {
	case 0, 1, 2:
		j.leaderless(time.Duration(1+r.IntN(10)) * time.Second)
	case 3, 4:
		j.leaderless(time.Duration(r.IntN(72*60)) * time.Minute)
	case 5:
		j.skew = time.Duration(r.IntN(2)*(r.IntN(21)-10)) * 97 * time.Hour
	case 6:
		j.down = "w2"
	case 7:
		if whole {
			j.down = spare
			j.stop(spare)
		}
	case 8:
		j.deaf = true
	case 9:
		j.outage = 9 * time.Second
	case 10:
		if whole {
			j.count["failover"]++
			j.stop(c.Primary)
		}
	case 11:
		if whole {
			j.handOver(spare)
		}
	case 12:
		_ = j.do(witness.Configure{Config: *j.s.Config})
	case 13:
		_ = j.do(drill.Skip{Drill: j.s.Config.Drills[r.IntN(6)].Name, By: "anna", Reason: "busy"})
	case 14:
		if run := j.s.Drills.Running; run != nil {
			_ = j.do(recovery.Abort{Execution: run.Execution, Rollback: r.IntN(2) == 0, By: "anna", Reason: "no"})
		}
	case 15:
		j.s = memlog.RoundTripState(j.t, j.s)
	}
	return throw >= 6 && throw <= 9
}
