package supervise

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/must"
)

// TestReportsStateToInit checks that, if another process controls the LED, the witness reports each
// state change to that process and leaves the LED unchanged.
func TestReportsStateToInit(t *testing.T) {
	root, trigger := t.TempDir(), "sys/class/leds/ACT/trigger"
	must.NoError(t, os.CopyFS(root, fstest.MapFS{trigger: {Data: []byte("none [mmc0] timer")}}))
	socket := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{
		Name: filepath.Join(t.TempDir(), "notify"),
		Net:  "unixgram",
	}))(t)
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	if OnAppliance() {
		t.Error("the test machine was detected as an appliance")
	}
	t.Setenv(hw.NotifyStateEnv, "1")
	m := Open(Config{LED: hw.AutoLED, Root: hw.Root(root)}, t.TempDir(), slog.New(slog.DiscardHandler))
	m.showState(hw.LEDLeading)
	m.showState(hw.LEDLeading)
	m.showState(hw.LEDNoQuorum)
	m.Close(true)
	buf := make([]byte, 100)
	for _, want := range []hw.LEDState{hw.LEDStarting, hw.LEDLeading, hw.LEDNoQuorum} {
		n, err := socket.Read(buf)
		if got := string(buf[:n]); err != nil || got != hw.NotifyStatePrefix+string(want) {
			t.Errorf("got notification %q (%v), want %s", got, err, want)
		}
	}
	if got, _ := os.ReadFile(filepath.Join(root, trigger)); !strings.Contains(string(got), "mmc0") {
		t.Errorf("the LED trigger changed to %s, want mmc0", got)
	}
}

// TestOneFailedCheckIsTolerated is a regression test. On a busy machine, the first health check
// coincided with the first vote, and the LED showed a failure for two seconds.
func TestOneFailedCheckIsTolerated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Supervisor{log: slog.New(slog.DiscardHandler)}
		answers := []error{errors.New("late"), nil, errors.New("late"), errors.New("late"), nil}
		ask := func(context.Context) (err error) {
			err, answers = answers[0], answers[1:]
			return err
		}
		m.healthCheck.Store(&ask)
		ctx, stop := context.WithCancel(t.Context())
		go m.feedWhileHealthy(ctx)
		time.Sleep(time.Second)
		for i, want := range []bool{false, false, false, true, false} {
			time.Sleep(minWatchdogTimeout / 3)
			if got := m.isFailing(); got != want {
				t.Errorf("answer %d: the LED shows failing=%t, want the opposite", i+1, got)
			}
		}
		stop()
		synctest.Wait()
	})
}

// TestSerializeChecks checks that health checks never overlap. The node would take an overlap as a
// sign that the earlier check hangs.
func TestSerializeChecks(t *testing.T) {
	open := make(chan struct{}, 1)
	ask := serializeChecks(func(context.Context) error {
		select {
		case open <- struct{}{}:
			defer func() { <-open }()
			time.Sleep(time.Millisecond)
			return nil
		default:
			return errors.New("the last question is still open")
		}
	})
	answers := make(chan error)
	for range 8 {
		go func() { answers <- ask(t.Context()) }()
	}
	for range 8 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
}
