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
	plainPath   = regexp.MustCompile(`^/[A-Za-z0-9/._+-]*$`) // it stands in restore_command, which a shell reads
	settingName = regexp.MustCompile(`^[a-z][a-z0-9_.]*$`)
	fatal       = regexp.MustCompile(`(FATAL|PANIC): .*`)
)

// sealed are the settings that keep the copy away from production. Those without a value here get one in prepare.
var sealed = map[string]string{
	"archive_mode": "off", "archive_command": "", // or its new timeline goes into the archive, and the next standby does not start
	"archive_cleanup_command": "", "recovery_end_command": "", "primary_conninfo": "", "listen_addresses": "",
	"max_logical_replication_workers": "0", // its subscriptions would use up the changes that are production's
	"max_worker_processes":            "0", // pg_cron and its like
	"hot_standby":                     "off",
	"data_directory":                  "", "hba_file": "", "ident_file": "", "unix_socket_directories": "", "restore_command": "", "port": "5432",
}

// Restore restores the latest backup with all its WAL into the scratch folder, starts that copy, and reads all of it.
// [Config.CleanUp] stops and removes the copy.
func (c *Config) Restore(ctx context.Context, _ api.Task) (out api.TaskOutcome, err error) {
	b, err := c.latest(ctx)
	if err != nil {
		return out, err
	}
	before, err := c.archive(ctx, b)
	if err != nil {
		return out, err
	}
	chain, last, err := c.chain(ctx, b)
	if err != nil {
		return out, err
	}
	if out.Findings = append(out.Findings, chain); chain.Verdict == api.VerdictNo {
		return out, errors.New(chain.Text + ". Take a new full backup")
	}
	if err := errors.Join(c.CleanUp(ctx), c.prepare()); err != nil {
		return out, err
	}
	recovered := func(ctx context.Context, b *backup) error {
		if err := c.start(ctx, b); err != nil {
			return err
		}
		return c.replayed(ctx, b, last)
	}
	var took []time.Duration
	for _, part := range []func(context.Context, *backup) error{c.copy, recovered, c.read} {
		began := time.Now()
		if err := part(ctx, b); err != nil {
			return out, err
		}
		took = append(took, time.Since(began))
	}
	// A copy that archives does so within moments of its promotion; a clean stop waits for its archiver.
	if _, err := c.run(ctx, c.program(b.version, "pg_ctl"), "stop", "--pgdata="+c.in("data"), "--mode=fast", "--timeout=3600"); err != nil {
		return out, err
	}
	after, err := c.archive(ctx, b)
	if err != nil {
		return out, err
	}
	age := time.Since(time.Unix(b.Timestamp.Stop, 0))
	out.Findings = append(out.Findings, api.TaskFinding{
		Rule: "restore.readable", Verdict: api.VerdictYes, Text: "the restored copy started, and all of its tables were read",
		Inputs: fmt.Sprintf("backup=%s bytes=%d age=%.0f restore=%.1f recovery=%.1f check=%.1f", b.Label, b.Info.Size, age.Seconds(), took[0].Seconds(), took[1].Seconds(), took[2].Seconds()),
	})
	if fresh := slices.DeleteFunc(after.histories, func(name string) bool { return slices.Contains(before.histories, name) }); len(fresh) > 0 {
		text := fmt.Sprintf("the timeline history file %s appeared in the WAL archive during the restore test. Production standbys could switch to "+
			"that timeline. If production failed over or switched over during the test, keep the file. "+
			"Otherwise, remove it from %s before a standby restarts", strings.Join(fresh, ", "), after.dir)
		out.Findings = append(out.Findings, api.TaskFinding{Rule: "restore.archive", Verdict: api.VerdictNo, Text: text})
		return out, errors.New(text)
	}
	out.Findings = append(out.Findings, api.TaskFinding{Rule: "restore.archive", Verdict: api.VerdictYes, Text: "no new timeline appeared in the WAL archive during the restore test"})
	out.Text = fmt.Sprintf("backup %s (%s, %s old) was restored in %s, recovered in %s and read in %s",
		b.Label, size(b.Info.Size), textutil.FormatAge(age), textutil.FormatAge(took[0]), textutil.FormatAge(took[1]), textutil.FormatAge(took[2]))
	return out, nil
}

// CleanUp stops the copy if it runs, and removes it.
func (c *Config) CleanUp(ctx context.Context) error {
	if runs, err := c.runs(ctx); err != nil {
		return fmt.Errorf("the restored copy was not removed after the restore test: %w", err)
	} else if runs {
		version, _ := os.ReadFile(c.in("data/PG_VERSION"))
		ctl := c.program(strings.TrimSpace(string(version)), "pg_ctl")
		_, _ = c.run(ctx, ctl, "stop", "--pgdata="+c.in("data"), "--mode=immediate")
		if runs, err := c.runs(ctx); runs || err != nil {
			return fmt.Errorf("cannot stop the restored copy in %s. Stop it manually, and remove that directory", c.in(""))
		}
	}
	if err := os.RemoveAll(c.in("")); err != nil {
		return fmt.Errorf("the restored copy was not removed after the restore test: %w", err)
	}
	return nil
}

func (c *Config) in(name string) string {
	return filepath.Join(c.ScratchDir, "quorate-restore-"+c.Stanza, name)
}

