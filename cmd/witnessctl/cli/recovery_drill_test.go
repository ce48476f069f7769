package cli

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// The leader records the result of a drill in a separate Raft entry after the execution has ended.
// Until then, the drill has no report and the next drill is refused, so the command must wait.
func TestDrillRunWaitsUntilTheResultIsRecorded(t *testing.T) {
	fx := newFixture(t)
	config := filepath.Join(t.TempDir(), "drills.yaml")
	must.WriteFile(t, config, "drills: [{name: move, kind: switchover, cluster: demo}]\n")
	code, _, errs := runCLI(t, "apply", "-f", config)
	must.Equal(t, code, 0, errs)

	stopLeader := fx.mem.RunOnChange(func() {
		fx.runUntilIdle()
		run := fx.mem.State().Drills.Running
		if run == nil || fx.mem.State().Execution(run.Execution).IsOpen() {
			return
		}
		time.Sleep(300 * time.Millisecond) // A busy leader records the result late.
		fx.applyCommand(drill.Finish{Execution: run.Execution})
	})
	defer stopLeader()

	_, out, errs := runCLI(t, "drill", "run", "move", "--reason", "practice")
	results := fx.mem.State().Drills.Results("move")
	must.Contain(t, out, "completed after")
	must.Equal(t, len(results), 1, out, errs)
}
