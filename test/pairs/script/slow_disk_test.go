//go:build integration

package script

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// The site of the Raft leader and of the primary fails, and the other witnesses have slow disks.
func TestSiteFailureWithSlowDisks(t *testing.T) {
	t.Parallel()
	const fsyncDelay = 300 * time.Millisecond
	env := newSelfFencedEnv(t, "20s", "db")
	primary, replica := env.startPair(t, "db", nil)
	leader := env.WaitLeader(t)
	var tracers []*lab.Process
	for _, node := range env.Others(leader) {
		tracer := node.Host.MustStart(t, lab.Command{Name: "strace", Argv: []string{
			"strace", "-f", "-p", fmt.Sprint(node.PID), "-e", "signal=none", "-e", "trace=fsync,fdatasync",
			"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", fsyncDelay.Microseconds()),
		}})
		output := func(context.Context) (string, error) { return tracer.Output(), nil }
		lab.WaitText(t, lab.DefaultTimeout, output, "attached")
		tracers = append(tracers, tracer)
	}

	env.Lab.Isolate(t, leader.Host)
	env.hosts[primary].KillAll(t)
	began := time.Now()
	lab.WaitFor(t, 2*lab.DefaultTimeout, "the failover", func() bool { return env.isWriting("db", replica) })
	t.Log("the failover took", time.Since(began))
	for _, tracer := range tracers {
		must.Contain(t, tracer.Output(), "DELAYED")
	}
}
