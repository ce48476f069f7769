package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

var (
	// plainPath matches paths without shell metacharacters. The paths appear in restore_command,
	// which a shell interprets.
	plainPath       = regexp.MustCompile(`^/[A-Za-z0-9/._+-]*$`)
	settingName     = regexp.MustCompile(`^[a-z][a-z0-9_.]*$`)
	fatalLogPattern = regexp.MustCompile(`(FATAL|PANIC): .*`)
)

// isolationSettings are the PostgreSQL settings that isolate the restored copy from production.
// Operators cannot override them. prepareScratchDir fills in the paths and restore_command.
var isolationSettings = map[string]string{
	// With archiving, the copy's new timeline would enter the archive, and the next standby would
	// not start.
	"archive_mode":            "off",
	"archive_command":         "",
	"archive_cleanup_command": "",
	"recovery_end_command":    "",
	"primary_conninfo":        "",
	"listen_addresses":        "",
	// The copy's subscriptions would consume changes that are meant for production.
	"max_logical_replication_workers": "0",
	"max_worker_processes":            "0", // This disables pg_cron and similar extensions.
	"hot_standby":                     "off",
	"data_directory":                  "",
	"hba_file":                        "",
	"ident_file":                      "",
	"unix_socket_directories":         "",
	"restore_command":                 "",
	"port":                            "5432",
}

// Restore tests the latest backup. It restores the backup with all its WAL into the scratch
// directory, starts that copy, and reads all of its data. It also fails if the WAL archive has a
// gap, or gains a timeline during the test. The caller must remove the copy with [Config.CleanUp].
func (c *Config) Restore(ctx context.Context, _ api.Task) (out api.TaskOutcome, err error) {
	latest, err := c.fetchLatestBackup(ctx)
	if err != nil {
		return out, err
	}
	before, err := c.listArchive(ctx, latest)
	if err != nil {
		return out, err
	}
	chain, lastSegment, err := c.checkWALChain(ctx, latest)
	if err != nil {
		return out, err
	}
	out.Findings = append(out.Findings, chain)
	if chain.Verdict == api.VerdictNo {
		return out, errors.New(chain.Text + ". Take a new full backup")
	}
	if err := errors.Join(c.CleanUp(ctx), c.prepareScratchDir()); err != nil {
		return out, err
	}
	durations, err := c.restoreAndVerify(ctx, latest, lastSegment)
	if err != nil {
		return out, err
	}
	// A copy that archives by mistake does so right after its promotion. A clean shutdown waits for
	// the archiver, so the listing below would show the new timeline.
	pgCtl := c.programPath(latest.version, "pg_ctl")
	dataFlag := "--pgdata=" + c.scratchPath("data")
	if _, err := c.runAsUser(ctx, pgCtl, "stop", dataFlag, "--mode=fast", "--timeout=3600"); err != nil {
		return out, err
	}
	after, err := c.listArchive(ctx, latest)
	if err != nil {
		return out, err
	}
	age := time.Since(time.Unix(latest.Timestamp.Stop, 0))
	out.Findings = append(out.Findings, api.TaskFinding{
		Rule:    "restore.readable",
		Verdict: api.VerdictYes,
		Text:    "the restored copy started, and all of its tables were read",
		Inputs: fmt.Sprintf("backup=%s bytes=%d age=%.0f restore=%.1f recovery=%.1f check=%.1f", latest.Label,
			latest.Info.Size, age.Seconds(), durations.restore.Seconds(), durations.recovery.Seconds(),
			durations.check.Seconds()),
	})
	existedBefore := func(name string) bool { return slices.Contains(before.histories, name) }
	if fresh := slices.DeleteFunc(after.histories, existedBefore); len(fresh) > 0 {
		text := fmt.Sprintf("a new timeline appeared in the WAL archive during the restore test. Did production fail "+
			"over or switch over during the test? If so, keep the timeline's history file, %s. If not, the test "+
			"probably wrote that file. Then remove it from %s before a standby restarts, or the standby could follow "+
			"the wrong timeline", strings.Join(fresh, ", "), after.dir)
		out.Findings = append(out.Findings, api.TaskFinding{
			Rule:    "restore.archive",
			Verdict: api.VerdictNo,
			Text:    text,
		})
		return out, errors.New(text)
	}
	out.Findings = append(out.Findings, api.TaskFinding{
		Rule:    "restore.archive",
		Verdict: api.VerdictYes,
		Text:    "as expected, no new timeline appeared in the WAL archive during the restore test",
	})
	restoreTime := textutil.FormatAge(durations.restore)
	recoveryTime := textutil.FormatAge(durations.recovery)
	checkTime := textutil.FormatAge(durations.check)
	out.Text = fmt.Sprintf("backup %s (%s, %s old) was restored in %s. WAL recovery took %s, and reading all tables "+
		"took %s",
		latest.Label, formatSize(latest.Info.Size), textutil.FormatAge(age), restoreTime, recoveryTime, checkTime)
	return out, nil
}

