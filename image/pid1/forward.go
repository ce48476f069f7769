//go:build linux

package pid1

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

const againTime = 10 * time.Second

// forward has the kernel's log, in which all our lines are, sent to a syslog server until ctx
// ends. A process of its own does it, which can neither hold this one up nor take it down.
func (s *machineSettings) forward(ctx context.Context, log *os.File) {
	for wait := time.Duration(0); s.Syslog != "" && retry.Sleep(ctx, wait); wait = againTime {
		pid, ended, err := launch(log, nil, func(out *os.File) { relay(out, writeLine) }, "/bin/witnessctl", "appliance", "forward-log", s.Syslog)
		if err != nil {
			say("cannot start forwarding to the syslog server: %v", err)
			continue
		}
		select {
		case status := <-ended:
			say("the syslog forwarder exited with %s and will be restarted", describe(status))
		case <-ctx.Done():
			_ = unix.Kill(pid, unix.SIGKILL)
			<-ended
		}
	}
}
