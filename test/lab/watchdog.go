package lab

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// defaultWatchdogTimeout applies until a timeout is set, as with Linux's softdog.
const defaultWatchdogTimeout = time.Minute

// Watchdog emulates a hardware watchdog on a named pipe, with the protocol of Patroni's driver
// "testing": "Ctimeout=N\n" sets the timeout in seconds, "V" disarms the watchdog, and any other
// byte arms and feeds it. The timer runs in the test process. When it expires, the host is
// silenced, all its processes are killed, and it boots again if [Host.OnBoot] was called.
type Watchdog struct {
	// Device is the path of the pipe. Every user may write to it.
	Device string

	timer *time.Timer

	mu      sync.Mutex
	isArmed bool
	resets  []time.Time
}

// AddWatchdog gives the host a watchdog until the test ends.
func (h *Host) AddWatchdog(t testing.TB) *Watchdog {
	t.Helper()
	w := &Watchdog{Device: filepath.Join(h.lab.dataDir, h.name+".watchdog"), timer: time.NewTimer(time.Hour)}
	w.timer.Stop()
	must.NoError(t, unix.Mkfifo(w.Device, 0o666))
	must.NoError(t, os.Chmod(w.Device, 0o666))
	// With O_RDWR, the pipe does not report its end when the writer dies. The timer keeps running.
	pipe := must.Get(os.OpenFile(w.Device, os.O_RDWR, 0))(t)
	h.power.mu.Lock()
	h.power.watchdog = w
	h.power.mu.Unlock()
	must.Run(t, func(ctx context.Context) error {
		context.AfterFunc(ctx, func() { _ = pipe.Close() })
		if err := w.readCommands(bufio.NewReader(pipe)); ctx.Err() == nil {
			return fmt.Errorf("read the watchdog of %s: %w", h.name, err)
		}
		return nil
	})
	must.Run(t, func(ctx context.Context) error { return w.resetOnExpiry(ctx, h) })
	return w
}

// readCommands executes the watchdog commands from the pipe until a read fails. See [Watchdog] for
// the protocol.
func (w *Watchdog) readCommands(pipe *bufio.Reader) error {
	timeout := defaultWatchdogTimeout
	for {
		command, err := pipe.ReadByte()
		if err != nil {
			return err
		}
		switch command {
		case 'V':
			w.disarm()
			continue
		case 'C':
			var seconds int
			if _, err := fmt.Fscanf(pipe, "timeout=%d\n", &seconds); err != nil {
				return err
			}
			timeout = time.Duration(seconds) * time.Second
		}
		w.mu.Lock()
		w.isArmed = true
		w.timer.Reset(timeout)
		w.mu.Unlock()
	}
}

// resetOnExpiry resets the host each time the watchdog's timer expires, until ctx is canceled.
func (w *Watchdog) resetOnExpiry(ctx context.Context, h *Host) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.timer.C:
		}
		w.disarm()
		if err := h.resetByWatchdog(); err != nil {
			return err
		}
		w.mu.Lock()
		w.resets = append(w.resets, time.Now())
		w.mu.Unlock()
	}
}

func (w *Watchdog) disarm() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isArmed = false
	w.timer.Stop()
}

// IsArmed reports whether the timer runs.
func (w *Watchdog) IsArmed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isArmed
}

// Resets returns, for each reset, the time at which no process of the host was left.
func (w *Watchdog) Resets() []time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.resets)
}