// restoreDurations holds how long each phase of a restore test took.
type restoreDurations struct {
	restore, recovery, check time.Duration
}

// restoreAndVerify restores the files of a backup, recovers the copy up to at least the WAL segment
// lastSegment, and reads its data. It measures each phase, and leaves the copy running.
func (c *Config) restoreAndVerify(
	ctx context.Context, b *backup, lastSegment string,
) (durations restoreDurations, err error) {
	start := time.Now()
	if err := c.restoreFiles(ctx, b); err != nil {
		return durations, err
	}
	durations.restore = time.Since(start)

	start = time.Now()
	if err := c.startCopy(ctx, b); err != nil {
		return durations, err
	}
	if err := c.checkAllWALReplayed(ctx, b, lastSegment); err != nil {
		return durations, err
	}
	durations.recovery = time.Since(start)

	start = time.Now()
	if err := c.verifyCopy(ctx, b); err != nil {
		return durations, err
	}
	durations.check = time.Since(start)
	return durations, nil
}

// CleanUp stops the restored copy if it is running, and removes its directory. It removes nothing
// if the copy may still be running.
func (c *Config) CleanUp(ctx context.Context) error {
	if running, err := c.isCopyRunning(ctx); err != nil {
		return fmt.Errorf("the restored copy was not removed, because the agent cannot tell if it is running. Stop "+
			"any PostgreSQL server that runs in %s, and then remove that directory. Cause: "+
			"%w", c.scratchPath("data"), err)
	} else if running {
		version, _ := os.ReadFile(c.scratchPath("data/PG_VERSION"))
		pgCtl := c.programPath(strings.TrimSpace(string(version)), "pg_ctl")
		_, _ = c.runAsUser(ctx, pgCtl, "stop", "--pgdata="+c.scratchPath("data"), "--mode=immediate")
		if running, err := c.isCopyRunning(ctx); running || err != nil {
			return fmt.Errorf("cannot stop the restored copy in %s. Stop it manually, and remove that directory",
				c.scratchPath(""))
		}
	}
	if err := os.RemoveAll(c.scratchPath("")); err != nil {
		return fmt.Errorf("the restored copy was not removed: %w. Delete %s manually", err, c.scratchPath(""))
	}
	return nil
}

// scratchPath returns the path of a file in the restore test's directory. An empty name returns the
// directory itself.
func (c *Config) scratchPath(name string) string {
	return filepath.Join(c.ScratchDir, "quorate-restore-"+c.Stanza, name)
}

func (c *Config) lookUpUser() (*user.User, error) {
	u, err := user.Lookup(c.User)
	if err != nil {
		return nil, fmt.Errorf("cannot look up the system user %s. Check `pgbackrest.user` in agent.yaml. Cause: %w",
			c.User, err)
	}
	return u, nil
}

