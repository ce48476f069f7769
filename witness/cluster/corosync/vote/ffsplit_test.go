package vote

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestNodeThatHasNotReportedIsNotAConfigurationError(t *testing.T) {
	b := splitBallot(FFSplit, 2)
	b.Clients[1].ConfigNodes, b.Clients[1].Members = nil, nil
	for range 2 {
		result := Decide(b)
		must.Equal(t, result.Stable, false)
		must.Contain(t, result.Steps[0].Text, "node 2 has not reported its configuration")
		slices.Reverse(b.Clients)
	}
}
