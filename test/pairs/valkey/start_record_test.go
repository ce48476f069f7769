//go:build integration

package valkey

import (
	"os/exec"
	"slices"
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