// prepareScratchDir creates the directory of the restored copy, owned by the configured user, and
// writes a separate PostgreSQL configuration there. Production's configuration cannot be used,
// because it refers to production's files and WAL archive.
func (c *Config) prepareScratchDir() error {
	settings := map[string]string{
		"max_prepared_transactions": "1000",
		"autovacuum":                "off",
		"fsync":                     "off",
		"lc_messages":               "C",
	}
	maps.Copy(settings, c.Settings)
	maps.Copy(settings, isolationSettings)
	// The WAL is fetched synchronously, because asynchronous mode would share a spool directory
	// with production.
	restoreCommand := strings.Join(c.baseCommand(), " ") + " --reset-pg1-host --pg1-path=" + c.scratchPath("data")
	restoreCommand += " " + c.repoFlag() + ` --no-archive-async archive-get %f "%p"`
	settings["restore_command"] = restoreCommand
	settings["data_directory"] = c.scratchPath("data")
	settings["hba_file"] = c.scratchPath("hba.conf")
	settings["ident_file"] = c.scratchPath("ident.conf")
	settings["unix_socket_directories"] = c.scratchPath("")
	conf := ""
	for _, name := range textutil.SortedKeys(settings) {
		conf += fmt.Sprintf("%s = '%s'\n",
			name, strings.NewReplacer("'", "''", `\`, `\\`, "\n", " ").Replace(settings[name]))
	}
	if err := os.Mkdir(c.scratchPath(""), 0o700); err != nil {
		return fmt.Errorf("cannot create the directory for the restore test in pgbackrest.scratch_dir. Cause: %w", err)
	}
	var err error
	for name, text := range map[string]string{
		"postgresql.conf": conf,
		"hba.conf":        "local all all trust\n",
		"ident.conf":      "",
	} {
		file, openErr := os.OpenFile(c.scratchPath(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		err = errors.Join(err, openErr)
		if openErr == nil {
			_, writeErr := file.WriteString(text)
			err = errors.Join(err, writeErr, file.Chmod(0o644), file.Close())
		}
	}
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	u, err := c.lookUpUser()
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	return os.Lchown(c.scratchPath(""), uid, gid)
}

// restoreFiles restores the files of a backup into the scratch directory. It sets every option
// about tablespaces and links, which would otherwise be restored to their production paths.
//
// It sets no recovery target. With the current time as the target, PostgreSQL would find no later
// commit and would not open the database.
func (c *Config) restoreFiles(ctx context.Context, b *backup) error {
	_, err := c.runPgBackRest(ctx, "restore", c.repoFlag(), "--set="+b.Label, "--reset-pg1-host",
		"--pg1-path="+c.scratchPath("data"), "--type=default", "--archive-mode=off", "--no-delta",
		"--tablespace-map-all="+c.scratchPath("tablespaces"), "--reset-tablespace-map", "--no-link-all",
		"--reset-link-map", "--reset-recovery-option",
		"--lock-path="+c.scratchPath("lock"), "--spool-path="+c.scratchPath("spool"), "--log-level-file=off")
	if err == nil { // The restored postgresql.auto.conf would override the copy's own settings.
		_, err = c.runAsUser(ctx, "rm", "-f", c.scratchPath("data/postgresql.auto.conf"),
			c.scratchPath("data/standby.signal"))
	}
	return err
}

// startCopy starts the restored copy in its sandbox, and waits until it has finished its recovery
// and accepts connections. If the server exits instead, the error quotes the last fatal message in
// its log.
func (c *Config) startCopy(ctx context.Context, b *backup) error {
	pgCtl := c.programPath(b.version, "pg_ctl")
	configOption := "--options=--config-file=" + c.scratchPath("postgresql.conf")
	dataFlag := "--pgdata=" + c.scratchPath("data")
	logFlag := "--log=" + c.scratchPath("log")
	_, err := c.runAsUserWithWrapper(ctx, c.sandboxCommand(), pgCtl, "start", dataFlag, logFlag, "--timeout=86400",
		configOption)
	for err == nil {
		pgIsReady := c.programPath(b.version, "pg_isready")
		_, readyErr := c.runAsUser(ctx, pgIsReady, "--host="+c.scratchPath(""), "--port=5432", "--username="+c.User,
			"--dbname=postgres")
		if readyErr == nil {
			return nil
		}
		// The exit codes 1 and 2 mean that the server rejects connections or does not respond yet.
		if hook.ExitCode(readyErr) > 2 {
			return readyErr
		}
		time.Sleep(100 * time.Millisecond)
		_, err = c.runAsUser(ctx, pgCtl, "status", dataFlag)
	}
	log, _ := c.runAsUser(ctx, "tail", "--lines=100", c.scratchPath("log"))
	for _, line := range fatalLogPattern.FindAllString(log, -1) {
		// Skip the messages with which the server rejected pg_isready during the recovery.
		if !strings.Contains(line, "the database system is") {
			err = errors.New(textutil.TruncateDetail(line))
		}
	}
	return fmt.Errorf("the restored copy of backup %s failed to start: %w", b.Label, err)
}

// verifyCopy reads every table of the restored copy, which verifies the checksum of each page. It
// then runs the operator's CheckQuery, if one is configured.
func (c *Config) verifyCopy(ctx context.Context, b *backup) error {
	login := []string{"--host=" + c.scratchPath(""), "--port=5432", "--username=" + c.User, "--no-password"}
	dumpCommand := append([]string{c.programPath(b.version, "pg_dumpall"), "--file=/dev/null", "--no-sync"}, login...)
	if _, err := c.runAsUser(ctx, dumpCommand...); err != nil {
		return redactedError{"the restored copy of " + b.Label + " cannot be read", err}
	}
	if c.CheckQuery == "" {
		return nil
	}
	got, err := c.runAsUser(ctx, append(
		[]string{c.programPath(b.version, "psql"), "-XAtq", "--dbname=" + c.Database, "--command=" + c.CheckQuery},
		login...,
	)...)
	failureText := "the restored copy of " + b.Label + " failed the check_query in agent.yaml"
	if err != nil {
		return redactedError{failureText, err}
	}
	if strings.TrimSpace(got) != "t" {
		return errors.New(failureText + ". The query did not return true")
	}
	return nil
}

// programPath returns the path of a PostgreSQL program for the given major version. It uses BinDir,
// or else the directories of the Debian and RPM packages. If it finds nothing there, it returns the
// bare name.
func (c *Config) programPath(version, name string) string {
	if c.BinDir != "" {
		return filepath.Join(c.BinDir, name)
	}
	if _, err := strconv.Atoi(version); err == nil {
		for _, dir := range []string{"/usr/lib/postgresql/%s/bin/%s", "/usr/pgsql-%s/bin/%s"} {
			if _, err := os.Stat(fmt.Sprintf(dir, version, name)); err == nil {
				return fmt.Sprintf(dir, version, name)
			}
		}
	}
	return name
}
