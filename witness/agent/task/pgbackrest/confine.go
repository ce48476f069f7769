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

// readOnly runs its arguments where only the folder $0 can be written, beside /dev, /proc and /sys. A mount that another one hides
// cannot be changed, nor reached.
const readOnly = `mount --bind "$0" "$0"
mounts=$(findmnt --list --noheadings --output TARGET)
while IFS= read -r m; do
	case $m in /dev | /dev/* | /proc | /proc/* | /sys | /sys/*) continue ;; esac
	[ "$m" -ef "$0" ] || mount -o remount,bind,ro "$m" || ! mountpoint -q "$m" || exit 1
done <<END
$mounts
END
exec "$@"`

// CanSandbox says whether the copy can write to its own folder alone. That takes root.
func CanSandbox() bool { return os.Geteuid() == 0 }

// confine goes before the command that starts the copy. WAL names a tablespace that is younger than the backup by its whole path,
// and no option maps that: the copy would replay into production's files.
func (c *Config) confine() []string {
	if !CanSandbox() {
		return nil
	}
	// A slave, so that what the machine unmounts does not stay mounted here.
	return []string{"unshare", "--mount", "--propagation=slave", "sh", "-ec", readOnly, c.in("")}
}

// runs says whether the process in the copy's postmaster.pid is the copy. After a power loss the number may be production's,
// and pg_ctl would signal that.
func (c *Config) runs(ctx context.Context) (bool, error) {
	raw, _ := os.ReadFile(c.in("data/postmaster.pid"))
	line, _, _ := strings.Cut(string(raw), "\n")
	pid, _ := strconv.Atoi(line)
	if pid <= 0 {
		return false, nil
	}
	_, err := c.run(ctx, "test", fmt.Sprintf("/proc/%d/cwd", pid), "-ef", c.in("data"))
	if hook.ExitCode(err) == 1 {
		return false, nil
	}
	return err == nil, err
}

// replayed fails unless the copy has left production's history in the segment last, or later. PostgreSQL takes a segment that it
// cannot get or read for the end of the archive, and opens.
func (c *Config) replayed(ctx context.Context, b *backup, last string) error {
	files, _ := filepath.Glob(c.in("data/pg_wal/*.history"))
	if len(files) == 0 {
		return fmt.Errorf("cannot verify that the restored copy of backup %s replayed all WAL. The copy has no timeline "+
			"history file, which would show where the recovery ended", b.Label)
	}
	history, err := c.run(ctx, "cat", files[len(files)-1])
	if err != nil {
		return err
	}
	if end := b.fork(history); end[:8] < last[:8] || end[8:] < last[8:] {
		return fmt.Errorf("the recovery of %s stopped early. It ended in WAL segment %s, but the archive continues to %s. "+
			"Run `pgbackrest verify`, and take a new full backup", b.Label, end, last)
	}
	return nil
}

var damage = regexp.MustCompile(`invalid page in block \d+ of relation "?[\w/.]+"?`)

// discreet is the failure of a program that reads rows, and may quote them. An outcome is kept for years.
type discreet struct {
	what  string
	cause error
}

func (d discreet) Error() string {
	if e, ok := errors.AsType[*hook.ExitError](d.cause); ok && damage.MatchString(e.Stderr) {
		return d.what + ": " + damage.FindString(e.Stderr)
	}
	return fmt.Sprintf("%s (exit code %d). PostgreSQL's error is in the log of witness-agent", d.what, hook.ExitCode(d.cause))
}

// PrivateCause is for the log of this machine alone.
func (d discreet) PrivateCause() error { return d.cause }
