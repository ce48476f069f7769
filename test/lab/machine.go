package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// bootBound is how long a machine's set-up may take.
const bootBound = 60 * time.Second

// Boot gives the host what a network namespace alone does not: mounts, IPC
// objects, a host name and a process table of its own, for software with fixed
// paths. setup is a bash script that runs in them before Boot returns; what it
// mounts is seen only in this host. Start and Exec then run inside.
//
// After a power loss (KillAll) everything of it is gone but the files below the
// mounts; the host must be booted again before anything can run in it.
func (h *Host) Boot(t testing.TB, setup string) {
	t.Helper()
	must.NoError(t, h.boot(t, setup))
}

func (h *Host) boot(t testing.TB, setup string) error {
	t.Helper()
	h.mu.Lock()
	h.machine = nil
	h.mu.Unlock()
	ready := filepath.Join(h.lab.dataDir, h.name+".ready")
	must.NoError(t, os.RemoveAll(ready))
	// bash as process 1 reaps orphans; a signal to the group must not end it.
	script := "set -e\nmount --make-rprivate /\nhostname " + h.name + "\n" + setup +
		"\n: >" + ready + "\nset +e\ntrap '' TERM INT HUP\nwhile :; do sleep 3600 & wait; done\n"
	holder := h.MustStart(t, Command{Name: "machine", Argv: []string{
		"unshare", "--mount", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "--propagation", "private",
		"bash", "-c", script,
	}})
	WaitFor(t, bootBound, "the machine "+h.name, func() bool {
		_, err := os.Stat(ready)
		return err == nil || holder.Exited()
	})
	if holder.Exited() {
		return fmt.Errorf("the set-up of the machine %s failed, see %s", h.name, holder.LogPath)
	}
	first := must.Get(strconv.Atoi(strings.TrimSpace(ReadFile(t, fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", holder.PID)))))(t)
	h.mu.Lock()
	h.machine = &machine{first: first, holder: holder}
	h.mu.Unlock()
	return nil
}

// machine is the namespaces that a booted host has beside its network.
type machine struct {
	first  int // its process 1, as seen from outside
	holder *Process
	root   bool // it has a root directory of its own
}

// enter is the command line prefix that runs a command in the host.
func (h *Host) enter() []string {
	h.mu.Lock()
	m := h.machine
	h.mu.Unlock()
	if h.namespace == "" {
		return nil
	}
	if m == nil {
		return []string{"ip", "netns", "exec", h.namespace}
	}
	if m.holder.Exited() { // its process id may be somebody else's by now
		return []string{"sh", "-c", "echo the machine is off: boot it first >&2; exit 125", h.name}
	}
	argv := []string{"nsenter", "--target", strconv.Itoa(m.first), "--mount", "--net", "--ipc", "--uts", "--pid"}
	if m.root {
		argv = append(argv, "--root", "--wd")
	}
	return append(argv, "--")
}
