// Package pgbackrest takes a backup of PostgreSQL by pgBackRest, and proves one by a restore that is kept away from production.
//
// Both count the files of the archive, since `pgbackrest info` and `check` pass over a hole in it, and a restore ends there with
// exit code 0. Start at [Config.Backup] and [Config.Restore].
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

// Config says how pgBackRest is called on this machine.
type Config struct {
	Stanza     string `yaml:"stanza"`
	ConfigFile string `yaml:"config"` // default: pgBackRest's own
	Repo       int    `yaml:"repo"`   // default 1
	User       string `yaml:"user"`   // of this machine, and PostgreSQL's superuser; default postgres

	ScratchDir string            `yaml:"scratch_dir"` // a folder with room for a copy of the database; without it there is no restore
	BinDir     string            `yaml:"bin_dir"`     // of PostgreSQL; default: where Debian or the PGDG's RPMs have the backup's version
	Database   string            `yaml:"database"`    // that Check is asked in; default postgres
	CheckQuery string            `yaml:"check_query"` // SQL that has to give true in the copy
	Settings   map[string]string `yaml:"settings"`    // of the copy's PostgreSQL, which has none of production's
}

// ValidationErrors fills in the defaults, and returns what is wrong with it.
func (c *Config) ValidationErrors() (faults []string) {
	c.Repo, c.User, c.Database = cmp.Or(c.Repo, 1), cmp.Or(c.User, "postgres"), cmp.Or(c.Database, "postgres")
	if !textutil.IsValidName(c.Stanza) {
		faults = append(faults, "pgbackrest.stanza: must be the name of a stanza")
	}
	if c.Repo < 1 {
		faults = append(faults, "pgbackrest.repo: must be a repository number of 1 or higher")
	}
	for _, p := range [][2]string{{"config", c.ConfigFile}, {"scratch_dir", c.ScratchDir}, {"bin_dir", c.BinDir}} {
		if p[1] != "" && !plainPath.MatchString(p[1]) {
			faults = append(faults, "pgbackrest."+p[0]+": must be an absolute path that contains only letters, digits and the characters / . _ + -")
		}
	}
	for _, name := range textutil.SortedKeys(c.Settings) {
		if _, fixed := sealed[name]; fixed || strings.HasPrefix(name, "include") {
			faults = append(faults, fmt.Sprintf("pgbackrest.settings: %q is not allowed. "+
				"It could override the settings that isolate the restore test from production", name))
		} else if !settingName.MatchString(name) {
			faults = append(faults, fmt.Sprintf("pgbackrest.settings: %q is not allowed. "+
				"Use the lowercase name of a PostgreSQL setting", name))
		}
	}
	return faults
}

// Backup takes a full backup. A hole in the chain before it is a finding and no failure: the new backup is the cure.
func (c *Config) Backup(ctx context.Context, _ api.Task) (out api.TaskOutcome, err error) {
	// It ends a segment and waits until that is archived: what is missing before it will not come.
	if _, err := c.pgbackrest(ctx, "check"); err != nil {
		return out, err
	}
	var note, oldLabel string
	if old, err := c.latest(ctx); err == nil {
		oldLabel = old.Label
		// Before the backup, which may expire the old one. Whatever is wrong with that must not stand in the way of a new one.
		chain, _, err := c.chain(ctx, old)
		if err != nil {
			chain = api.TaskFinding{Rule: ruleChain, Verdict: api.VerdictNo, Text: "the WAL archive could not be checked for gaps: " + err.Error()}
		}
		if out.Findings = append(out.Findings, chain); chain.Verdict == api.VerdictNo {
			note = ". Before this backup, " + chain.Text
		}
	}
	began := time.Now()
	if _, err := c.pgbackrest(ctx, "backup", c.repo(), "--type=full", "--start-fast"); err != nil {
		return out, err
	}
	b, err := c.latest(ctx)
	if err != nil {
		return out, err
	}
	if b.Label == oldLabel {
		return out, fmt.Errorf("no backup was taken. pgbackrest exited with 0, but the newest backup is still %s. "+
			"Check the log of pgBackRest, and any wrapper script around it", b.Label)
	}
	if b.Error {
		return out, fmt.Errorf("the full backup %s was taken, but the database has corrupt pages. "+
			"To list the files, run `pgbackrest info --stanza=%s --set=%[1]s`", b.Label, c.Stanza)
	}
	took := time.Since(began)
	out.Text = fmt.Sprintf("took the full backup %s (%s) in %s%s", b.Label, size(b.Info.Size), textutil.FormatAge(took), note)
	out.Findings = append(out.Findings, api.TaskFinding{
		Rule: "backup.taken", Verdict: api.VerdictYes, Text: b.Label + " is a full backup",
		Inputs: fmt.Sprintf("bytes=%d stored=%d seconds=%.1f", b.Info.Size, b.Info.Repository.Delta, took.Seconds()),
	})
	return out, nil
}