func (c *Config) account() (*user.User, error) {
	u, err := user.Lookup(c.User)
	if err != nil {
		return nil, fmt.Errorf("cannot look up the system user in pgbackrest.user: %w", err)
	}
	return u, nil
}

// prepare makes the folder of the copy, with a configuration of its own: production's names production's files and archive.
func (c *Config) prepare() error {
	settings := map[string]string{"max_prepared_transactions": "1000", "autovacuum": "off", "fsync": "off", "lc_messages": "C"}
	maps.Copy(settings, c.Settings)
	maps.Copy(settings, sealed)
	maps.Copy(settings, map[string]string{
		"data_directory": c.in("data"), "hba_file": c.in("hba.conf"), "ident_file": c.in("ident.conf"), "unix_socket_directories": c.in(""),
		// Not asynchronous: that shares a spool folder with production.
		"restore_command": strings.Join(c.common(), " ") + " --reset-pg1-host --pg1-path=" + c.in("data") + " " + c.repo() + ` --no-archive-async archive-get %f "%p"`,
	})
	conf := ""
	for _, name := range textutil.SortedKeys(settings) {
		conf += fmt.Sprintf("%s = '%s'\n", name, strings.NewReplacer("'", "''", `\`, `\\`, "\n", " ").Replace(settings[name]))
	}
	if err := os.Mkdir(c.in(""), 0o700); err != nil {
		return fmt.Errorf("cannot create the directory for the restore test in pgbackrest.scratch_dir: %w", err)
	}
	var err error
	for name, text := range map[string]string{"postgresql.conf": conf, "hba.conf": "local all all trust\n", "ident.conf": ""} {
		f, e := os.OpenFile(c.in(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err = errors.Join(err, e); e == nil {
			_, e = f.WriteString(text)
			err = errors.Join(err, e, f.Chmod(0o644), f.Close())
		}
	}
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	u, err := c.account()
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	return os.Lchown(c.in(""), uid, gid)
}

// copy restores the files. Tablespaces and links would go to where production has them, so each option about those is set here.
// There is no target: a recovery "to now" finds no commit after that time, and does not open.
func (c *Config) copy(ctx context.Context, b *backup) error {
	_, err := c.pgbackrest(ctx, "restore", c.repo(), "--set="+b.Label, "--reset-pg1-host", "--pg1-path="+c.in("data"), "--type=default", "--archive-mode=off", "--no-delta",
		"--tablespace-map-all="+c.in("tablespaces"), "--reset-tablespace-map", "--no-link-all", "--reset-link-map", "--reset-recovery-option",
		"--lock-path="+c.in("lock"), "--spool-path="+c.in("spool"), "--log-level-file=off")
	if err == nil { // it would have the last word
		_, err = c.run(ctx, "rm", "-f", c.in("data/postgresql.auto.conf"), c.in("data/standby.signal"))
	}
	return err
}

// start returns when the copy has ended its recovery, and is open.
func (c *Config) start(ctx context.Context, b *backup) error {
	ctl := c.program(b.version, "pg_ctl")
	_, err := c.runIn(ctx, c.confine(), ctl, "start", "--pgdata="+c.in("data"), "--log="+c.in("log"), "--timeout=86400", "--options=--config-file="+c.in("postgresql.conf"))
	for err == nil {
		if _, err := c.run(ctx, c.program(b.version, "pg_isready"), "--host="+c.in(""), "--port=5432", "--username="+c.User, "--dbname=postgres"); err == nil {
			return nil
		} else if hook.ExitCode(err) > 2 {
			return err
		}
		time.Sleep(100 * time.Millisecond)
		_, err = c.run(ctx, ctl, "status", "--pgdata="+c.in("data"))
	}
	log, _ := c.run(ctx, "tail", "--lines=100", c.in("log"))
	for _, why := range fatal.FindAllString(log, -1) {
		if !strings.Contains(why, "the database system is") { // that is what it told us while we asked
			err = errors.New(textutil.TruncateDetail(why))
		}
	}
	return fmt.Errorf("the restored copy of %s failed to start: %w", b.Label, err)
}

// read reads each table, which checks the checksum of each page, and asks the operator's question.
func (c *Config) read(ctx context.Context, b *backup) error {
	login := []string{"--host=" + c.in(""), "--port=5432", "--username=" + c.User, "--no-password"}
	if _, err := c.run(ctx, append([]string{c.program(b.version, "pg_dumpall"), "--file=/dev/null", "--no-sync"}, login...)...); err != nil {
		return discreet{"the restored copy of " + b.Label + " cannot be read", err}
	}
	if c.CheckQuery == "" {
		return nil
	}
	got, err := c.run(ctx, append([]string{c.program(b.version, "psql"), "-XAtq", "--dbname=" + c.Database, "--command=" + c.CheckQuery}, login...)...)
	fails := "the restored copy of " + b.Label + " failed the check_query in agent.yaml"
	if err != nil {
		return discreet{fails, err}
	}
	if strings.TrimSpace(got) != "t" {
		return errors.New(fails + ". The query did not return true")
	}
	return nil
}

// program returns the path of one of a version of PostgreSQL, or its bare name.
func (c *Config) program(version, name string) string {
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
