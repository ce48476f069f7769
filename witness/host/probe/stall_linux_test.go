package probe

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"quorate/test/must"
)

// A process that stood still for longer than a probe may take has most of that time left.
func TestStallIsNoTimeout(t *testing.T) {
	const limit = 500 * time.Millisecond
	if os.Getenv("STALL") != "" {
		ctx, cancel := whileAwake(t.Context(), limit)
		defer cancel()
		began := time.Now()
		time.Sleep(time.Millisecond)
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		if <-ctx.Done(); time.Since(began) < limit*12/5 { // load can only make it longer
			t.Errorf("over after %s", time.Since(began))
		}
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStallIsNoTimeout$")
	child.Env = append(os.Environ(), "STALL=1")
	must.NoError(t, child.Start())
	_, _ = syscall.Wait4(child.Process.Pid, nil, syscall.WUNTRACED, nil)
	time.Sleep(2 * limit)
	_ = child.Process.Signal(syscall.SIGCONT)
	if err := child.Wait(); err != nil {
		t.Errorf("the stall counted as silence: %v", err)
	}
}
