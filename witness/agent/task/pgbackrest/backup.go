// Package pgbackrest takes PostgreSQL backups with pgBackRest, and tests a backup by restoring it
// in isolation from production. Start reading at [Config.Backup] and [Config.Restore].
//
// Both operations check the WAL archive for missing files. `pgbackrest info` and `pgbackrest check`
// do not notice a gap, and a restore stops at the gap with exit code 0.
package pgbackrest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// Config defines how the agent runs pgBackRest on this host.
type Config struct {
	Stanza     string `yaml:"stanza"`
	ConfigFile string `yaml:"config"` // ConfigFile defaults to pgBackRest's own default.
	Repo       int    `yaml:"repo"`   // Repo is the repository number. The default is 1.
	// User is both the system user and the PostgreSQL superuser. The default is postgres.
	User string `yaml:"user"`

	// ScratchDir is a directory with enough space for a copy of the database. Without it, the
	// restore test is not available.
	ScratchDir string `yaml:"scratch_dir"`
	// BinDir contains the PostgreSQL programs. It defaults to the directory in which the Debian or
	// PGDG RPM packages install the backup's version.
	BinDir string `yaml:"bin_dir"`
	// Database is the database in which CheckQuery runs. The default is postgres.
	Database string `yaml:"database"`
	// CheckQuery is an SQL query that must return true in the restored copy.
	CheckQuery string `yaml:"check_query"`
	// Settings are PostgreSQL settings for the restored copy, which inherits none from production.
	Settings map[string]string `yaml:"settings"`
}

// ValidationErrors fills in the defaults and returns one message for each invalid setting.
func (c *Config) ValidationErrors() (errs []string) {
	c.Repo = cmp.Or(c.Repo, 1)
	c.User = cmp.Or(c.User, "postgres")
	c.Database = cmp.Or(c.Database, "postgres")
	if !textutil.IsValidName(c.Stanza) {
		errs = append(errs, "pgbackrest.stanza: the value must be the name of a stanza")
	}
	if c.Repo < 1 {
		errs = append(errs, "pgbackrest.repo: the value must be a repository number of 1 or higher")
	}
	for _, p := range [][2]string{{"config", c.ConfigFile}, {"scratch_dir", c.ScratchDir}, {"bin_dir", c.BinDir}} {
		if p[1] != "" && !plainPath.MatchString(p[1]) {
			errs = append(errs, "pgbackrest."+p[0]+": the value must be an absolute path. It may contain only "+
				"letters, digits and the characters / . _ + -")
		}
	}
	for _, name := range textutil.SortedKeys(c.Settings) {
		// The isolationSettings, such as archive_mode=off, keep the restored copy away from
		// production. An include directive could override them from another file.
		if _, fixed := isolationSettings[name]; fixed || strings.HasPrefix(name, "include") {
			errs = append(errs, fmt.Sprintf("pgbackrest.settings: %q is not allowed. "+
				"It could override the settings that isolate the restore test from production", name))
		} else if !settingName.MatchString(name) {
			errs = append(errs, fmt.Sprintf("pgbackrest.settings: %q is not allowed. "+
				"Use the lowercase name of a PostgreSQL setting", name))
		}
	}
	return errs
}

// Backup takes a full backup. It fails if no new backup appears, or if the backup has corrupt
// pages. A gap in the WAL archive since the previous backup is reported as a finding and is not a
// failure, because the new backup fixes it.
func (c *Config) Backup(ctx context.Context, _ api.Task) (out api.TaskOutcome, err error) {
	// `pgbackrest check` switches to a new WAL segment and waits until the old one is archived. An
	// earlier segment that is still missing afterward will never arrive.
	if _, err := c.runPgBackRest(ctx, "check"); err != nil {
		return out, err
	}
	var note, oldLabel string
	if old, err := c.fetchLatestBackup(ctx); err == nil {
		oldLabel = old.Label
		// The archive is checked first, because the new backup may expire the old one. A problem
		// with the old backup must not prevent the new one.
		chain, _, err := c.checkWALChain(ctx, old)
		if err != nil {
			chain = api.TaskFinding{
				Rule:    ruleChain,
				Verdict: api.VerdictNo,
				Text:    "the WAL archive could not be checked for gaps. Cause: " + err.Error(),
			}
		}
		out.Findings = append(out.Findings, chain)
		if err != nil {
			note = ". The previous backup's WAL could not be checked for gaps. Cause: " + err.Error()
		} else if chain.Verdict == api.VerdictNo {
			note = ". A check of the previous backup found that " + chain.Text
		}
	}
	began := time.Now()
	if _, err := c.runPgBackRest(ctx, "backup", c.repoFlag(), "--type=full", "--start-fast"); err != nil {
		return out, err
	}
	latest, err := c.fetchLatestBackup(ctx)
	if err != nil {
		return out, err
	}
	if latest.Label == oldLabel {
		return out, fmt.Errorf("no backup was taken. pgBackRest exited with code 0, but the newest backup is still "+
			"%s. "+
			"Check the log of pgBackRest, and any wrapper script around it", latest.Label)
	}
	if latest.Error {
		return out, fmt.Errorf("the full backup %s was taken, but the database has corrupt pages. "+
			"To list the affected files, run `pgbackrest info --stanza=%s --set=%[1]s`", latest.Label, c.Stanza)
	}
	took := time.Since(began)
	out.Text = fmt.Sprintf("took the full backup %s (%s) in %s%s",
		latest.Label, formatSize(latest.Info.Size), textutil.FormatAge(took), note)
	out.Findings = append(out.Findings, api.TaskFinding{
		Rule: "backup.taken", Verdict: api.VerdictYes, Text: latest.Label + " is a full backup",
		Inputs: fmt.Sprintf("bytes=%d stored=%d seconds=%.1f",
			latest.Info.Size, latest.Info.Repository.Delta, took.Seconds()),
	})
	return out, nil
}

