package script_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/script"
	"github.com/quorate/quorate/witness/agent/hook"
)

// newShellDriver returns a driver whose script is a shell case statement with the given branches.
// Any other action exits with 3, which means that it is not implemented.
func newShellDriver(t *testing.T, cases string) driver.Driver {
	return must.Get(script.New(script.Config{
		Command: []string{"/bin/sh", "-c", "case $1 in " + cases + ";; *) exit 3;; esac", "sh"},
	}))(t)
}

func TestStatus(t *testing.T) {
	for cases, want := range map[string]string{
		"monitor) exit 7": "{stopped nothing   }",
		"monitor) exit 8": "{primary nothing   }",
		"monitor) echo source=10.0.0.1; echo unfit=its disk;; " +
			"position) echo a:b:1; echo c:2": "{replica a:b:1,c:2 its disk 10.0.0.1 }",
		"monitor) echo sync=stuck; exit 8":                "{primary nothing   stuck}",
		"monitor) tail --pid $PPID -f /dev/null & exit 0": "{replica nothing   }",
		"monitor) echo sync=yes; exit 8":                  `printed the invalid value sync="yes"`,
		"monitor) echo no socket >&2; exit 1":             "monitor` failed: exit code 1: no socket",
		"monitor) kill -9 $$":                             "signal: killed",
		"monitor | position) ":                            "printed 0 replication positions",
		"monitor) ;; position) echo 17":                   `printed "17"`,
		"monitor) ;; position) echo h:1; false":           "position` failed: exit code 1",
	} {
		status, err := newShellDriver(t, cases).Status(t.Context())
		got := fmt.Sprintf("{%s %s %s %s %s}",
			status.Role, status.Position, status.IneligibleReason, status.Source, status.Sync)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", cases, got, want)
		}
	}
}

func TestStartsReadOnlyIsReportedByScript(t *testing.T) {
	for cases, want := range map[string]bool{"monitor) exit 8": false, "monitor) echo starts=read-only; exit 8": true} {
		must.Equal(t, must.Get(newShellDriver(t, cases).Status(t.Context()))(t).StartsReadOnly, want, cases)
	}
}

func TestProblemsAreReportedByScript(t *testing.T) {
	d := newShellDriver(t, "monitor) echo link_error=a; echo writes_blocked=b; echo warning=c")
	status := must.Get(d.Status(t.Context()))(t)
	must.Equal(t, fmt.Sprintln(status.LinkError, status.WritesBlocked, status.Warnings), "a b [c]\n")
}

func TestFollow(t *testing.T) {
	h := driver.Holder{Lease: "l", Member: "b", Epoch: 7, Address: "10.0.0.2", Port: 99}
	d := newShellDriver(t, `follow) echo "lost=$QUORATE_LEASE $QUORATE_MEMBER $QUORATE_EPOCH $QUORATE_PRIMARY `+
		`$QUORATE_PRIMARY_ADDRESS:$QUORATE_PRIMARY_PORT"; exit 1`)
	if lost, err := d.Follow(hook.WithScope(t.Context(), hook.Scope{Member: "a", Holder: h}), h); lost !=
		"l a 7 b 10.0.0.2:99" || err == nil {
		t.Errorf("%q, %v", lost, err)
	}
	must.Get(newShellDriver(t, "start) ").Follow(t.Context(), h))(t)
	if newShellDriver(t, "start) ").Stop(t.Context()) == nil {
		t.Error("a stop that is not implemented counts as done")
	}
}

func TestCanceledActionIsKilledWithItsChildren(t *testing.T) {
	file := t.TempDir() + "/pid"
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- newShellDriver(t, "promote) sleep 600 & echo $! >"+file+"; wait").Promote(ctx, driver.Holder{})
	}()
	pid := lab.WaitText(t, lab.DefaultTimeout,
		func(context.Context) (string, error) { raw, err := os.ReadFile(file); return string(raw), err }, "\n")
	if cancel(); <-ended == nil {
		t.Error("it counts as done")
	}
	lab.WaitFor(t, lab.DefaultTimeout, "the end of its child", func() bool {
		raw, _ := os.ReadFile("/proc/" + strings.TrimSpace(pid) + "/cmdline")
		return len(raw) == 0
	})
}

// TestActionDoesNotRunIfWatchFails checks that an action does not run if Scope.Watch, which
// registers its process group for self-fencing, returns an error.
func TestActionDoesNotRunIfWatchFails(t *testing.T) {
	file := t.TempDir() + "/ran"
	ctx := hook.WithScope(t.Context(), hook.Scope{
		Watch: func(context.Context, int) error { return os.ErrDeadlineExceeded },
	})
	err := newShellDriver(t, "promote) touch "+file).Promote(ctx, driver.Holder{})
	if _, missing := os.Stat(file); err == nil || missing == nil {
		t.Errorf("%v, %v", err, missing)
	}
}
