package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

// WitnessHealth returns the health of the witness cluster itself: it has no quorum, would lose its
// quorum with one more failure, is short of CPU time, or is ready. A witness that is impaired, which
// means that it is known to be unhealthy, counts as down even if it responds. The result includes
// the next steps for the operator.
func (v View) WitnessHealth() health.Health {
	unreachable, impaired := v.Unavailable()
	voters := len(v.Voters)
	alive := voters - len(unreachable) - len(impaired)
	spare := alive - (voters/2 + 1)
	switch {
	// This witness itself has had no contact with a quorum for that long.
	case v.NoQuorumFor > 0:
		// A witness that has withdrawn for safety, for example after a rollback of its disk, still
		// runs and responds. The message names it, because an operator could not guess why there is
		// no quorum.
		deliberate := slices.DeleteFunc(impaired, func(i health.Impairment) bool { return !i.IsDeliberate() })
		h := health.New("", health.CauseNoQuorum, "check the status on the other witnesses. "+
			"If none has a quorum, start the witnesses that are down and check the network between them",
			"%s has had no contact with a quorum of the %d witnesses for %s, so it is read-only%s", v.Self(), voters,
			textutil.FormatAge(v.NoQuorumFor), formatImpairments(deliberate))
		if len(deliberate) > 0 {
			h.NextSteps = deliberate[0].NextSteps()
		}
		return h
	case spare < 0:
		h := health.New("", health.CauseNoQuorum, "", "there is no quorum, because only %s%s",
			formatHealthyCount(alive, voters, impaired), formatImpairments(impaired))
		h.NextSteps = recoveryRemedies(unreachable, impaired)
		return h
	case spare == 0:
		h := health.New("", health.CauseQuorumAtRisk, "", "%s, so one more failure would cause a loss of quorum%s",
			formatHealthyCount(alive, voters, impaired), formatImpairments(impaired))
		h.NextSteps = append(recoveryRemedies(unreachable, impaired), v.promotionRemedies()...)
		if len(h.NextSteps) == 0 {
			h.NextSteps = []api.Remedy{
				{Text: "add another witness. This command prints the steps:", Command: "witnessctl witness invite"},
			}
		}
		return h
	}
	ready := health.New("", health.CauseReady, "", "%s, and %d more can fail without a loss of quorum%s",
		formatHealthyCount(alive, voters, impaired), spare, formatImpairments(impaired))
	return v.Starvation.AdjustHealth(ready)
}

// promotionRemedies returns a step that promotes each non-voting witness that has not been removed.
func (v View) promotionRemedies() []api.Remedy {
	var out []api.Remedy
	for _, w := range v.NonVoters {
		if v.State.WitnessRemovalIndex(w) == 0 {
			out = append(out, health.PromoteWitnessStep(w))
		}
	}
	return out
}

// formatHealthyCount returns a phrase such as "2 of 3 witnesses are up". It says "healthy" instead
// if a witness is impaired, because an impaired witness may be up but does not count.
func formatHealthyCount(healthy, voters int, impaired []health.Impairment) string {
	if len(impaired) == 0 {
		return fmt.Sprintf("%d of %d witnesses %s up", healthy, voters, textutil.IsOrAre(healthy))
	}
	return fmt.Sprintf("%d of %d witnesses %s healthy", healthy, voters, textutil.IsOrAre(healthy))
}

// formatImpairments returns one sentence for each impairment. The result starts with a period, so
// that it can be appended to a sentence.
func formatImpairments(impaired []health.Impairment) string {
	var text strings.Builder
	for i := range impaired {
		text.WriteString(". Witness " + impaired[i].Text())
	}
	return text.String()
}

// recoveryRemedies returns the steps that bring the impaired and the unreachable witnesses back
// into service.
func recoveryRemedies(unreachable []string, impaired []health.Impairment) []api.Remedy {
	var out []api.Remedy
	for i := range impaired {
		out = append(out, impaired[i].NextSteps()...)
	}
	return append(out, health.UnreachableWitnessSteps(unreachable...)...)
}