// backup is one backup in the output of `pgbackrest info --output=json`.
type backup struct {
	Label string
	// Error means that a page had a wrong checksum. The exit code of pgBackRest does not show this.
	Error    bool
	Archive  struct{ Start, Stop string } // Archive names the first and the last WAL segment.
	LSN      struct{ Start, Stop string }
	Database struct{ ID int }
	Info     struct {
		Size       int64
		Repository struct{ Delta int64 }
	}
	Timestamp struct{ Stop int64 }

	version string // version is the PostgreSQL version.
}

// stanza is one stanza in the output of `pgbackrest info --output=json`.
type stanza struct {
	Backup []*backup // Backup lists the oldest backup first.
	DB     []struct {
		ID      int
		Version string
	}
	// Archive names the first WAL segment of each database. A major upgrade starts a new database.
	Archive []struct {
		Database struct{ ID int }
		Min      string
	}
	Status struct{ Message string }
}

// fetchStanza returns the configured stanza, or an error if it has no backup.
func (c *Config) fetchStanza(ctx context.Context) (*stanza, error) {
	raw, err := c.runPgBackRest(ctx, "info", c.repoFlag(), "--output=json")
	if err != nil {
		return nil, err
	}
	var stanzas []stanza
	if err := json.Unmarshal([]byte(raw), &stanzas); err != nil || len(stanzas) != 1 {
		return nil, errors.Join(errors.New("`pgbackrest info` returned no data for the stanza "+c.Stanza), err)
	}
	s := &stanzas[0]
	if len(s.Backup) == 0 {
		return nil, fmt.Errorf("the stanza %s has no backup. Take a backup first. Status from pgBackRest: %s",
			c.Stanza, textutil.TruncateDetail(s.Status.Message))
	}
	return s, nil
}

// fetchLatestBackup returns the newest backup of the stanza, or an error if there is none.
func (c *Config) fetchLatestBackup(ctx context.Context) (*backup, error) {
	s, err := c.fetchStanza(ctx)
	if err != nil {
		return nil, err
	}
	b := s.Backup[len(s.Backup)-1]
	for _, db := range s.DB {
		if db.ID == b.Database.ID {
			b.version = db.Version
		}
	}
	return b, nil
}

func (c *Config) repoFlag() string { return fmt.Sprint("--repo=", c.Repo) }

// baseCommand returns the program name and the options that every call of pgBackRest starts with.
// They send errors to standard error, regardless of pgBackRest's configuration.
func (c *Config) baseCommand() []string {
	argv := []string{"pgbackrest", "--stanza=" + c.Stanza, "--log-level-console=off", "--log-level-stderr=error"}
	if c.ConfigFile != "" {
		argv = append(argv, "--config="+c.ConfigFile)
	}
	return argv
}

// runPgBackRest runs a pgBackRest command as the configured user and returns its standard output.
func (c *Config) runPgBackRest(ctx context.Context, command string, args ...string) (string, error) {
	out, err := c.runAsUser(ctx, slices.Concat(c.baseCommand(), []string{command}, args)...)
	if err != nil {
		err = fmt.Errorf("while running `pgbackrest %s`: %w", command, err)
	}
	return out, err
}

// runAsUser runs a program and returns its standard output. If the agent is root, the program runs
// as the configured user.
func (c *Config) runAsUser(ctx context.Context, argv ...string) (string, error) {
	return c.runAsUserWithWrapper(ctx, nil, argv...)
}

// runAsUserWithWrapper is like runAsUser, but starts the program through a wrapper command, which
// keeps the agent's privileges. The PGBACKREST_* variables are removed from the environment.
func (c *Config) runAsUserWithWrapper(ctx context.Context, wrapper []string, argv ...string) (string, error) {
	name := filepath.Base(argv[0])
	env := []string{"env", "--chdir=/"}
	for _, v := range os.Environ() {
		if key, _, _ := strings.Cut(v, "="); strings.HasPrefix(key, "PGBACKREST_") {
			env = append(env, "--unset="+key)
		}
	}
	argv = append(env, argv...)
	if os.Geteuid() == 0 {
		u, err := c.lookUpUser()
		if err != nil {
			return "", err
		}
		argv = hook.AsUser(u, argv)
	}
	out, err := hook.Output(ctx, slices.Concat(wrapper, argv)...)
	if err != nil {
		err = fmt.Errorf("%s failed: %w", name, err)
	}
	return out, err
}

// formatSize formats a number of bytes in MiB, or in GiB from 10 GiB upward.
func formatSize(bytes int64) string {
	if bytes >= 10<<30 {
		return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}
