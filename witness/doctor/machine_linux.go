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

// clockSynced asks the kernel, adjtimex(2): whoever keeps the clock tells it.
func clockSynced() (synced, known bool) {
	state, err := unix.Adjtimex(&unix.Timex{})
	return state != unix.TIME_ERROR, err == nil
}

func checkOwner(_ context.Context, p *Machine) []api.Condition {
	info, err := os.Stat(p.DataDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil // it is made at the first start
	} else if err != nil {
		return one(true, "correct the path and the owner of the data directory", "cannot access the data directory: %v", err)
	}
	if !info.IsDir() {
		return one(true, "correct `data_dir` in the witness configuration", "the configured data path %s is not a directory", p.DataDir)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return one(false, "chmod 700 "+p.DataDir, "other users can access the data directory, which contains keys (mode %04o)", info.Mode().Perm())
	}
	return nil
}

// otherReaders says who can read a file and need not, as chmod names them. Of a file that
// is somebody else's, or that root gave to a group, the group is how the witness gets at it.
func otherReaders(info os.FileInfo) (who string) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) == os.Geteuid() && (stat.Uid != 0 || stat.Gid == 0) && info.Mode()&0o040 != 0 {
		who = "g"
	}
	if info.Mode()&0o004 != 0 {
		who += "o"
	}
	return who
}

// RerunAsOwner runs the doctor again with the rights of the witness, if root calls it:
// what root can read and write proves nothing, and what root writes the witness
// could not open. done is false if there is no need to.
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
	c := exec.CommandContext(ctx, self, "doctor", "--config", config, "--output", format)
	c.Stdout, c.Stderr = out, io.Discard
	c.SysProcAttr = &syscall.SysProcAttr{
		Credential:  &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid},
		AmbientCaps: []uintptr{unix.CAP_NET_BIND_SERVICE}, // as the unit gives it
	}
	err = c.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return true, ErrProblemsFound
	}
	return true, err
}
