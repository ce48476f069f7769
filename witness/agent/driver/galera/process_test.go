package galera

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// newNodeWithLeftover returns a node, and the path of an existing file that its cleanup command removes.
func newNodeWithLeftover(t *testing.T) (*Node, string) {
	dir := t.TempDir()
	leftover := filepath.Join(dir, "wsrep-new-cluster")
	must.NoError(t, os.WriteFile(leftover, nil, 0o600))
	node := must.Get(New(Config{Socket: filepath.Join(dir, "socket"), DataDir: dir}))(t).(*Node)
	node.cleanupCommand = []string{"rm", "-f", leftover}
	return node, leftover
}

func TestCleanupRunsBeforeAStart(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	must.NoError(t, node.runWithCleanup(t.Context(), []string{"test", "!", "-e", leftover}))
}

func TestServerIsNotStartedIfTheCleanupFails(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	node.cleanupCommand = []string{"false"}
	if err := node.runWithCleanup(t.Context(), []string{"rm", leftover}); err == nil {
		t.Error("the failed cleanup was not reported")
	}
	must.Get(os.Stat(leftover))(t)
}

func TestCleanupRunsAfterAKilledBootstrap(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	if err := node.runWithCleanup(t.Context(), []string{"sh", "-c", `: >"$0"; kill -KILL $$`, leftover}); err == nil {
		t.Error("the killed command was not reported")
	}
	if _, err := os.Stat(leftover); err == nil {
		t.Error("the file of the killed command still exists")
	}
}

func TestCleanupRunsWhenTheAgentStarts(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	node.RunTiebreak(ctx, slog.New(slog.DiscardHandler), func(api.Component) { cancel() })
	if _, err := os.Stat(leftover); err == nil {
		t.Error("the file of the previous agent process still exists")
	}
}
