package synthetic

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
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

func (fixedNode) Name() string { return "w1" }

// recordWrite adds a confirmed attempt that takes the given time.
func (c *Client) recordWrite(took time.Duration) {
	began := c.Now()
	time.Sleep(took)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempts = append(c.attempts, Attempt{Started: began, Ended: c.Now(), Interval: FastInterval, Result: Confirmed})
}

// writeUntilReady returns a client whose WaitReady has succeeded. took returns the duration of each write.
func writeUntilReady(t *testing.T, took func(write int) time.Duration) *Client {
	client := New(Env{}, "demo", Settings{Timeout: 5 * time.Second}, nil, "")
	client.Node = fixedNode{state: witness.New(), origin: client.origin}
	ready := make(chan health.Finding, 1)
	go func() { ready <- client.WaitReady(t.Context(), recovery.StepInput{}) }()
	for write := 0; len(ready) == 0 && write < 1000; write++ {
		client.recordWrite(took(write))
	}
	must.Equal(t, (<-ready).Verdict, health.Yes)
	return client
}

func TestSlowWriteDuringTheCheckIsNotPartOfTheRTO(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := writeUntilReady(t, func(write int) time.Duration {
			if write == 2 {
				return 2 * time.Second
			}
			return FastInterval + time.Millisecond
		})
		const switchover = 3 * time.Second
		began := client.Now()
		client.recordWrite(switchover)
		for range steadyWrites {
			client.recordWrite(FastInterval)
		}
		must.Equal(t, must.Get(Measure(client.attempts, began, began+switchover))(t).RecoveryTime, switchover)
	})
}

func TestSlowPrimaryDoesNotPreventASwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writeUntilReady(t, func(int) time.Duration { return 2 * time.Second })
	})
}
