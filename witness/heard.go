package witness

import (
	"fmt"
	"slices"
	"strings"
)

// A silence that has another cause proves nothing. These two kinds of signal are what a witness says against itself. They
// stand in the state only while they are down, and all that they do is to hold back a power-off that nobody asked for.
const (
	SignalTurnedAway = "turned-away" // the witness had no place, budget or time for this very host
	SignalDeaf       = "deaf"        // it is short of descriptors or memory, and does not know who knocked
)

const heardRule = "signal.heard"

func excuses(kind string) bool { return kind == SignalTurnedAway || kind == SignalDeaf }

// ruleHeard: would the host have been heard? One witness that turned it away knows that it spoke. One that is deaf knows
// nothing, and clients go on to the next: that counts only if it leaves no majority that listens. Unlike evidence, an
// excuse outlasts a change of leader.
func ruleHeard(v View, host string) (bool, Finding) {
	var refused, deaf []string
	listening := slices.DeleteFunc(slices.Clone(v.Alive), func(w string) bool { return !slices.Contains(v.Voters, w) })
	for _, sig := range v.State.Host(host).Signals {
		switch {
		case v.Now-sig.At > signalFresh:
		case sig.Kind == SignalTurnedAway:
			refused = append(refused, fmt.Sprintf("%s turned it away (%s)", sig.Witness, sig.Detail))
		case sig.Kind == SignalDeaf:
			deaf = append(deaf, fmt.Sprintf("%s could not listen (%s)", sig.Witness, sig.Detail))
			listening = slices.DeleteFunc(listening, func(w string) bool { return w == sig.Witness })
		}
	}
	f := Finding{Rule: heardRule, Inputs: fmt.Sprintf("turned_away_by=%d listening=%d of=%d", len(refused), len(listening), len(v.Voters))}
	ok := len(refused) == 0 && (len(deaf) == 0 || len(listening) > len(v.Voters)/2)
	f.Verdict = verdict(ok)
	f.Text = either(ok, host+" would have been heard", fmt.Sprintf("the silence of %s proves nothing: %s", host, strings.Join(append(refused, deaf...), ", ")))
	return ok, f
}
