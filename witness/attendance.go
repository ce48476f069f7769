package witness

import (
	"fmt"
	"slices"
	"time"
)

// Attendance is what a leader writes down about the witnesses themselves: one that has
// become silent, one that is back, or a time in which they had no majority. Only such
// changes are proposed. Times are as State.Elapsed counts; no decision uses them.
type Attendance struct {
	Silent string `json:"silent,omitempty"` // this witness does not answer, since Since
	Back   string `json:"back,omitempty"`   // this one answers again
	Since  Time   `json:"since,omitempty"`  // 0: it has not been heard by this leader at all
	Alive  int    `json:"alive,omitempty"`  // witnesses with a vote that answer
	Voters int    `json:"voters,omitempty"`

	Without *Gap `json:"without,omitempty"`
}

// Gap is a time in which the witnesses had no majority, so that nothing was decided.
type Gap struct {
	From Time `json:"from,omitempty"` // 0: whoever says so was not there when it began
	To   Time `json:"to"`
}

func (Attendance) kind() string { return "attendance" }

// rollCall is the part of the state that says which witnesses are away.
type rollCall struct {
	Silent   []SilentWitness `json:"silent_witnesses,omitempty"` // replaced, never changed
	Majority Time            `json:"majority,omitempty"`         // end of the last Gap
	Blackout *Blackout       `json:"blackout,omitempty"`         // the last one
	Risky    *RiskyChange    `json:"risky_change,omitempty"`     // replaced, never changed
}

// SilentWitness is a witness that does not answer.
type SilentWitness struct {
	Name  string `json:"name"`
	Since Time   `json:"since"`
}

// SilentSince returns since when a witness is known not to answer; ok is false for one
// that is not.
func (s *State) SilentSince(name string) (since Time, ok bool) {
	for _, w := range s.Silent {
		if w.Name == name {
			return w.Since, true
		}
	}
	return 0, false
}

// excuse forgets that a witness was silent.
func (a *applier) excuse(name string) {
	a.s.Silent = slices.DeleteFunc(slices.Clone(a.s.Silent), func(w SilentWitness) bool { return w.Name == name })
}

func (a *applier) attendance(c Attendance) {
	if a.s.Level < durationLevel {
		return
	}
	if g := c.Without; g != nil && g.To > g.From && g.From >= a.s.Majority && g.To <= a.s.Elapsed()+time.Second {
		a.s.Majority = g.To
		text := fmt.Sprintf("the witnesses had no majority for %s, from %s to %s: nothing was decided", span(g.To-g.From), a.clockAt(g.From), a.clockAt(g.To))
		if b := a.s.Blackout; b != nil && b.Gap == *g {
			text = fmt.Sprintf("all witnesses were off at once, until %s; by their wall clocks, which nobody could check, the last entry before is %s older", a.clockAt(g.To), span(g.To-g.From))
		}
		a.event(Event{Kind: "no-majority", Level: LevelAlert, Text: text})
	}
	if c.Silent != "" && a.s.Removed(c.Silent) == 0 {
		a.silent(&c)
	}
	if since, ok := a.s.SilentSince(c.Back); ok {
		a.excuse(c.Back)
		a.event(Event{Kind: "witness-back", Text: fmt.Sprintf("witness %s answers again, after %s; %s", c.Back, a.age(since), c.present())})
	}
}

func (a *applier) silent(c *Attendance) {
	if _, known := a.s.SilentSince(c.Silent); known {
		return
	}
	since := c.Since
	if since <= 0 || since > a.s.Elapsed() {
		since = a.s.Elapsed()
	}
	a.s.Silent = append(slices.Clone(a.s.Silent), SilentWitness{Name: c.Silent, Since: since})
	a.event(Event{Kind: "witness-silent", Level: LevelWarn, Text: fmt.Sprintf("witness %s has not answered since %s; %s", c.Silent, a.clockAt(since), c.present())})
}

// present counts the witnesses, and says what that means.
func (c *Attendance) present() string {
	text := fmt.Sprintf("%d of %d witnesses are alive", c.Alive, c.Voters)
	if c.Voters > 0 && c.Alive == c.Voters/2+1 && c.Voters > 1 {
		text += ": one more failure stops all decisions"
	}
	return text
}

// age words how long ago a time was, as State.Elapsed counts.
func (a *applier) age(t Time) string {
	if a.s.Blackout.spans(t, a.s.Elapsed()) {
		return "about " + span(a.s.Elapsed()-t)
	}
	return span(a.s.Elapsed() - t)
}

// clockAt is the wall clock, for people, at a time as State.Elapsed counts.
func (a *applier) clockAt(t Time) string {
	return time.UnixMilli(a.s.Wall - (a.s.Elapsed() - t).Milliseconds()).UTC().Format("15:04:05 UTC")
}
