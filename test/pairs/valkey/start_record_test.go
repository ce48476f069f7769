//go:build integration

package valkey

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// The witnesses power a fenced host on only if its agent has reported that the server starts
// read-only.
func TestRestartedAgentKnowsHowTheServerStarts(t *testing.T) {
	n, _ := startTwoNodes(t, "", valkey.Config{})
	expect := func(want bool, situation string) {
		t.Helper()
		n.restartAgent()
		must.Equal(t, n.waitForStatus(isEligible).StartsReadOnly, want, situation)
	}
	expect(true, "the previous agent has started the server")

	original := n.config.StartCommand
	n.config.StartCommand = slices.Concat(original, []string{"--loglevel", "notice"})
	expect(false, "the start command has changed")

	n.config.StartCommand = original
	must.NoError(t, n.Stop(t.Context()))
	must.NoError(t, exec.CommandContext(t.Context(), original[0], original[1:]...).Run())
	expect(false, "an operator has started the server")
}

// A backup job that runs as the server's user must be able to read the whole data directory.
func TestStartRecordBelongsToTheOwnerOfTheDataDirectory(t *testing.T) {
	const nobody = 65534
	n, _ := startTwoNodes(t, "", valkey.Config{})
	must.NoError(t, n.Stop(t.Context()))
	must.NoError(t, os.Chown(n.dir, nobody, nobody))
	must.NoError(t, n.Start(t.Context()))

	var record syscall.Stat_t
	must.NoError(t, syscall.Stat(filepath.Join(n.dir, valkey.StartRecordFile), &record))
	must.Equal(t, record.Uid, nobody, "the owner of the record")
}

// A disk often fails shortly before its host is fenced.
func TestStartRecordIsNeededOnlyOnce(t *testing.T) {
	n, _ := startTwoNodes(t, "", valkey.Config{})
	n.restartAgent()
	n.waitForStatus(isEligible)
	must.NoError(t, os.Remove(filepath.Join(n.dir, valkey.StartRecordFile)))
	must.Equal(t, n.waitForStatus(isEligible).StartsReadOnly, true, "StartsReadOnly without the record")
}