// backup is one of `pgbackrest info --output=json`.
type backup struct {
	Label    string
	Error    bool                         // a page had a wrong checksum; the exit code does not tell
	Archive  struct{ Start, Stop string } // segments
	LSN      struct{ Start, Stop string }
	Database struct{ ID int }
	Info     struct {
		Size       int64
		Repository struct{ Delta int64 }
	}
	Timestamp struct{ Stop int64 }

	version string // of PostgreSQL
}

func (c *Config) latest(ctx context.Context) (*backup, error) {
	raw, err := c.pgbackrest(ctx, "info", c.repo(), "--output=json")
	if err != nil {
		return nil, err
	}
	var stanzas []struct {
		Backup []*backup
		DB     []struct {
			ID      int
			Version string
		}
		Status struct{ Message string }
	}
	if err := json.Unmarshal([]byte(raw), &stanzas); err != nil || len(stanzas) != 1 {
		return nil, errors.Join(errors.New("`pgbackrest info` returned no data for the stanza "+c.Stanza), err)
	}
	s := stanzas[0]
	if len(s.Backup) == 0 {
		return nil, fmt.Errorf("the stanza %s has no backup (%s). Take a backup first", c.Stanza, textutil.TruncateDetail(s.Status.Message))
	}
	b := s.Backup[len(s.Backup)-1]
	for _, db := range s.DB {
		if db.ID == b.Database.ID {
			b.version = db.Version
		}
	}
	return b, nil
}

// LatestBackup returns the last backup of any type, and when it ended.
func (c *Config) LatestBackup(ctx context.Context) (label string, ended time.Time, err error) {
	b, err := c.latest(ctx)
	if err != nil {
		return "", ended, err
	}
	return b.Label, time.Unix(b.Timestamp.Stop, 0), nil
}

func (c *Config) repo() string { return fmt.Sprint("--repo=", c.Repo) }

// common is how each call of pgBackRest begins. Its errors go to standard error, whatever its configuration says.
func (c *Config) common() []string {
	argv := []string{"pgbackrest", "--stanza=" + c.Stanza, "--log-level-console=off", "--log-level-stderr=error"}
	if c.ConfigFile != "" {
		argv = append(argv, "--config="+c.ConfigFile)
	}
	return argv
}

func (c *Config) pgbackrest(ctx context.Context, command string, args ...string) (string, error) {
	out, err := c.run(ctx, slices.Concat(c.common(), []string{command}, args)...)
	if err != nil {
		err = fmt.Errorf("%s: %w", command, err)
	}
	return out, err
}

// run runs a program as the user. runuser would put it into a session of its own, out of reach of the kill at the time limit.
func (c *Config) run(ctx context.Context, argv ...string) (string, error) {
	return c.runIn(ctx, nil, argv...)
}

// runIn is run inside another command, which has the agent's rights.
func (c *Config) runIn(ctx context.Context, outer []string, argv ...string) (string, error) {
	name, env := filepath.Base(argv[0]), []string{"env", "--chdir=/"}
	for _, v := range os.Environ() {
		if key, _, _ := strings.Cut(v, "="); strings.HasPrefix(key, "PGBACKREST_") {
			env = append(env, "--unset="+key)
		}
	}
	argv = append(env, argv...)
	if os.Geteuid() == 0 {
		u, err := c.account()
		if err != nil {
			return "", err
		}
		argv = append([]string{"setpriv", "--reuid=" + u.Uid, "--regid=" + u.Gid, "--init-groups", "--reset-env"}, argv...)
	}
	out, err := hook.Output(ctx, slices.Concat(outer, argv)...)
	if err != nil {
		err = fmt.Errorf("%s failed: %w", name, err)
	}
	return out, err
}

func size(bytes int64) string {
	if bytes >= 10<<30 {
		return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20))
}
