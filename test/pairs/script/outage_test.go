//go:build integration

package script

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"quorate/test/lab"
)

// An agent that exits while the witnesses are down still releases its lease when they return. The
// witnesses would otherwise take it for a hung primary.
func TestAReleaseOutlivesItsAgent(t *testing.T) {
	t.Parallel()
	g := openGuarded(t, "10s", "command", "service")
	a := g.hosts["a"]
	command := a.Spawn(t, g.exec("command", "a", "--state-dir", g.dir("command"), "sh", "-c", "echo runs; exec sleep 600"))
	service := a.Spawn(t, g.run(t, "service", "a", ""))
	lab.WaitFor(t, lab.Bound, "both to run", func() bool {
		return strings.Contains(command.Output(), "runs") && g.writes("service", "a")
	})

	g.Kill()
	service.Signal(syscall.SIGTERM)
	ends(t, command, 124)
	ends(t, service, 0)
	g.Start(t, g.Nodes...)
	for _, name := range []string{"command", "service"} {
		lab.WaitText(t, lab.Bound, func(ctx context.Context) (string, error) {
			events, err := g.events(ctx, name, "released")
			if len(events) == 0 {
				return "", err
			}
			return events[0].Text, err
		}, name+": clean")
	}
}
