package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// View is what the leader decides from.
type View struct {
	recovery.View
	DrillState *State
	Drills     []Spec
	Witnesses  func() health.Health
	Health     func(cluster string) health.Health
}

// SchedulerActor is in whose name drills begin that nobody has asked for.
const SchedulerActor = "the drill scheduler"

// DueCommands returns what the leader proposes next. A command that comes too late is refused by the log.
func (v View) DueCommands() (out []entry.Command) {
	if cmd := v.watch(); cmd != nil {
		out = append(out, cmd)
	}
	var ready []*Spec
	for i := range v.Drills {
		spec := &v.Drills[i]
		if spec.Interval == "" {
			continue
		}
		if cmd, now := v.look(spec); cmd != nil {
			out = append(out, cmd)
		} else if now {
			ready = append(ready, spec)
		}
	}
	// Whose time ends first goes first; the others hear of it at the next look.
	slices.SortStableFunc(ready, func(a, b *Spec) int {
		return cmp.Compare(v.DrillState.NextOccurrence(a.Name).Until, v.DrillState.NextOccurrence(b.Name).Until)
	})
	for _, spec := range ready {
		t := v.DrillState.NextOccurrence(spec.Name)
		begin, err := v.BuildStart(spec.Name, entry.Attribution{By: SchedulerActor, Reason: fmt.Sprintf("drill %s is scheduled every %s", spec.Name, spec.Interval)})
		switch {
		case err == nil:
			begin.Version, begin.Wall = t.Version, v.Wall.UnixMilli()
			return append(out, begin)
		case err.Rule == rulePlan:
			out = append(out, v.plan(spec, t, v.Wall.Add(spec.IntervalDuration()).UnixMilli(), Failed, err.Msg))
		case t.BlockedReason == "":
			out = append(out, Announce{Drill: spec.Name, Version: t.Version, BlockedReason: err.Msg})
		}
	}
	return out
}

// look returns what the date of a drill needs, or whether its time has come.
func (v View) look(spec *Spec) (cmd entry.Command, ready bool) {
	t, now, period := v.DrillState.NextOccurrence(spec.Name), v.Wall.UnixMilli(), spec.IntervalDuration().Milliseconds()
	if t == nil {
		return v.plan(spec, &Occurrence{}, now, "", ""), false
	}
	// A clock that was set back would put the drill off in silence. Clocks drift, too: by 500 ppm at most.
	passed := v.Elapsed.Sub(t.Elapsed)
	if jump := v.Wall.Sub(time.UnixMilli(t.Wall).Add(passed)); jump.Abs() > 10*time.Minute+passed/2000 {
		next := v.plan(spec, t, t.Due+jump.Milliseconds(), "", "")
		if next.ClockJump = jump; t.From != 0 && now > t.Until {
			next.Outcome, next.Reason = Missed, "the Raft leader's clock jumped past the scheduled time"
		}
		return next, false
	}
	changed := t.ConfigVersion != v.DrillState.clusters.ConfigVersion
	switch notice := spec.AnnounceLeadTime(); {
	case t.From == 0 && (changed || now >= t.Due):
		return v.plan(spec, t, min(t.Due, now+2*period), "", ""), false
	case t.From == 0:
	case now > t.Until && t.BlockedReason != "":
		return v.plan(spec, t, t.Due, Refused, t.BlockedReason), false
	case now > t.Until:
		return v.plan(spec, t, t.Due, Missed, "the witnesses had no Raft leader, so the drill could not be announced or started before "+stamp(t.Until)), false
	case changed && now < t.From && !(t.AnnouncedAt != 0 && v.times(spec).fits(time.UnixMilli(t.From))):
		return v.plan(spec, t, min(t.Due, now+2*period), "", ""), false
	case notice > 0 && t.AnnouncedAt == 0 && now >= t.From-notice.Milliseconds():
		return Announce{Drill: spec.Name, Version: t.Version}, false
	case now >= t.From && (notice == 0 || v.Elapsed.Sub(t.AnnouncedAt) >= notice):
		if v.times(spec).fits(v.Wall) {
			return nil, true
		}
		if t.BlockedReason == "" {
			return Announce{Drill: spec.Name, Version: t.Version, BlockedReason: "a configuration change has put the scheduled time outside the drill's allowed windows. " +
				"Check the drill's `windows` and `blackout_windows`, and the change freezes"}, false
		}
	}
	return nil, false
}

