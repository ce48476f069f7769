//go:build integration

package script

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// blockedLogWrapper returns a command prefix that redirects standard error to a full pipe.
func blockedLogWrapper(t *testing.T) []string {
	path := filepath.Join(t.TempDir(), "log")
	must.NoError(t, unix.Mkfifo(path, 0o600))
	pipe := must.Get(unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0))(t)
	t.Cleanup(func() { _ = unix.Close(pipe) })
	capacity := must.Get(unix.FcntlInt(uintptr(pipe), unix.F_GETPIPE_SZ, 0))(t)
	must.Equal(t, must.Get(unix.Write(pipe, make([]byte, capacity)))(t), capacity)
	return []string{"sh", "-c", `exec "$@" 2>"$0"`, path}
}

// journald stops reading when its disk stalls. The failover must not depend on it.
func TestFailoverWithBlockedLogs(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"witnessd", "witness-agent"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			wrappers := map[string][]string{program: blockedLogWrapper(t)}
			env := newSelfFencedEnv(t, "10s", "db")
			env.Kill()
			for _, node := range env.Nodes {
				node.Wrapper = wrappers["witnessd"]
				env.Start(t, node)
			}
			env.WaitLeader(t)
			primary, replica := env.startPair(t, "db", wrappers["witness-agent"])
			env.hosts[primary].KillAll(t)
			lab.WaitFor(t, lab.DefaultTimeout, "the failover", func() bool { return env.isWriting("db", replica) })
		})
	}
}
