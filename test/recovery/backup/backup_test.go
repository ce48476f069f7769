//go:build integration

package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/task/pgbackrest"
	"github.com/quorate/quorate/witness/api"
)

// site is a PostgreSQL that archives, with all that a careless restore would write to: a tablespace, a linked pg_wal, and a
// configuration of pgBackRest that is made for rebuilding a standby.
type site struct {
	*pgbackrest.Config
	t    *testing.T
	host *lab.Host
	dir  string
}

func open(t *testing.T) *site {
	l := lab.Open(t)
	s := &site{t: t, host: l.AddHost(t, "db", 21), dir: filepath.Join(l.DataDir(), "db")}
	s.host.Run(t, "install", "-d", "-o", "postgres", s.dir)
	s.Config = &pgbackrest.Config{Stanza: "shop", ScratchDir: l.DataDir(), ConfigFile: lab.WriteFile(t, s.dir, "pgbackrest.conf", strings.ReplaceAll(`[global]
repo1-path=DIR/repo
lock-path=DIR/lock
log-level-file=off
compress-type=none
repo1-bundle=y
[global:restore]
link-all=y
delta=y
recovery-option=archive_cleanup_command=touch DIR/touched
[shop]
pg1-path=DIR/data
pg1-socket-path=DIR
`, "DIR", s.dir))}
	if faults := s.ValidationErrors(); faults != nil {
		t.Fatal(faults)
	}
	t.Cleanup(func() { must.NoError(t, s.CleanUp(context.Background())) })
	s.sh(`mkdir space; initdb -N -k --wal-segsize=1 -X $PWD/wal data
echo "fsync=off
listen_addresses=''
unix_socket_directories='$PWD'" >>data/postgresql.conf
echo "archive_mode=on
archive_command='test -e $PWD/lose || pgbackrest archive-push %p'" >>data/postgresql.auto.conf
pg_ctl -D data -l log start; pgbackrest stanza-create
psql -c "create tablespace space location '$PWD/space'" -c 'create table t (n int) tablespace space'`)
	return s
}

func (s *site) sh(script string) string {
	s.t.Helper()
	return must.Get(s.host.Exec(s.t.Context(), lab.Command{User: "postgres", Dir: s.dir, Argv: []string{"sh", "-ec", "PATH=" + lab.PostgresBinDir(s.t) + ":$PATH\n" + script}, Env: []string{
		"PGHOST=" + s.dir, "PGBACKREST_STANZA=shop", "PGBACKREST_CONFIG=" + s.ConfigFile,
	}}))(s.t)
}

// write adds a row in a segment of its own, and waits until PostgreSQL takes that for archived.
func (s *site) write() {
	s.sh(`psql -c 'insert into t values (1)' -c 'select pg_switch_wal()'`)
	lab.WaitFor(s.t, lab.DefaultTimeout, "the archiver", func() bool { return !strings.Contains(s.sh("ls wal/archive_status"), ".ready") })
}

// does runs a job, which has to end so and say that.
func (s *site) does(job func(context.Context, api.Task) (api.TaskOutcome, error), ok bool, says ...string) {
	s.t.Helper()
	out, err := job(s.t.Context(), api.Task{})
	text := fmt.Sprint(out.Text, out.Findings, err)
	if s.t.Log(text); ok != (err == nil) || lab.CheckContains(text, says...) != nil {
		s.t.Fatalf("want success %t with %q", ok, says)
	}
	must.NoError(s.t, s.CleanUp(s.t.Context()))
}

func TestHoleInTheChain(t *testing.T) {
	t.Parallel()
	s := open(t)
	s.does(s.Restore, false, "has no backup")
	s.does(s.Backup, true, "full backup")
	s.write()
	s.sh("touch lose") // as a primary does that dies before it has archived
	s.write()
	s.sh(`rm lose; pg_ctl -D data stop; touch data/standby.signal; pg_ctl -D data -l log start; pg_ctl -D data promote`)
	s.write()
	if info := s.sh("pgbackrest check; pgbackrest info"); !strings.Contains(info, "status: ok") {
		t.Errorf("pgBackRest sees the hole by itself now:\n%s", info)
	}
	s.does(s.Restore, false, "has a gap. 1 segment")
	s.does(s.Backup, true, "has a gap. 1 segment")
	s.CheckQuery = "select count(*) = 3 from t"
	s.does(s.Restore, true, "missing=0")
}

