package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// View is what alerts are concluded from.
type View struct {
	State *State
	Config
	Now  entry.Time // the elapsed time of the log, or any other that never steps
	Wall time.Time  // for hours and windows
}

// Tracker remembers since when each condition holds, which is no part of the state: what does not last costs no entry. Its
// zero value is ready. It is not safe for concurrent use.
type Tracker struct {
	present []Condition          // at the last look
	order   []*sighting          // of present
	seen    map[string]*sighting // by subject
	watched map[uint64]*watch    // by open alert
}

// sighting is what is remembered of a subject.
type sighting struct {
	subject     string
	since, last entry.Time   // of its present appearance
	wall        int64        // Unix milliseconds at since
	free        entry.Time   // since when nothing holds it back
	there       bool         // at the last look
	comings     []entry.Time // within blipWindow

	downSince, downLast entry.Time // of its present appearance as an [Outage]
	down                bool       // at the last look
}

// What never lasts long enough to prove itself is told as flapping, if it comes so often; or within Policy.FlapWindow, if that is shorter.
const (
	blips      = 5
	blipWindow = 15 * time.Minute
)

// Observe takes all conditions that hold now. It is called about once a second, on followers too.
func (t *Tracker) Observe(v View, conditions []Condition) {
	if t.seen == nil {
		t.seen = map[string]*sighting{}
	}
	grade := v.Policy.grader(v.Wall)
	t.present = append(t.present[:0], conditions...)
	for i := range t.present {
		c := &t.present[i]
		grade(c)
		s := t.sighting(i, c.Subject)
		if !s.there {
			s.since, s.free, s.wall, s.there = v.Now, v.Now, v.Wall.UnixMilli(), true
			s.comings = append(s.comings[max(0, len(s.comings)-blips+1):], v.Now)
		}
		if c.SuppressedBy != "" { // what a plan leaves behind has its whole time to go away
			s.free, s.comings = v.Now, nil
		}
		if KindOf(c.Kind).Weight == WeightOutage {
			s.downSince, s.downLast, s.down = textutil.Either(s.down, s.downSince, v.Now), v.Now, true
		}
		s.last, c.Since = v.Now, s.wall
	}
	t.order = t.order[:len(t.present)]
	for subject, s := range t.seen {
		s.down = s.down && s.downLast == v.Now
		if s.there = s.last == v.Now; v.Now.Sub(s.last) > blipWindow {
			delete(t.seen, subject)
		}
	}
}

// sighting returns that of the i-th condition. Most stand where they stood: no need to look 10,000 of them up.
func (t *Tracker) sighting(i int, subject string) *sighting {
	if i == len(t.order) {
		t.order = append(t.order, nil)
	}
	if s := t.order[i]; s == nil || s.subject != subject {
		t.order[i] = cmp.Or(t.seen[subject], &sighting{subject: subject})
		t.seen[subject] = t.order[i]
	}
	return t.order[i]
}

// Annotate adds to conditions how severe they are, since when they hold, and which alert they belong to.
func (t *Tracker) Annotate(v View, conditions []Condition) {
	grade, owners := v.Policy.grader(v.Wall), v.State.owners()
	for i := range conditions {
		c := &conditions[i]
		grade(c)
		c.Since = v.Wall.UnixMilli()
		if s := t.seen[c.Subject]; s != nil && s.there {
			c.Since = s.wall
		}
		if a := owners[c.Subject]; a != nil {
			c.Alert = a.ID
			if j := slices.IndexFunc(a.Conditions, func(o Condition) bool { return o.Subject == c.Subject }); j >= 0 {
				c.Since = min(c.Since, a.Conditions[j].Since) // this witness may have been started since
			}
		}
	}
}

// owners returns the open alerts by the subjects that belong to them.
func (b *State) owners() map[string]*Alert {
	out := map[string]*Alert{}
	for root, a := range b.OpenAlerts() {
		out[root] = a
		for _, subject := range a.Subjects {
			out[subject] = a
		}
	}
	return out
}

