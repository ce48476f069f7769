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

// testDatabase is a PostgreSQL server that archives its WAL. It has everything that a careless test
// restore could overwrite: a tablespace, a symlinked pg_wal, and a pgBackRest configuration that is
// intended for rebuilding a standby.
type testDatabase struct {
	*pgbackrest.Config
	t    *testing.T
	host *lab.Host
	dir  string
}

// newTestDatabase starts the server and creates its pgBackRest stanza. While a file named "lose"
// exists, the server's archive command discards WAL segments and reports success.
func newTestDatabase(t *testing.T) *testDatabase {
	l := lab.Open(t)
	s := &testDatabase{t: t, host: l.AddHost(t, "db", 21), dir: filepath.Join(l.DataDir(), "db")}
	s.host.Run(t, "install", "-d", "-o", "postgres", s.dir)
	s.Config = &pgbackrest.Config{
		Stanza:     "shop",
		ScratchDir: l.DataDir(),
		ConfigFile: lab.WriteFile(t, s.dir, "pgbackrest.conf", strings.ReplaceAll(`[global]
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
`, "DIR", s.dir)),
	}
	if validationErrs := s.ValidationErrors(); validationErrs != nil {
		t.Fatal(validationErrs)
	}
	t.Cleanup(func() { must.NoError(t, s.CleanUp(context.Background())) })
	s.runScript(`mkdir space; initdb -N -k --wal-segsize=1 -X $PWD/wal data
echo "fsync=off
listen_addresses=''
unix_socket_directories='$PWD'" >>data/postgresql.conf
echo "archive_mode=on
archive_command='test -e $PWD/lose || pgbackrest archive-push %p'" >>data/postgresql.auto.conf
pg_ctl -D data -l log start; pgbackrest stanza-create
psql -c "create tablespace space location '$PWD/space'" -c 'create table t (n int) tablespace space'`)
	return s
}

// runScript runs a shell script as the user postgres in the database's directory, and returns its
// output.
func (s *testDatabase) runScript(script string) string {
	s.t.Helper()
	return must.Get(s.host.Exec(s.t.Context(), lab.Command{
		User: "postgres",
		Dir:  s.dir,
		Argv: []string{"sh", "-ec", "PATH=" + lab.PostgresBinDir(s.t) + ":$PATH\n" + script},
		Env: []string{
			"PGHOST=" + s.dir, "PGBACKREST_STANZA=shop", "PGBACKREST_CONFIG=" + s.ConfigFile,
		},
	}))(s.t)
}

// writeAndArchive adds a row in its own WAL segment, and waits until PostgreSQL considers that
// segment archived.
func (s *testDatabase) writeAndArchive() {
	s.runScript(`psql -c 'insert into t values (1)' -c 'select pg_switch_wal()'`)
	lab.WaitFor(s.t, lab.DefaultTimeout, "the archiver", func() bool {
		return !strings.Contains(s.runScript("ls wal/archive_status"), ".ready")
	})
}

// expectJob runs a backup or restore job, and cleans up after it. It fails the test unless the job
// succeeds or fails as wantSuccess specifies, and its output contains all of wantTexts.
func (s *testDatabase) expectJob(
	job func(context.Context, api.Task) (api.TaskOutcome, error), wantSuccess bool, wantTexts ...string,
) {
	s.t.Helper()
	out, err := job(s.t.Context(), api.Task{})
	text := fmt.Sprint(out.Text, out.Findings, err)
	s.t.Log(text)
	if wantSuccess != (err == nil) || lab.CheckContains(text, wantTexts...) != nil {
		s.t.Fatalf("want success %t with %q", wantSuccess, wantTexts)
	}
	must.NoError(s.t, s.CleanUp(s.t.Context()))
}

// TestGapInWALArchive checks that the jobs detect a gap in the WAL archive that pgBackRest does not
// report, and that a new backup makes a restore possible again.
func TestGapInWALArchive(t *testing.T) {
	t.Parallel()
	s := newTestDatabase(t)
	s.expectJob(s.Restore, false, "has no backup")
	s.expectJob(s.Backup, true, "full backup")
	s.writeAndArchive()
	s.runScript("touch lose") // This simulates a primary that fails before it has archived a segment.
	s.writeAndArchive()
	s.runScript(
		`rm lose; pg_ctl -D data stop; touch data/standby.signal; pg_ctl -D data -l log start; pg_ctl -D data promote`,
	)
	s.writeAndArchive()
	if info := s.runScript("pgbackrest check; pgbackrest info"); !strings.Contains(info, "status: ok") {
		t.Errorf("pgBackRest now detects the WAL gap, but this test expects status ok:\n%s", info)
	}
	s.expectJob(s.Restore, false, "has a gap. 1 segment")
	s.expectJob(s.Backup, true, "has a gap. 1 segment")
	s.CheckQuery = "select count(*) = 3 from t"
	s.expectJob(s.Restore, true, "missing=0")
}

