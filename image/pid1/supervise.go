//go:build linux

package pid1

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

const (
	// The links into the data partition.
	etcDir, varDir = "/etc/quorate", "/var/lib/quorate"

	stopTime   = 20 * time.Second // until a witness that is told to end is killed
	silence    = 30 * time.Second // a witness that hangs that long is started again
	startTime  = 5 * time.Minute  // for a witness that still reads its log
	notifyName = "@quorate/notify"
)

// supervise keeps witnessd running until ctx ends. A witness that ends, or no
// longer says that it is well, is started again.
func (g *guard) supervise(ctx context.Context) error {
	signs, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notifyName, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer signs.Close()
	well := make(chan struct{}, 1)
	go g.listen(signs, well)
	recoverAlone(ctx)
	runRepairRequests(ctx)
	sayFault("cannot enable the corosync quorum device (qnetd)", serveQnetd())
	for wait := time.Second; ctx.Err() == nil; wait = retry.Backoff(wait, 30*time.Second) {
		sayFault("cannot open the witness ports in the firewall", openFirewall())
		began := time.Now()
		err := watch(ctx, well)
		say("witnessd: %v", err)
		if ctx.Err() == nil {
			g.lamp.show(hw.LEDFailed)
		} else {
			g.lamp.show(hw.LEDStarting)
		}
		if errors.Is(err, errStuck) {
			return err
		}
		if time.Since(began) > startTime {
			wait = time.Second
		}
		retry.Sleep(ctx, wait)
	}
	return ctx.Err()
}

// listen hears what the witness says of itself, sd_notify(3).
func (g *guard) listen(signs *net.UnixConn, well chan<- struct{}) {
	buf := make([]byte, 4096)
	for {
		n, _, err := signs.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		for line := range strings.Lines(string(buf[:n])) {
			line = strings.TrimSpace(line)
			if state, ok := strings.CutPrefix(line, hw.NotifyStatePrefix); ok {
				g.lamp.show(hw.LEDState(state))
			}
			if line == "READY=1" || line == "WATCHDOG=1" {
				g.runs()
				if line == "WATCHDOG=1" {
					g.isWell()
				}
				select {
				case well <- struct{}{}:
				default:
				}
			}
		}
	}
}

// watch runs witnessd once, and says why it has ended.
func watch(ctx context.Context, well <-chan struct{}) error {
	select {
	case <-well: // A notification from the previous process must not shorten the start timeout of this one.
	default:
	}
	pid, ended, err := launch(nil, []string{
		"NOTIFY_SOCKET=" + notifyName, fmt.Sprintf("WATCHDOG_USEC=%d", silence.Microseconds()), "GOMEMLIMIT=96MiB", hw.NotifyStateEnv + "=1",
	}, func(out *os.File) { relay(out, writeLine) }, "/bin/witnessd", "--config", etcDir+"/witnessd.yaml")
	if err != nil {
		return err
	}
	limit := time.NewTimer(startTime)
	defer limit.Stop()
	for {
		select {
		case status := <-ended:
			return fmt.Errorf("the process exited with %s", describe(status))
		case <-well:
			limit.Reset(silence)
		case <-limit.C:
			_ = unix.Kill(pid, unix.SIGABRT) // its log shows where it hangs
			return cmp.Or(stop(pid, ended), errors.New("the process was killed because it stopped reporting that it is healthy"))
		case <-ctx.Done():
			_ = unix.Kill(pid, unix.SIGTERM)
			return cmp.Or(stop(pid, ended), errors.New("the process was stopped on request"))
		}
	}
}

// errStuck is the state of a process that waits for a disk which does not answer.
var errStuck = errors.New("the process cannot be killed, probably because the disk hangs. The machine must reboot")

// stop waits for a process that was told to end, and kills it if it does not.
func stop(pid int, ended <-chan unix.WaitStatus) error {
	for range 2 {
		select {
		case <-ended:
			return nil
		case <-time.After(stopTime):
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	return errStuck
}