// plan returns the first date from due on. A drill that was not held keeps its due, and so takes the next window.
func (v View) plan(spec *Spec, old *Occurrence, due int64, verdict, why string) Schedule {
	now := v.Wall.UnixMilli()
	t := Occurrence{Drill: spec.Name, Version: old.Version, Due: due, ConfigVersion: v.DrillState.clusters.ConfigVersion, Wall: now, Elapsed: v.Elapsed}
	from, until := v.times(spec).first(time.UnixMilli(max(due, now+spec.AnnounceLeadTime().Milliseconds())))
	switch {
	case !from.IsZero():
		t.From, t.Until = from.UnixMilli(), min(until.UnixMilli(), from.Add(min(max(spec.IntervalDuration(), time.Minute), day)).UnixMilli())
	case now >= due:
		t.Due = now + max(spec.IntervalDuration(), day).Milliseconds()
		verdict, why = cmp.Or(verdict, Missed), cmp.Or(why, fmt.Sprintf("no window in the next year has %s free for the drill. "+
			"Change the drill's `windows` or `blackout_windows`, or shorten the change freezes", spec.reserved()))
	}
	return Schedule{Occurrence: t, Outcome: verdict, Reason: why}
}

// times are those of one drill.
type times struct {
	windows []calendar.Window // none = any time
	closed  []calendar.Window
	names   []string // of closed
	takes   time.Duration
}

func (v View) times(spec *Spec) times {
	c, d := times{takes: spec.reserved()}, v.DrillState.config.RecoveryConfig()
	for _, text := range spec.Windows {
		w, _ := calendar.Parse(text) // the configuration is valid; else it is not Known
		c.windows = append(c.windows, w)
	}
	block := func(name string, texts []string) {
		for _, text := range texts {
			w, _ := calendar.Parse(text)
			c.closed, c.names = append(c.closed, w), append(c.names, name+" ("+text+")")
		}
	}
	block("a blackout window", spec.BlackoutWindows)
	own := spec.Clusters(d)
	if cl := v.DrillState.config.Cluster(spec.Cluster); cl != nil && spec.Kind == KindFenceTest { // any of its hosts may be the spare by then
		for _, m := range cl.Members {
			if spec.Host == "" || spec.Host == m.Host {
				own = append(own, slices.Collect(v.DrillState.clusters.AffectedClusterNames("", m.Host))...)
			}
		}
	}
	for _, f := range d.Freezes { // the loss of a witness is about all clusters
		if len(f.Clusters) == 0 || len(own) == 0 || slices.ContainsFunc(own, func(name string) bool { return slices.Contains(f.Clusters, name) }) {
			block("change freeze "+f.Name, f.During)
		}
	}
	return c
}

func (c times) free(t time.Time) bool {
	return (len(c.windows) == 0 || slices.ContainsFunc(c.windows, func(w calendar.Window) bool { return w.HasKnownZone() && w.Contains(t) })) &&
		!slices.ContainsFunc(c.closed, func(w calendar.Window) bool { return w.Contains(t) })
}

// while returns when free first differs from is, at the latest at limit.
func (c times) while(is bool, t, limit time.Time) time.Time {
	all := slices.Concat(c.windows, c.closed)
	for t.Before(limit) && c.free(t) == is {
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

// fits says whether a drill that begins at t is in free time until its dead-man timer has put things back.
func (c times) fits(t time.Time) bool {
	end := t.Add(c.takes)
	return c.while(true, t, end).Equal(end)
}

// first returns the first stretch from t on in which the drill may begin, a minute at least; zero times if a year has none.
func (c times) first(t time.Time) (from, until time.Time) {
	for limit := t.Add(year + 31*day); t.Before(limit); {
		from = c.while(false, t, limit)
		t = c.while(true, from, from.Add(day+c.takes))
		if until = t.Add(-c.takes); until.Sub(from) >= time.Minute {
			return from, until
		}
	}
	return time.Time{}, time.Time{}
}

// blocks names what is closed at some time of a drill that begins at t, or returns "".
func (c times) blocks(t time.Time) string {
	for i, w := range c.closed {
		if !(times{closed: []calendar.Window{w}, takes: c.takes}).fits(t) {
			return c.names[i]
		}
	}
	return ""
}
