package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/hook"
)

// readOnlyMountsScript is a shell script that remounts everything read-only, except the directory
// $0, /dev, /proc and /sys, and then runs its arguments. A mount that is hidden by another mount
// cannot be remounted, but it cannot be reached either.
const readOnlyMountsScript = `mount --bind "$0" "$0"
mounts=$(findmnt --list --noheadings --output TARGET)
while IFS= read -r m; do
	case $m in /dev | /dev/* | /proc | /proc/* | /sys | /sys/*) continue ;; esac
	[ "$m" -ef "$0" ] || mount -o remount,bind,ro "$m" || ! mountpoint -q "$m" || exit 1
done <<END
$mounts
END
exec "$@"`

// CanSandbox reports whether the restored copy can be restricted to writing in its own directory.
// That requires root.
func CanSandbox() bool { return os.Geteuid() == 0 }

// sandboxCommand returns a wrapper command under which the restored copy can write only to its own
// directory. It returns nil if the agent is not root.
//
// The WAL refers to a tablespace that was created after the backup by its absolute path, and no
// option remaps that path. Without the sandbox, the copy would replay into production's files.
func (c *Config) sandboxCommand() []string {
	if !CanSandbox() {
		return nil
	}
	// With slave propagation, a file system that the host unmounts does not stay mounted here.
	return []string{"unshare", "--mount", "--propagation=slave", "sh", "-ec", readOnlyMountsScript, c.scratchPath("")}
}

// isCopyRunning reports whether the restored copy is running. It checks that the process in the
// copy's postmaster.pid works in the copy's data directory. After a power loss, that PID may belong
// to the production server, which pg_ctl would then signal.
func (c *Config) isCopyRunning(ctx context.Context) (bool, error) {
	raw, _ := os.ReadFile(c.scratchPath("data/postmaster.pid"))
	line, _, _ := strings.Cut(string(raw), "\n")
	pid, _ := strconv.Atoi(line)
	if pid <= 0 {
		return false, nil
	}
	_, err := c.runAsUser(ctx, "test", fmt.Sprintf("/proc/%d/cwd", pid), "-ef", c.scratchPath("data"))
	if hook.ExitCode(err) == 1 {
		return false, nil
	}
	return err == nil, err
}

// checkAllWALReplayed returns an error unless the recovery of the restored copy reached lastSegment
// or a later segment. The copy's newest timeline history file shows where its recovery ended.
//
// The check is needed because PostgreSQL treats a segment that it cannot fetch or read as the end
// of the archive, and opens the database without an error.
func (c *Config) checkAllWALReplayed(ctx context.Context, b *backup, lastSegment string) error {
	files, _ := filepath.Glob(c.scratchPath("data/pg_wal/*.history"))
	if len(files) == 0 {
		return fmt.Errorf("cannot verify that the restore test replayed all WAL. The copy restored from backup %s "+
			"has no timeline history file to show where the recovery ended", b.Label)
	}
	history, err := c.runAsUser(ctx, "cat", files[len(files)-1])
	if err != nil {
		return err
	}
	// The recovery ended where the copy's new timeline forked from its parent, so end is the last
	// segment that it replayed.
	end := b.lastParentSegment(history)
	if end[:8] < lastSegment[:8] || end[8:] < lastSegment[8:] {
		return fmt.Errorf("WAL replay stopped early in the restore test of backup %s. It ended in WAL segment %s, "+
			"but the archive continues to %s. Run `pgbackrest verify`, and take a new full "+
			"backup", b.Label, end, lastSegment)
	}
	return nil
}

var corruptPagePattern = regexp.MustCompile(`invalid page in block \d+ of relation "?[\w/.]+"?`)

// redactedError is the failure of a program that reads table rows and may quote them in its error
// output. Its message leaves that output out, because the outcome of a step is kept for years.
type redactedError struct {
	summary string
	cause   error
}

// Error returns the summary with the location of a corrupt page, if there is one, or else with the
// exit code.
func (d redactedError) Error() string {
	if e, ok := errors.AsType[*hook.ExitError](d.cause); ok && corruptPagePattern.MatchString(e.Stderr) {
		return d.summary + ": " + corruptPagePattern.FindString(e.Stderr)
	}
	return fmt.Sprintf("%s (exit code %d). PostgreSQL's error is in the log of witness-agent",
		d.summary, hook.ExitCode(d.cause))
}

// PrivateCause returns the full error, which may be written only to the log on this host.
func (d redactedError) PrivateCause() error { return d.cause }