// TestRestoreHasNoSideEffects checks that a test restore changes neither the production data nor
// the backup repository, and that it fails if a new timeline appears in the archive.
func TestRestoreHasNoSideEffects(t *testing.T) {
	t.Parallel()
	s := newTestDatabase(t)
	s.expectJob(s.Backup, true)
	s.writeAndArchive()
	s.runScript(`pg_ctl -D data stop; touch data/standby.signal; pg_ctl -D data -l log start; pg_ctl -D data promote`)
	s.writeAndArchive()
	s.runScript("pg_ctl -D data stop")
	const production = "find data wal space repo touched -type f -printf '%p %T@\n' 2>/dev/null | sort"
	before := s.runScript(production)
	s.CheckQuery = "select count(*) = 2 from t"
	s.expectJob(s.Restore, true, "missing=0", "no new timeline")
	if _, err := os.Stat(filepath.Join(s.ScratchDir, "quorate-restore-shop")); err == nil ||
		s.runScript(production) != before {
		t.Error("the copy is left, or production has changed")
	}
	s.CheckQuery = "select count(*) = 3 from t"
	s.expectJob(s.Restore, false, "did not return true")

	s.CheckQuery = fmt.Sprintf(`\! touch %s/00000003.history; echo t`,
		strings.TrimSpace(s.runScript("echo $PWD/repo/archive/shop/*-1")))
	s.expectJob(s.Restore, false, "a new timeline appeared in the WAL archive", "00000003.history")
}

// TestRestoreAfterLaterChanges checks restores after later changes: a new tablespace, a failing
// check query and a corrupt WAL segment. It also checks that the cleanup never stops the production
// server.
func TestRestoreAfterLaterChanges(t *testing.T) {
	t.Parallel()
	s := newTestDatabase(t)
	s.expectJob(s.Backup, true)
	s.runScript(
		`mkdir late; psql -c "create tablespace late location '$PWD/late'" -c 'alter table t set tablespace late'`,
	)
	s.writeAndArchive()
	s.expectJob(s.Restore, false, "Read-only file system")

	s.expectJob(s.Backup, true)
	s.CheckQuery = "select ('row ' || n)::int = 1 from t"
	_, err := s.Restore(t.Context(), api.Task{})
	isCheckQueryFailure := lab.CheckContains(fmt.Sprint(err), "failed the check_query") == nil
	if !isCheckQueryFailure || strings.Contains(err.Error(), "row 1") {
		t.Errorf("want a failure that quotes no row: %v", err)
	}
	must.NoError(t, s.CleanUp(t.Context()))

	s.writeAndArchive()
	s.runScript(`file=$(ls repo/archive/shop/*/*/*-* | tail -1); dd if=/dev/zero of=$file bs=8k count=1 conv=notrunc`)
	s.expectJob(s.Restore, false, "stopped early")

	// This simulates a power loss after which the production server has the PID that the restored
	// copy had.
	s.host.Run(t, "install", "-D", "-m", "644", "-t", filepath.Join(s.ScratchDir, "quorate-restore-shop/data"),
		s.dir+"/data/PG_VERSION", s.dir+"/data/postmaster.pid")
	must.NoError(t, s.CleanUp(t.Context()))
	s.runScript("psql -c select")
}

// TestDamagedPage checks that a corrupt page fails both jobs. pgBackRest itself copies a page with
// a wrong checksum, prints a warning, and exits with 0.
func TestDamagedPage(t *testing.T) {
	t.Parallel()
	s := newTestDatabase(t)
	s.writeAndArchive()
	s.runScript(`file=$(psql -Atc "select pg_relation_filepath('t')"); pg_ctl -D data stop
printf x | dd of=data/$file bs=1 seek=8188 conv=notrunc; pg_ctl -D data -l log start`)
	s.expectJob(s.Backup, false, "corrupt pages")
	// pgBackRest 2.45 restores the page, and the copy is unreadable. Version 2.60 refuses to
	// restore it.
	s.expectJob(s.Restore, false, "invalid page")
}

// TestBackupWithoutEffect checks that the job fails if no backup was created. A wrapper script may
// skip a backup and exit with 0, for example on a host that is not the primary.
func TestBackupWithoutEffect(t *testing.T) {
	s := newTestDatabase(t)
	s.expectJob(s.Backup, true)
	// The job runs pgbackrest through setpriv, which resets PATH, so the wrapper replaces setpriv.
	dir := t.TempDir()
	const wrapper = "#!/bin/sh\ncase \"$*\" in *' backup '*) exit 0;; esac\nexec /usr/bin/setpriv \"$@\"\n"
	must.NoError(t, os.Chmod(lab.WriteFile(t, dir, "setpriv", wrapper), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	s.expectJob(s.Backup, false, "no backup was taken")
}