func TestRestoreTouchesNothing(t *testing.T) {
	t.Parallel()
	s := open(t)
	s.does(s.Backup, true)
	s.write()
	s.sh(`pg_ctl -D data stop; touch data/standby.signal; pg_ctl -D data -l log start; pg_ctl -D data promote`)
	s.write()
	s.sh("pg_ctl -D data stop")
	const production = "find data wal space repo touched -type f -printf '%p %T@\n' 2>/dev/null | sort"
	before := s.sh(production)
	s.CheckQuery = "select count(*) = 2 from t"
	s.does(s.Restore, true, "missing=0", "no new timeline")
	if _, err := os.Stat(filepath.Join(s.ScratchDir, "quorate-restore-shop")); err == nil || s.sh(production) != before {
		t.Error("the copy is left, or production has changed")
	}
	s.CheckQuery = "select count(*) = 3 from t"
	s.does(s.Restore, false, "did not return true")

	s.CheckQuery = fmt.Sprintf(`\! touch %s/00000003.history; echo t`, strings.TrimSpace(s.sh("echo $PWD/repo/archive/shop/*-1")))
	s.does(s.Restore, false, "00000003.history appeared in the WAL archive")
}

func TestWhatComesAfterTheBackup(t *testing.T) {
	t.Parallel()
	s := open(t)
	s.does(s.Backup, true)
	s.sh(`mkdir late; psql -c "create tablespace late location '$PWD/late'" -c 'alter table t set tablespace late'`)
	s.write()
	s.does(s.Restore, false, "Read-only file system")

	s.does(s.Backup, true)
	s.CheckQuery = "select ('row ' || n)::int = 1 from t"
	if _, err := s.Restore(t.Context(), api.Task{}); lab.CheckContains(fmt.Sprint(err), "failed the check_query") != nil || strings.Contains(err.Error(), "row 1") {
		t.Errorf("want a failure that quotes no row: %v", err)
	}
	must.NoError(t, s.CleanUp(t.Context()))

	s.write()
	s.sh(`file=$(ls repo/archive/shop/*/*/*-* | tail -1); dd if=/dev/zero of=$file bs=8k count=1 conv=notrunc`)
	s.does(s.Restore, false, "stopped early")

	// As after a power loss, when production has got the number that the copy had.
	s.host.Run(t, "install", "-D", "-m", "644", "-t", filepath.Join(s.ScratchDir, "quorate-restore-shop/data"), s.dir+"/data/PG_VERSION", s.dir+"/data/postmaster.pid")
	must.NoError(t, s.CleanUp(t.Context()))
	s.sh("psql -c select")
}

// pgBackRest copies a page whose checksum is wrong, warns, and ends with 0.
func TestDamagedPage(t *testing.T) {
	t.Parallel()
	s := open(t)
	s.write()
	s.sh(`file=$(psql -Atc "select pg_relation_filepath('t')"); pg_ctl -D data stop
printf x | dd of=data/$file bs=1 seek=8188 conv=notrunc; pg_ctl -D data -l log start`)
	s.does(s.Backup, false, "corrupt pages")
	s.does(s.Restore, false, "invalid page") // 2.45 restores it, and the copy cannot be read; 2.60 refuses
}

// A wrapper script may skip a backup and exit with 0, for example on a host that is not the primary.
func TestBackupWithoutEffect(t *testing.T) {
	s := open(t)
	s.does(s.Backup, true)
	// The job runs pgbackrest through setpriv, which resets PATH, so the wrapper replaces setpriv.
	dir := t.TempDir()
	const wrapper = "#!/bin/sh\ncase \"$*\" in *' backup '*) exit 0;; esac\nexec /usr/bin/setpriv \"$@\"\n"
	must.NoError(t, os.Chmod(lab.WriteFile(t, dir, "setpriv", wrapper), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	s.does(s.Backup, false, "no backup was taken")
}
