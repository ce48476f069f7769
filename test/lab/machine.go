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

// bootTimeout limits the time that a host may take to boot.
const bootTimeout = 60 * time.Second

// Boot gives the host its own mount, IPC, UTS and PID namespaces in addition to its network
// namespace. Software with fixed paths needs these. The bash script setup runs in the new
// namespaces before Boot returns, and its mounts are visible only on this host. Start and Exec then
// run their commands in the same namespaces.
//
// A power loss (KillAll) destroys the namespaces, and only the files behind the mounts remain. The
// host must be booted again before anything can run on it.
func (h *Host) Boot(t testing.TB, setup string) {
	t.Helper()
	must.NoError(t, h.tryBoot(t, setup))
}

// tryBoot is like Boot, but returns an error if the setup script fails.
func (h *Host) tryBoot(t testing.TB, setup string) error {
	t.Helper()
	h.mu.Lock()
	h.machine = nil
	h.mu.Unlock()
	ready := filepath.Join(h.lab.dataDir, h.name+".ready")
	must.NoError(t, os.RemoveAll(ready))
	// Bash runs as PID 1 and reaps orphans. A signal to the process group must not end it.
	script := "set -e\nmount --make-rprivate /\nhostname " + h.name + "\n" + setup +
		"\n: >" + ready + "\nset +e\ntrap '' TERM INT HUP\nwhile :; do sleep 3600 & wait; done\n"
	holder := h.MustStart(t, Command{Name: "machine", Argv: []string{
		"unshare", "--mount", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "--propagation", "private",
		"bash", "-c", script,
	}})
	WaitFor(t, bootTimeout, "the machine "+h.name, func() bool {
		_, err := os.Stat(ready)
		return err == nil || holder.Exited()
	})
	if holder.Exited() {
		return fmt.Errorf("the set-up of the machine %s failed, see %s", h.name, holder.LogPath)
	}
	children := ReadFile(t, fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", holder.PID))
	initPID := must.Get(strconv.Atoi(strings.TrimSpace(children)))(t)
	h.mu.Lock()
	h.machine = &machine{initPID: initPID, holder: holder}
	h.mu.Unlock()
	return nil
}

// machine describes the namespaces that a booted host has in addition to its network namespace.
type machine struct {
	initPID int // initPID is the host's PID 1, as numbered outside the host.
	// holder is the process that created the namespaces. The host is off once it exits.
	holder     *Process
	hasOwnRoot bool // hasOwnRoot is set if the host has its own root directory.
}

// commandPrefix returns the command line prefix that runs a command inside the host's namespaces.
// For a booted host that is off, the prefix makes the command fail with exit code 125.
func (h *Host) commandPrefix() []string {
	h.mu.Lock()
	m := h.machine
	h.mu.Unlock()
	if h.namespace == "" {
		return nil
	}
	if m == nil {
		return []string{"ip", "netns", "exec", h.namespace}
	}
	if m.holder.Exited() { // The PID of init may have been reused by now.
		return []string{"sh", "-c", "echo the machine is off: boot it first >&2; exit 125", h.name}
	}
	argv := []string{"nsenter", "--target", strconv.Itoa(m.initPID), "--mount", "--net", "--ipc", "--uts", "--pid"}
	if m.hasOwnRoot {
		argv = append(argv, "--root", "--wd")
	}
	return append(argv, "--")
}
