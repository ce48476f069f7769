//go:build integration

package script

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestLeaseIsReleasedAfterAgentExits checks that an agent that exits while the witnesses are down
// still releases its lease when they return. The witnesses would otherwise treat it as a hung
// primary.
func TestLeaseIsReleasedAfterAgentExits(t *testing.T) {
	t.Parallel()
	g := newSelfFencedEnv(t, "10s", "command", "service", "container")
	a := g.hosts["a"]
	command := a.MustStart(t,
		g.execCommand("command", "a", "--state-dir", g.leaseDir("command"), "sh", "-c", "echo runs; exec sleep 600"))
	asPID1 := g.execCommand("container", "a", "--state-dir", g.leaseDir("container"), "sh", "-c",
		"echo runs; exec sleep 600")
	asPID1.Argv = append([]string{"unshare", "--pid", "--fork", "--mount-proc", "--kill-child"}, asPID1.Argv...)
	container := a.MustStart(t, asPID1)
	service := a.MustStart(t, g.runCommand(t, "service", "a", ""))
	lab.WaitFor(t, lab.DefaultTimeout, "all to run", func() bool {
		return strings.Contains(command.Output(), "runs") && strings.Contains(container.Output(), "runs") &&
			g.isWriting("service", "a")
	})

	g.Kill()
	service.Signal(syscall.SIGTERM)
	waitForExitCode(t, command, 124)
	waitForExitCode(t, service, 0)
	lab.WaitFor(t, lab.DefaultTimeout, "the command in the container to stop", func() bool {
		return strings.Contains(container.Output(), "keeps running until the witnesses confirm the lease release")
	})
	g.Start(t, g.Nodes...)
	waitForExitCode(t, container, 124)
	// Only the service was stopped on purpose. The commands were stopped because their leases ran
	// out.
	const (
		clean   = "). Details: it stepped down\n"
		expired = "). Details: it stepped down after a failure: the lease could not be renewed in time"
	)
	for name, cause := range map[string]string{"command": expired, "service": clean, "container": expired} {
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			events, err := g.getEvents(ctx, name, "released")
			if len(events) == 0 {
				return "", err
			}
			return events[0].Text + "\n", err
		}, "the primary of "+name+" (epoch ", cause)
	}
}
