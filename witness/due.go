package witness

import (
	"time"

	"quorate/witness/entry"
)

// duties has a row for each subject that asks for entries beside plans.
var duties = []struct {
	due   func(View) []entry.Command
	every time.Duration // of cluster time between two looks; 0 = at each
	news  bool          // and after an event or a change of a DNS answer
}{
	{due: func(v View) []entry.Command { return asCommands(DecidePools(v)) }},
	{due: func(v View) []entry.Command { return asCommands(DueForeign(v.State)) }, every: time.Second, news: true},
	{due: func(v View) []entry.Command { return asCommands(DueZoneKeys(v.State, v.Now)) }, every: time.Minute},
}

// Due returns what the leader has to propose beside the plans of [Decide], and what follows from a view
// alone. A command that comes too late is refused by the log, and made again for the newer state.
//
// last is the view of the look before: subjects that are costly to ask are left out until their turn
// has come. With the zero View all are asked.
func Due(v, last View) (out []entry.Command) {
	first := last.State == nil
	news := first || v.State.LastEvent() != last.State.LastEvent() || v.State.DNSIndex != last.State.DNSIndex
	for _, d := range duties {
		if first || d.every == 0 || d.news && news || v.Now/d.every != last.Now/d.every {
			out = append(out, d.due(v)...)
		}
	}
	return out
}

func asCommands[C entry.Command](of []C) (out []entry.Command) {
	for _, c := range of {
		out = append(out, c)
	}
	return out
}
