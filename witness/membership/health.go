package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// WitnessHealth says how protected the witnesses themselves are.
func (v View) WitnessHealth() health.Health {
	silent, impaired := v.Unavailable()
	voters, alive := len(v.Voters), len(v.Voters)-len(silent)-len(impaired)
	spare := alive - (voters/2 + 1)
	switch {
	case v.NoQuorumFor > 0:
		// One that was put back runs and is reached: nobody would guess why it makes no majority.
		back := slices.DeleteFunc(impaired, func(i health.Impairment) bool { return !i.IsDeliberate() })
		h := health.New("", health.CauseNoQuorum, "check the status on the other witnesses. "+
			"If none has a quorum, start the witnesses that are down and check the network between them",
			"%s has had no contact with a quorum of the %d witnesses for %s and is read-only%s", v.Self(), voters, textutil.FormatAge(v.NoQuorumFor), reasons(back))
		if len(back) > 0 {
			h.NextSteps = back[0].NextSteps()
		}
		return h
	case spare < 0:
		h := health.New("", health.CauseNoQuorum, "", "there is no quorum, because only %s%s", reliable(alive, voters, impaired), reasons(impaired))
		h.NextSteps = wayBack(silent, impaired)
		return h
	case spare == 0:
		h := health.New("", health.CauseQuorumAtRisk, "", "%s: %s%s", "one more witness failure would cause a loss of quorum", reliable(alive, voters, impaired), reasons(impaired))
		h.NextSteps = append(wayBack(silent, impaired), v.promotions()...)
		if len(h.NextSteps) == 0 {
			h.NextSteps = []api.Remedy{{Text: "add another witness. This command prints the steps:", Command: "witnessctl witness invite"}}
		}
		return h
	}
	return health.New("", health.CauseReady, "", "%s, and %d more can fail without a loss of quorum%s", reliable(alive, voters, impaired), spare, reasons(impaired))
}

// promotions gives those a vote that are members and have none.
func (v View) promotions() []api.Remedy {
	var out []api.Remedy
	for _, w := range v.NonVoters {
		if v.State.WitnessRemovalIndex(w) == 0 {
			out = append(out, health.PromoteWitnessStep(w))
		}
	}
	return out
}

// reliable counts the witnesses that can be relied on.
func reliable(able, voters int, impaired []health.Impairment) string {
	if len(impaired) == 0 {
		return fmt.Sprintf("%d of %d witnesses %s up", able, voters, textutil.IsOrAre(able))
	}
	return fmt.Sprintf("%d of %d witnesses %s healthy", able, voters, textutil.IsOrAre(able))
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
		out = append(out, impaired[i].NextSteps()...)
	}
	return append(out, health.UnreachableWitnessSteps(silent...)...)
}
