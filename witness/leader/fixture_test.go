package leader

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// newCluster returns the leader w1 of three witnesses. It considers the other two unreachable until
// the test calls SetAlive.
func newCluster() *memlog.Node {
	c := memlog.New("w1", "w2", "w3")
	c.SetAlive()
	return c
}

// startLoop starts the loop of a witness. The loop ends with the test, or when stop is called.
func startLoop(t *testing.T, n witness.Node, e Executor) (stop func()) {
	return memlog.Go(t, (&Loop{Node: n, Executor: e, Log: slog.New(slog.DiscardHandler)}).Run)
}

// fakeExecutor is an Executor that records its commands and returns a preset result.
type fakeExecutor struct {
	mu           sync.Mutex
	done         []string
	result       cluster.ActionResult
	contactDelay time.Duration // contactDelay is the time until the device first responds.
	release      chan struct{} // If release is not nil, an action blocks until it is closed.
}

func (h *fakeExecutor) Execute(
	ctx context.Context, _ *witness.State, a *cluster.Action, begin func() error,
) cluster.ActionResult {
	time.Sleep(h.contactDelay)
	if begin != nil && begin() != nil {
		return cluster.ActionResult{Outcome: cluster.OutcomeRefused, Reason: "no device took a command"}
	}
	h.mu.Lock()
	h.done = append(h.done, a.Kind+" "+a.Host)
	h.mu.Unlock()
	if h.release != nil {
		select {
		case <-h.release:
		case <-ctx.Done():
			return cluster.ActionResult{Outcome: cluster.OutcomeUnknown, Reason: "interrupted"}
		}
	}
	return h.result
}

func (h *fakeExecutor) commandCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.done)
}

var confirmedOff = cluster.ActionResult{
	Outcome:      cluster.OutcomeConfirmed,
	EvidenceKind: host.EvidenceObservedOff,
	Reason:       "read Off twice",
}

// powerRequest returns the command that requests a power action of the given kind on host h3.
func powerRequest(kind string) entry.Command {
	return cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h3", By: "anna", Reason: "x"}}
}

// assignNextAction commits the next decision, with its first action assigned to executor.
func assignNextAction(t *testing.T, c *memlog.Node, executor string) {
	t.Helper()
	plan := witness.Decide(c.View())
	plan.Actions[0].Executor = executor
	c.Must(t, cluster.DecisionCmd{Decision: *plan})
}
