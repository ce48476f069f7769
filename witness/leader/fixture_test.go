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

// newCluster is three witnesses. w1 leads, and hears none of the others until a test says so.
func newCluster() *memlog.Node {
	c := memlog.New("w1", "w2", "w3")
	c.SetAlive()
	return c
}

// run starts the loop of a witness and returns what ends it before the test does.
func run(t *testing.T, n witness.Node, e Executor) (stop func()) {
	return memlog.Go(t, (&Loop{Node: n, Executor: e, Log: slog.New(slog.DiscardHandler)}).Run)
}

// fakeExecutor is an executor that counts what it does and answers as told.
type fakeExecutor struct {
	mu      sync.Mutex
	done    []string
	answer  cluster.ActionResult
	contact time.Duration // until the device first answers
	hold    chan struct{} // if not nil, an action lasts until it is closed
}

func (h *fakeExecutor) Execute(ctx context.Context, _ *witness.State, a *cluster.Action, begin func() error) cluster.ActionResult {
	time.Sleep(h.contact)
	if begin != nil && begin() != nil {
		return cluster.ActionResult{Outcome: cluster.OutcomeRefused, Reason: "no device took a command"}
	}
	h.mu.Lock()
	h.done = append(h.done, a.Kind+" "+a.Host)
	h.mu.Unlock()
	if h.hold != nil {
		select {
		case <-h.hold:
		case <-ctx.Done():
			return cluster.ActionResult{Outcome: cluster.OutcomeUnknown, Reason: "interrupted"}
		}
	}
	return h.answer
}

func (h *fakeExecutor) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.done)
}

var proven = cluster.ActionResult{Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff, Reason: "read Off twice"}

func order(kind string) entry.Command {
	return cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h3", By: "anna", Reason: "x"}}
}

// assign commits the next plan, with its action given to a witness by name.
func assign(t *testing.T, c *memlog.Node, executor string) {
	t.Helper()
	plan := witness.Decide(c.View())
	plan.Actions[0].Executor = executor
	c.Must(t, cluster.DecisionCmd{Decision: *plan})
}
