//go:build linux

package pid1

import (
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
	// etcDir and varDir are links into the data partition.
	etcDir, varDir = "/etc/quorate", "/var/lib/quorate"

	// stopTimeout is how long witnessd may take to exit before it is killed.
	stopTimeout = 20 * time.Second
	// heartbeatTimeout is how long witnessd may go without a notification before it is restarted.
	heartbeatTimeout = 30 * time.Second
	// startTimeout is the limit for the first notification, before which witnessd reads its Raft
	// log.
	startTimeout = 5 * time.Minute
	notifySocket = "@quorate/notify"
)

// superviseWitnessd executes pending recovery and repair requests, and then keeps witnessd running
// until ctx is canceled. It restarts the process, with a backoff, when the process exits or stops
// reporting that it is healthy. It returns errUnkillable if the process cannot be stopped.
func (sup *supervisor) superviseWitnessd(ctx context.Context) error {
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notifySocket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer socket.Close()
	heartbeats := make(chan struct{}, 1)
	go sup.readNotifications(socket, heartbeats)
	runRecoveryRequest(ctx)
	runRepairRequests(ctx)
	logIfError("cannot enable the corosync quorum device (qnetd)", enableQnetd())
	for wait := time.Second; ctx.Err() == nil; wait = retry.Backoff(wait, 30*time.Second) {
		logIfError("cannot open the witness ports in the firewall", openFirewall())
		began := time.Now()
		err := runWitnessd(ctx, heartbeats)
		logf("witnessd: %v", err)
		if ctx.Err() == nil {
			sup.led.setState(hw.LEDFailed)
		} else {
			sup.led.setState(hw.LEDStarting)
		}
		if errors.Is(err, errUnkillable) {
			return err
		}
		if time.Since(began) > startTimeout {
			wait = time.Second
		}
		retry.Sleep(ctx, wait)
	}
	return ctx.Err()
}

// readNotifications handles the sd_notify(3) messages of witnessd until the socket is closed. It
// shows the reported state on the LED. For each message that witnessd is ready or healthy, it
// signals heartbeats without blocking.
//
// The first such message starts the time within which the witness must become healthy to avoid a
// reboot. Each healthy message restarts that time, and shows that the running version works.
func (sup *supervisor) readNotifications(socket *net.UnixConn, heartbeats chan<- struct{}) {
	buf := make([]byte, 4096)
	for {
		n, _, err := socket.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		for line := range strings.Lines(string(buf[:n])) {
			line = strings.TrimSpace(line)
			if state, ok := strings.CutPrefix(line, hw.NotifyStatePrefix); ok {
				sup.led.setState(hw.LEDState(state))
			}
			if line == "READY=1" || line == "WATCHDOG=1" {
				sup.markStarted()
				if line == "WATCHDOG=1" {
					sup.markHealthy()
				}
				select {
				case heartbeats <- struct{}{}:
				default:
				}
			}
		}
	}
}

// runWitnessd runs witnessd once, and always returns an error that describes why the process has
// ended. It stops the process if the heartbeats stop, or if ctx is canceled.
func runWitnessd(ctx context.Context, heartbeats <-chan struct{}) error {
	select {
	case <-heartbeats: // A notification from the previous process must not shorten the start timeout of this one.
	default:
	}
	meminfo, _ := os.ReadFile("/proc/meminfo") // Without it, the lowest memory limit applies.
	pid, ended, err := startProcess(nil, []string{
		"NOTIFY_SOCKET=" + notifySocket,
		fmt.Sprintf("WATCHDOG_USEC=%d", heartbeatTimeout.Microseconds()),
		fmt.Sprintf("GOMEMLIMIT=%dMiB", memoryLimitMiB(string(meminfo))),
		hw.NotifyStateEnv + "=1",
	}, func(out *os.File) { readLines(out, writeLine) }, "/bin/witnessd", "--config", etcDir+"/witnessd.yaml")
	if err != nil {
		return err
	}
	timeout := time.NewTimer(startTimeout)
	defer timeout.Stop()
	for {
		select {
		case status := <-ended:
			return fmt.Errorf("the process exited with %s", describeExit(status))
		case <-heartbeats:
			timeout.Reset(heartbeatTimeout)
		case <-timeout.C:
			_ = unix.Kill(pid, unix.SIGABRT) // The stack dump in the log shows where the process hangs.
			if err := waitOrKill(pid, ended); err != nil {
				return err
			}
			return errors.New("the process was killed because it stopped reporting that it is healthy")
		case <-ctx.Done():
			_ = unix.Kill(pid, unix.SIGTERM)
			if err := waitOrKill(pid, ended); err != nil {
				return err
			}
			return errors.New("the process was stopped on request")
		}
	}
}

// errUnkillable reports a process that survives SIGKILL, as one does while it waits for an
// unresponsive disk.
var errUnkillable = errors.New("the process cannot be killed, probably because the disk is not responding. " +
	"The machine must reboot")

// waitOrKill waits for a process that has been signaled to exit, and kills it after stopTimeout. It
// returns errUnkillable if the process still exists after another stopTimeout.
func waitOrKill(pid int, ended <-chan unix.WaitStatus) error {
	for range 2 {
		select {
		case <-ended:
			return nil
		case <-time.After(stopTimeout):
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	return errUnkillable
}
