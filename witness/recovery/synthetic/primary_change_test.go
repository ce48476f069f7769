package synthetic

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

func TestBlockedFailoverIsDecidedAtItsFirstAttempt(t *testing.T) {
	client := New(Env{}, "demo", Settings{}, nil, "")
	client.Node = fixedNode{state: witness.New(), origin: client.origin}
	transition := &cluster.Transition{Phases: []cluster.Phase{
		{Name: "decided", At: entry.Time(2 * time.Second)},
		{Name: "decided", At: entry.Time(31 * time.Second)},
	}}
	var outage Outage
	outage.FirstAfter.Ended = time.Minute
	phases := client.buildPhases(PrimaryChange{Transition: transition}, &outage)
	must.Equal(t, phases[0], recovery.Phase{Name: "decided", At: 2 * time.Second})
}
