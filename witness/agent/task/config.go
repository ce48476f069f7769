// Package task does the steps of plans that happen on a machine: Pacemaker's move, a backup, a restore, an operator's command.
//
// Witnesses never run anything there. The agent dials in, is told a name, and runs what its own configuration has under that
// name, once. Start at [Worker]; docs/guides/agent-tasks.md is the page.
package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/task/pacemaker"
	"github.com/quorate/quorate/witness/agent/task/pgbackrest"
	"github.com/quorate/quorate/witness/api"
)

// Config is what this machine does for one cluster: one of the tasks of agent.yaml.
type Config struct {
	Cluster    string              `yaml:"cluster"`
	Host       string              `yaml:"host"`     // this machine, as it is declared; default: its host name up to the first dot
	Commands   map[string][]string `yaml:"commands"` // each a program with its arguments; they take the place of what is built in
	Pacemaker  *pacemaker.Config   `yaml:"pacemaker"`
	PgBackRest *pgbackrest.Config  `yaml:"pgbackrest"`
	Barman     *Barman             `yaml:"barman"` // only asked how old its backups are

	// Confirm has the programs that check the effect of Commands, under the same names.
	Confirm map[string][]string `yaml:"confirm"`
}

// ValidateConfigs fills in the defaults, and returns all faults at once. It touches nothing.
func ValidateConfigs(all []*Config) error {
	var faults []error
	seen := map[string]bool{}
	for i, c := range all {
		c = cmp.Or(c, &Config{})
		for _, fault := range c.check(seen) {
			faults = append(faults, fmt.Errorf("task %s: %s", cmp.Or(c.Cluster, fmt.Sprint(i+1)), fault))
		}
	}
	return errors.Join(faults...)
}

func (c *Config) check(seen map[string]bool) (faults []string) {
	if !textutil.IsValidName(c.Cluster) || c.Cluster[0] == '.' {
		faults = append(faults, "cluster: must be the name of a cluster in the Quorate configuration")
	} else if seen[c.Cluster] {
		faults = append(faults, "cluster: must be unique among the tasks, but an earlier task has the same cluster")
	}
	seen[c.Cluster] = true
	name, _ := os.Hostname()
	name, _, _ = strings.Cut(name, ".")
	if c.Host = cmp.Or(c.Host, name); !textutil.IsValidName(c.Host) {
		faults = append(faults, "host: must be the name of this host in the Quorate configuration")
	}
	for _, name := range textutil.SortedKeys(c.Commands) {
		if !textutil.IsValidName(name) {
			faults = append(faults, fmt.Sprintf("commands: %q is not a valid name. Use letters, digits, '-', '_' and '.'", name))
		}
		if argv := c.Commands[name]; len(argv) == 0 || !filepath.IsAbs(argv[0]) {
			faults = append(faults, "commands: "+name+" requires the absolute path of a program, followed by its arguments. For a shell command, use [/bin/sh, -c, 'a | b']")
		}
	}
	for _, name := range textutil.SortedKeys(c.Confirm) {
		if c.Commands[name] == nil {
			faults = append(faults, fmt.Sprintf("confirm: %q is not listed in commands. Each `confirm` entry checks the command of the same name", name))
		}
		if argv := c.Confirm[name]; len(argv) == 0 || !filepath.IsAbs(argv[0]) {
			faults = append(faults, "confirm: "+name+" requires the absolute path of a program, followed by its arguments")
		}
	}
	if c.Pacemaker != nil {
		faults = append(faults, c.Pacemaker.ValidationErrors()...)
	}
	if c.PgBackRest != nil {
		faults = append(faults, c.PgBackRest.ValidationErrors()...)
	}
	if c.Barman != nil {
		faults = append(faults, c.Barman.faults()...)
	}
	if c.Barman != nil && c.PgBackRest != nil {
		faults = append(faults, "`barman` and `pgbackrest` cannot both be set. A task reports the backups of only one tool")
	}
	if len(c.jobs()) == 0 && c.Barman == nil {
		faults = append(faults, "must have at least one of the keys `commands`, `pacemaker`, `pgbackrest` and `barman`")
	}
	return faults
}

// job is something that an agent can do.
type job struct {
	do   func(context.Context, api.Task) (api.TaskOutcome, error)
	tidy func(context.Context) error // takes away what do has left, however that ended; may be nil
}

// jobMove is the job for every step that is not a hook.
const jobMove = "pacemaker:move"

// jobs returns what this agent can do, by command name.
func (c *Config) jobs() map[string]job {
	all := map[string]job{}
	if p := c.Pacemaker; p != nil {
		all[jobMove] = job{p.Move, p.ClearConstraints}
	}
	if p := c.PgBackRest; p != nil {
		all[api.CommandBackup] = job{do: p.Backup}
		if p.ScratchDir != "" {
			all[api.CommandRestore] = job{c.restore, p.CleanUp}
		}
	}
	for name := range c.Commands {
		all[name] = job{do: c.runCommand}
	}
	return all
}

// runCommand runs one of Commands, and then its confirmation. Their output may contain secrets, and
// an outcome is kept for years, so only the exit code leaves this machine.
func (c *Config) runCommand(ctx context.Context, work api.Task) (api.TaskOutcome, error) {
	name := work.Step.Command
	failure := func(subject string, err error) error {
		const format = "%s failed with exit code %d. The error output is in the log of witness-agent on %s"
		return private{fmt.Sprintf(format, subject, hook.ExitCode(err), c.Host), err}
	}
	if _, err := hook.Run(ctx, c.Commands[name]...); err != nil {
		return api.TaskOutcome{}, failure(name, err)
	}
	text := name + " ran on " + c.Host
	if c.Confirm[name] == nil {
		return api.TaskOutcome{Text: text + ". Its effect was not checked, because it has no entry under `confirm` in agent.yaml"}, nil
	}
	if _, err := hook.Run(ctx, c.Confirm[name]...); err != nil {
		return api.TaskOutcome{}, failure(name+" exited with 0, but the check of its effect", err)
	}
	return api.TaskOutcome{Text: text + ", and its effect is confirmed"}, nil
}

func (c *Config) restore(ctx context.Context, work api.Task) (api.TaskOutcome, error) {
	if !pgbackrest.CanSandbox() && slices.ContainsFunc(work.Members, func(m api.TaskMember) bool { return m.Host == c.Host }) {
		return api.TaskOutcome{}, errors.New("the restore test was not run, because it could overwrite live database files on this host. " +
			"Run the agent as root so that it can isolate the test, or assign the step to another host")
	}
	return c.PgBackRest.Restore(ctx, work)
}

// secretive is an error whose cause is for the log of this machine alone.
type secretive interface {
	error
	PrivateCause() error
}

type private struct {
	public string
	cause  error
}

func (p private) Error() string { return p.public }

// PrivateCause is the cause.
func (p private) PrivateCause() error { return p.cause }