// blinks says whether a subject comes too often.
func (s *sighting) blinks(v View) bool {
	return len(s.comings) == blips && v.Now.Sub(s.comings[0]) <= min(blipWindow, v.Policy.flapWindow())
}

// group is what holds now of one cause.
type group struct {
	proven   []*Condition // those that may be told
	subjects []string     // of all
	blinks   bool
	storm    bool // it has just got what would have been alerts of their own
}

// More alerts of one kind than storm within stormWindow have a cause that nobody has named, and are one.
const (
	storm       = 5
	stormWindow = 2 * time.Minute
)

// groups sorts the present conditions by the root of the alert that they belong to, or would.
func (t *Tracker) groups(v View) map[string]*group {
	floor := len(Severities)
	for i := range v.Receivers {
		floor = min(floor, v.Receivers[i].least())
	}
	floor = min(floor, level(Warning))
	owners, wrong, proven := v.State.owners(), map[string]*Condition{}, map[string]bool{}
	tellable := func(c *Condition) bool { return c.SuppressedBy == "" && level(c.Severity) >= floor }
	isProven := func(c *Condition) bool {
		s, kind := t.seen[c.Subject], KindOf(c.Kind)
		since := textutil.Either(kind.Weight == WeightOutage, max(s.free, s.downSince), s.free) // what was wrong before proves no outage
		return tellable(c) && (v.Now.Sub(since) >= kind.NotifyAfter || s.blinks(v))
	}
	for i := range t.present {
		if c := &t.present[i]; tellable(c) {
			wrong[c.Subject], proven[c.Subject] = c, proven[c.Subject] || isProven(c)
		}
	}
	// A subject stays with its alert for as long as that is open: what a lost site leaves behind is no news.
	rootOf := func(c *Condition) string {
		for range 4 { // causes of causes
			if a := owners[c.Subject]; a != nil {
				return a.RootCause
			}
			i := slices.IndexFunc(c.Causes, func(cause string) bool { return wrong[cause] != nil })
			if i < 0 {
				break
			}
			c = wrong[c.Causes[i]]
		}
		return c.Subject
	}
	out := map[string]*group{}
	for i := range t.present {
		c := &t.present[i]
		if !tellable(c) && owners[c.Subject] == nil {
			continue
		}
		root := rootOf(c)
		g := cmp.Or(out[root], &group{})
		out[root], g.subjects = g, append(g.subjects, c.Subject)
		if isProven(c) && (owners[root] != nil || proven[root]) { // an effect waits until its cause has proven itself
			g.proven, g.blinks = append(g.proven, c), g.blinks || t.seen[c.Subject].blinks(v)
		}
	}
	v.mergeStorms(out, owners)
	return out
}

// mergeStorms makes one group of the new ones of a kind, if they are many, or the board is full.
func (v View) mergeStorms(groups map[string]*group, owners map[string]*Alert) {
	fresh := map[string][]string{}
	for _, root := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[root]; owners[root] == nil && len(g.proven) > 0 {
			many := "many/" + slices.MaxFunc(g.proven, func(a, b *Condition) int { return a.Rank() - b.Rank() }).Kind
			fresh[many] = append(fresh[many], root)
		}
	}
	lately := map[string]int{}
	for root, a := range v.State.OpenAlerts() {
		if many := "many/" + a.Stages[0].Kind; v.Now.Sub(a.PhaseStartedAt) < stormWindow {
			lately[many] += textutil.Either(root == many, storm, 1)
		}
	}
	for many, roots := range fresh {
		if len(roots)+lately[many] <= storm && v.State.open.Len() < MaxOpen {
			continue
		}
		all := cmp.Or(groups[many], &group{})
		for _, root := range roots {
			all.proven, all.subjects = append(all.proven, groups[root].proven...), append(all.subjects, groups[root].subjects...)
			delete(groups, root)
		}
		groups[many], all.storm = all, true
	}
}
