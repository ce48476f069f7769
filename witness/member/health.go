package member

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// Witnesses says how protected the witnesses themselves are.
func (v View) Witnesses() health.Health {
	silent, impaired := v.Lame()
	voters, alive := len(v.Voters), len(v.Voters)-len(silent)-len(impaired)
	spare := alive - (voters/2 + 1)
	switch {
	case v.Lost > 0:
		// One that was put back runs and is reached: nobody would guess why it makes no majority.
		back := slices.DeleteFunc(impaired, func(i health.Impairment) bool { return !i.IsDeliberate() })
		h := health.Of("", health.CauseNoQuorum, "ask the other witnesses; if none has a majority, start those that are away, or look at the network between them",
			"%s has had no contact to a majority of the %d witnesses for %s, so nothing is decided here%s", v.Self(), voters, textutil.Span(v.Lost), reasons(back))
		if len(back) > 0 {
			h.Do = back[0].Do()
		}
		return h
	case spare < 0:
		h := health.Of("", health.CauseNoQuorum, "", "only %s, which is no majority%s", reliable(alive, voters, impaired), reasons(impaired))
		h.Do = wayBack(silent, impaired)
		return h
	case spare == 0:
		h := health.Of("", health.CauseNoSpare, "", "%s: %s%s", textutil.Either(len(impaired) > 0, "no other witness may fail", "one more failure stops all decisions"), reliable(alive, voters, impaired), reasons(impaired))
		h.Do = append(wayBack(silent, impaired), v.promotions()...)
		if len(h.Do) == 0 {
			h.Do = []api.Remedy{{Text: "take another witness in; this prints what to run on it:", Run: "witnessctl member invite"}}
		}
		return h
	}
	return health.Of("", health.CauseReady, "", "%s, %d more may fail%s", reliable(alive, voters, impaired), spare, reasons(impaired))
}

// promotions gives those a vote that are members and have none.
func (v View) promotions() []api.Remedy {
	var out []api.Remedy
	for _, w := range v.Guests {
		if v.State.Removed(w) == 0 {
			out = append(out, health.Promotion(w))
		}
	}
	return out
}

// reliable counts the witnesses that can be relied on.
func reliable(able, voters int, impaired []health.Impairment) string {
	if len(impaired) == 0 {
		return fmt.Sprintf("%d of %d witnesses %s alive", able, voters, textutil.Is(able))
	}
	return fmt.Sprintf("%d of %d witnesses can be relied on", able, voters)
}

// reasons says what ails the others.
func reasons(impaired []health.Impairment) string {
	var why strings.Builder
	for i := range impaired {
		why.WriteString("; " + impaired[i].Text())
	}
	return why.String()
}

// wayBack is the way back of witnesses that cannot be relied on.
func wayBack(silent []string, impaired []health.Impairment) []api.Remedy {
	var out []api.Remedy
	for i := range impaired {
		out = append(out, impaired[i].Do()...)
	}
	return append(out, health.Awaken(silent...)...)
}
