package message

import (
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestWitnessesAreListedAsInASentence(t *testing.T) {
	names := []string{"w1", "w2", "w3"}
	for i, want := range []string{"run by w1.", "run by w1 and w2.", "run by w1, w2 and w3."} {
		m := New("fencing.unfenceable",
			"host", "db2", "witnesses", names[:i+1], "witness", "w1", "device", "bmc", "error", "timeout")
		must.Contain(t, m.String(), want)
	}
}

func TestRejectedReportDoesNotClaimThatTheHostIsOff(t *testing.T) {
	m := New("fencing.unconfirmed", "doubt", New("fencing.found-running", "host", "db2"),
		"result", Text("db2 is confirmed off. Fencing level 1 (bmc) reported off 2 times in a row."))
	must.Contain(t, m.String(), "as proof. The report was: Fencing level 1 (bmc) reported off")
}

func TestFencedPhaseStatesTheResultOnce(t *testing.T) {
	for _, reason := range []string{"db2 is confirmed off. Level 1 reported off.", "Level 1 reported off."} {
		m := New("phase.fenced", "host", "db2", "grade", "observed-off", "reason", Text(reason))
		must.Equal(t, m.String(), "db2 is confirmed off (evidence: observed-off): Level 1 reported off.")
	}
}
