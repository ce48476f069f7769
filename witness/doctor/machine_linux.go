package doctor

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/api"
)

// isClockSynced reports whether the clock is synchronized, which the time daemon tells the kernel.
// See adjtimex(2). known is false if the system call fails.
func isClockSynced() (synced, known bool) {
	state, err := unix.Adjtimex(&unix.Timex{})
	return state != unix.TIME_ERROR, err == nil
}

// checkDataDirPermissions reports a data directory that is inaccessible, is not a directory, or is
// open to other users.
func checkDataDirPermissions(_ context.Context, m *Machine) []api.Condition {
	info, err := os.Stat(m.DataDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil // The directory is created at the first start.
	} else if err != nil {
		return newFinding(true, "correct the path and the owner of the data directory",
			"cannot access the data directory: %v", err)
	}
	if !info.IsDir() {
		return newFinding(true, "correct `data_dir` in the witness configuration",
			"the configured data path %s is not a directory", m.DataDir)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return newFinding(false, "chmod 700 "+m.DataDir,
			"other users can access the data directory (mode %04o). It contains keys", info.Mode().Perm())
	}
	return nil
}

// unneededReaders returns the classes of users that can read a file without needing to, as chmod
// names them: "g", "o", "go" or "". The group is not reported if the file belongs to another user,
// or if root has assigned it to a group, because the witness then reads the file through that
// group.
func unneededReaders(info os.FileInfo) (classes string) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		isOwnFile := int(stat.Uid) == os.Geteuid()
		isSharedByRoot := stat.Uid == 0 && stat.Gid != 0
		isGroupReadable := info.Mode()&0o040 != 0
		if isOwnFile && !isSharedByRoot && isGroupReadable {
			classes = "g"
		}
	}
	if info.Mode()&0o004 != 0 {
		classes += "o"
	}
	return classes
}

// RerunAsOwner runs the doctor again as the owner of the data directory dir, if the caller is root.
// Checks as root would prove nothing about the permissions of the witness, and could create files
// that the witness cannot open. done is false if no second run is needed. The error is
// [ErrProblemsFound] if the second run found problems.
func RerunAsOwner(ctx context.Context, dir, config, format string, out io.Writer) (done bool, err error) {
	info, err := os.Stat(dir)
	if os.Geteuid() != 0 || err != nil {
		return false, nil
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return false, nil
	}
	self, err := os.Executable()
	if err != nil {
		return true, err
	}
	cmd := exec.CommandContext(ctx, self, "doctor", "--config", config, "--output", format)
	cmd.Stdout, cmd.Stderr = out, io.Discard
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Credential:  &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid},
		AmbientCaps: []uintptr{unix.CAP_NET_BIND_SERVICE}, // The systemd unit grants the same capability.
	}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return true, ErrProblemsFound
	}
	return true, err
}
