package galera

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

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

// runDriver runs the driver until the test ends, and returns a channel that is closed at its first report.
func runDriver(t *testing.T, node *Node) <-chan struct{} {
	reported := make(chan struct{})
	markReported := sync.OnceFunc(func() { close(reported) })
	must.Run(t, func(ctx context.Context) error {
		node.RunTiebreak(ctx, slog.New(slog.DiscardHandler), func(api.Component) { markReported() })
		return nil
	})
	return reported
}

func waitForRemoval(t *testing.T, path string) {
	t.Helper()
	for range 3000 {
		if _, err := os.Stat(path); err != nil {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("the cleanup did not remove", path)
}

func TestCleanupRunsAtStartupAndAfterAKilledBootstrap(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	runDriver(t, node)
	waitForRemoval(t, leftover)

	if err := node.runWithCleanup(t.Context(), []string{"sh", "-c", `: >"$0"; kill -KILL $$`, leftover}); err == nil {
		t.Error("the killed command was not reported")
	}
	waitForRemoval(t, leftover)
}

// The agent must be able to claim the vote while systemd does not respond.
func TestHungCleanupDoesNotDelayTheReports(t *testing.T) {
	node, _ := newNodeWithLeftover(t)
	node.cleanupCommand = []string{"sleep", "600"}
	select {
	case <-runDriver(t, node):
	case <-time.After(30 * time.Second):
		t.Error("the driver reported nothing while the cleanup was running")
	}
}

func TestFailedCleanupIsRepeated(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	node.cleanupCommand = []string{"sh", "-c", `! mkdir "$0.failed" && rm "$0"`, leftover}
	runDriver(t, node)
	waitForRemoval(t, leftover)
}

// A cleanup during a bootstrap would turn that bootstrap into a start that waits for the other node.
func TestCleanupWaitsForARunningBootstrap(t *testing.T) {
	node, leftover := newNodeWithLeftover(t)
	running := must.WriteFile(t, leftover+".running", "")
	bootstrap := []string{"sh", "-ec", `: >"$0"; rm "$1"; sleep 1; test -e "$0"`, leftover, running}
	done := make(chan error, 1)
	go func() { done <- node.runWithCleanup(t.Context(), bootstrap) }()
	waitForRemoval(t, running)
	runDriver(t, node)
	must.NoError(t, <-done)
	waitForRemoval(t, leftover)
}
