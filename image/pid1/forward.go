//go:build linux

package pid1

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
)

const forwarderRestartDelay = 10 * time.Second

// forwardSyslog forwards the kernel log, which contains all messages of the appliance, to the
// configured syslog server until ctx is canceled. It does nothing if no server is configured. A
// separate process does the forwarding, so that it can neither block nor crash init. That process
// is restarted if it exits.
func (s *machineSettings) forwardSyslog(ctx context.Context, log *os.File) {
	for wait := time.Duration(0); s.Syslog != "" && retry.Sleep(ctx, wait); wait = forwarderRestartDelay {
		pid, ended, err := startProcess(log, nil, func(out *os.File) { readLines(out, writeLine) }, "/bin/witnessctl",
			"appliance", "forward-log", s.Syslog)
		if err != nil {
			logf("cannot start forwarding to the syslog server: %v", err)
			continue
		}
		select {
		case status := <-ended:
			logf("the syslog forwarder exited with %s and will be restarted", describeExit(status))
		case <-ctx.Done():
			_ = unix.Kill(pid, unix.SIGKILL)
			<-ended
		}
	}
}
