package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// BootSystemd boots the host as a container with a real systemd, using systemd-nspawn. The
// container has the programs of the local machine, read-only, and its own /etc, /var, /root and
// /run. Its files are in [Host.RootDir], and survive a power loss (KillAll). Each element of binds
// is an additional read-only mount in the format of --bind-ro, SOURCE:TARGET. If the caller has
// installed a system in RootDir, the container runs the programs of that system instead.
func (h *Host) BootSystemd(t testing.TB, binds ...string) {
	t.Helper()
	h.mu.Lock()
	h.machine = nil
	h.mu.Unlock()
	must.NoError(t, h.createRootDir())
	// `ip netns exec` hides the control groups, which systemd needs, so nsenter returns to the
	// mount namespace of the test process. The flags --keep-unit and --register=no are needed
	// because the local machine may not run systemd.
	argv := []string{
		"nsenter", "--target", strconv.Itoa(os.Getpid()), "--mount", "--", "systemd-nspawn", "--quiet", "--directory",
		h.RootDir(), "--machine", h.name, "--hostname", h.name, "--register=no", "--keep-unit",
	}
	if _, err := os.Stat(filepath.Join(h.RootDir(), "usr/bin")); err != nil {
		argv = append(argv, "--bind-ro=/usr")
	}
	argv = append(argv, "--capability=CAP_NET_ADMIN") // The host has its own network namespace, and may use nftables.
	for _, b := range binds {
		argv = append(argv, "--bind-ro="+b)
	}
	holder := h.MustStart(t, Command{Name: "machine", Argv: append(argv, "--boot")})
	Wait(t, bootTimeout, "systemd of "+h.name, func(ctx context.Context) error {
		if holder.Exited() {
			return fmt.Errorf("the machine is off, see %s", holder.LogPath)
		}
		initPID, err := findInitPID(holder.PID)
		if err != nil {
			return err
		}
		h.mu.Lock()
		h.machine = &machine{initPID: initPID, holder: holder, hasOwnRoot: true}
		h.mu.Unlock()
		out, err := h.Exec(ctx, Command{Dir: "/", Argv: []string{"systemctl", "is-system-running"}})
		if state := strings.TrimSpace(out); state == "running" || state == "degraded" {
			return nil
		}
		return errors.Join(errors.New("it is "+strings.TrimSpace(out)), err)
	})
}

// RootDir returns the root directory of a host that was booted with [Host.BootSystemd].
func (h *Host) RootDir() string { return filepath.Join(h.lab.dataDir, h.name, "root") }

// createRootDir creates a minimal root file system for systemd-nspawn, unless the host has one from
// an earlier boot.
func (h *Host) createRootDir() error {
	root := h.RootDir()
	if _, err := os.Stat(root); err == nil {
		return nil
	}
	for _, dir := range []string{
		"etc/systemd/system", "etc/default", "var/lib", "var/log", "proc", "sys", "dev", "run", "tmp", "root", "usr",
	} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			return err
		}
	}
	for _, name := range []string{"bin", "sbin", "lib", "lib64"} {
		if err := os.Symlink("usr/"+name, filepath.Join(root, name)); err != nil {
			return err
		}
	}
	for _, name := range []string{"os-release", "nsswitch.conf", "ld.so.cache", "login.defs", "pam.d", "alternatives"} {
		_, err := runCommand(context.Background(), "", "cp", "-rL", "--no-preserve=ownership", "/etc/"+name,
			filepath.Join(root, "etc"))
		if err != nil && name != "alternatives" {
			return err
		}
	}
	// Mask the units that manage a whole machine and have no purpose in a container.
	for _, unit := range []string{
		"systemd-networkd.service", "systemd-resolved.service", "systemd-timesyncd.service", "systemd-logind.service",
		"console-getty.service", "getty.target", "dbus.service", "dbus.socket",
	} {
		if err := os.Symlink("/dev/null", filepath.Join(root, "etc/systemd/system", unit)); err != nil {
			return err
		}
	}
	return errors.Join(
		os.WriteFile(filepath.Join(root, "etc/machine-id"), nil, 0o444),
		os.WriteFile(filepath.Join(root, "etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644),
		os.WriteFile(filepath.Join(root, "etc/passwd"), []byte("root:x:0:0::/root:/bin/sh\n"), 0o644),
		os.WriteFile(filepath.Join(root, "etc/group"), []byte("root:x:0:\n"), 0o644),
	)
}

// findInitPID searches pid and its descendants for the process that is PID 1 in a nested PID
// namespace. It returns the PID that this process has outside that namespace.
func findInitPID(pid int) (int, error) {
	for queue := []int{pid}; len(queue) > 0; queue = queue[1:] {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", queue[0]))
		if err != nil {
			continue // The process has exited.
		}
		for line := range strings.Lines(string(status)) {
			if ids := strings.Fields(line); len(ids) > 2 && ids[0] == "NSpid:" && ids[len(ids)-1] == "1" {
				return queue[0], nil
			}
		}
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", queue[0]))
		for _, text := range strings.Fields(string(children)) {
			if child, err := strconv.Atoi(text); err == nil && !slices.Contains(queue, child) {
				queue = append(queue, child)
			}
		}
	}
	return 0, errors.New("it has no process 1 yet")
}
