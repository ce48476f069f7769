package cli

import (
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// openPTY opens a pseudoterminal. Input that is written to keys arrives at tty, and output that is
// written to tty can be read from keys.
func openPTY(t *testing.T) (keys, tty *os.File) {
	t.Helper()
	keys = must.Get(os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0))(t)
	must.NoError(t, unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0))
	n := must.Get(unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN))(t)
	tty = must.Get(os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0))(t)
	t.Cleanup(func() { _ = tty.Close(); _ = keys.Close() })
	return keys, tty
}

func TestWatchInATerminalExitsOnQ(t *testing.T) {
	fx := newFixture(t)
	keys, tty := openPTY(t)
	screen := new(outputRecorder)
	go func() { _, _ = io.Copy(screen, keys) }()
	before := must.Get(unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS))(t)
	done := make(chan int, 1)
	go func() {
		done <- Run(t.Context(), []string{"status", "--watch", "--server", fx.urls["UP"]}, tty, tty, tty)
	}()
	screen.waitFor(t, enterScreen)
	screen.waitFor(t, "demo: pg1 is primary")
	must.Get(io.WriteString(keys, "q"))(t)
	if code := <-done; code != 0 {
		t.Errorf("exit code %d", code)
	}
	screen.waitFor(t, leaveScreen)
	after := must.Get(unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS))(t)
	if *before != *after {
		t.Errorf("the terminal was %+v and is %+v", before, after)
	}
}

func TestFailoverAsksForTheName(t *testing.T) {
	for _, c := range []struct {
		name, typed string
		meanwhile   string // This command runs while the prompt is open.
		code        int
	}{
		{"confirmed", "demo\n", "", ExitOK},
		{"wrong name", "yes\n", "", ExitError},
		{"another primary by now", "demo\n", "switchover demo --to pg2 --reason test", ExitRefused},
	} {
		t.Run(c.name, func(t *testing.T) {
			fx := newFixture(t)
			fx.markDeviceTested()
			keys, tty := openPTY(t)
			out := new(outputRecorder)
			got := make(chan int, 1)
			go func() {
				got <- Run(t.Context(), []string{"failover", "demo", "--force", "--reason", "test"}, tty, out, out)
			}()
			out.waitFor(t, "Type the name of the cluster to continue: ")
			if c.meanwhile != "" {
				t.Log(fx.runCommand(c.meanwhile))
			}
			t.Cleanup(fx.mem.RunOnChange(fx.runUntilIdle))
			fx.promoteWhenReleased()
			must.Get(io.WriteString(keys, c.typed))(t)
			must.Equal(t, <-got, c.code, out.String())
			must.Equal(t, len(fx.mem.State().Host("db1").PowerOffTimes) > 0, c.code == ExitOK, "db1 was powered off")
		})
	}
}

func TestFenceOffAsksForTheName(t *testing.T) {
	for typed, code := range map[string]int{"db3\n": ExitOK, "db1\n": ExitError, "\n": ExitError, "yes\n": ExitError} {
		t.Run(strings.TrimSpace(typed), func(t *testing.T) {
			fx := newFixture(t)
			keys, tty := openPTY(t)
			out := new(outputRecorder)
			got := make(chan int, 1)
			t.Cleanup(fx.mem.RunOnChange(fx.runUntilIdle))
			go func() {
				got <- Run(t.Context(),
					[]string{"fence", "off", "db3", "--by", "anna", "--reason", "smoke", "--server", fx.urls["UP"]},
					tty, out, out)
			}()
			out.waitFor(t, "The host runs member pg3 of cluster demo.\nType the name of the host to continue: ")
			must.Get(io.WriteString(keys, typed))(t)
			if c := <-got; c != code {
				t.Errorf("exit code %d, want %d: %s", c, code, out.String())
			}
			if fenced := fx.mem.State().Host("db3").Fenced; fenced != (code == ExitOK) {
				t.Errorf("db3 fenced: %v", fenced)
			}
		})
	}
}
