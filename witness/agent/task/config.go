// Package task runs the steps of recovery plans that must happen on a database host: a Pacemaker
// move, a backup, a restore test, a network fault, or an operator's command.
//
// The witnesses never run anything on the host. The agent connects to them and receives the name of
// a job. It then runs the job of that name from its own configuration, at most once for each step.
// Start reading at [Worker]. The user guide is docs/guides/agent-tasks.md.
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

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/task/memberconfig"
	"github.com/quorate/quorate/witness/agent/task/netfault"
	"github.com/quorate/quorate/witness/agent/task/pacemaker"
	"github.com/quorate/quorate/witness/agent/task/pgbackrest"
	"github.com/quorate/quorate/witness/api"
)

// Config defines the jobs that this host runs for one cluster. It is one entry under `tasks` in
// agent.yaml.
type Config struct {
	Cluster string `yaml:"cluster"`
	// Host is the name of this host in the Quorate configuration. It defaults to the system's host
	// name up to the first dot.
	Host string `yaml:"host"`
	// Commands maps a job name to a program and its arguments. A command replaces the built-in job
	// of the same name.
	Commands   map[string][]string `yaml:"commands"`
	Pacemaker  *pacemaker.Config   `yaml:"pacemaker"`
	PgBackRest *pgbackrest.Config  `yaml:"pgbackrest"`
	Barman     *Barman             `yaml:"barman"` // Barman is only queried for the age of its backups.

	// Confirm has the programs that check the effect of Commands, under the same names.
	Confirm map[string][]string `yaml:"confirm"`

	// NetworkDrills allows partition and delay drills to disturb the traffic of this host.
	NetworkDrills bool `yaml:"network_drills"`
	// Witnesses holds the URLs of the witnesses, whose traffic a network drill disturbs. The caller
	// sets it from the top level of agent.yaml.
	Witnesses []string `yaml:"-"`

	// Drift selects the configuration that the witnesses compare with that of the other members.
	Drift *memberconfig.Config `yaml:"drift"`
}

// ValidateConfigs fills in the defaults and returns all validation errors, joined into one. It
// changes nothing on the host.
func ValidateConfigs(all []*Config) error {
	var errs []error
	seen := map[string]bool{}
	for i, c := range all {
		c = cmp.Or(c, &Config{})
		label := c.Cluster
		if label == "" {
			label = fmt.Sprint(i + 1)
		}
		for _, problem := range c.validationErrors(seen) {
			errs = append(errs, fmt.Errorf("task %s: %s", label, problem))
		}
	}
	return errors.Join(errs...)
}

// validationErrors fills in the defaults and returns one message for each invalid setting. It adds
// the cluster to seenClusters, so that a second task for the same cluster is detected.
func (c *Config) validationErrors(seenClusters map[string]bool) (errs []string) {
	if !textutil.IsValidName(c.Cluster) || c.Cluster[0] == '.' {
		errs = append(errs, "cluster: the value must be the name of a cluster in the Quorate configuration")
	} else if seenClusters[c.Cluster] {
		errs = append(errs, "cluster: an earlier entry in `tasks` already names this cluster. Each cluster can have "+
			"only one entry")
	}
	seenClusters[c.Cluster] = true
	name, _ := os.Hostname()
	name, _, _ = strings.Cut(name, ".")
	c.Host = cmp.Or(c.Host, name)
	if !textutil.IsValidName(c.Host) {
		errs = append(errs, "host: the value must be the name of this host in the Quorate configuration")
	}
	for _, name := range textutil.SortedKeys(c.Commands) {
		if !textutil.IsValidName(name) {
			errs = append(errs,
				fmt.Sprintf("commands: %q is not a valid name. Use letters, digits, '-', '_' and '.'", name))
		}
		if argv := c.Commands[name]; len(argv) == 0 || !filepath.IsAbs(argv[0]) {
			errs = append(errs, "commands: "+name+": the list must start with the absolute path of a program. For a "+
				"shell command, use [/bin/sh, -c, 'a | b']")
		}
	}
	for _, name := range textutil.SortedKeys(c.Confirm) {
		if c.Commands[name] == nil {
			errs = append(errs, fmt.Sprintf("confirm: %q is not listed in `commands`. An entry under `confirm` "+
				"checks the effect of a command, and must have the same name as that command", name))
		}
		if argv := c.Confirm[name]; len(argv) == 0 || !filepath.IsAbs(argv[0]) {
			errs = append(errs,
				"the entry "+name+" under `confirm` requires the absolute path of a program, followed by its arguments")
		}
	}
	if c.Pacemaker != nil {
		errs = append(errs, c.Pacemaker.ValidationErrors()...)
	}
	if c.PgBackRest != nil {
		errs = append(errs, c.PgBackRest.ValidationErrors()...)
	}
	if c.Barman != nil {
		errs = append(errs, c.Barman.validationErrors()...)
	}
	if c.Drift != nil {
		errs = append(errs, c.Drift.ValidationErrors()...)
	}
	if c.Barman != nil && c.PgBackRest != nil {
		errs = append(errs, "`barman` and `pgbackrest` cannot both be set. An entry in `tasks` can report the "+
			"backups of only one tool")
	}
	if len(c.buildJobs()) == 0 && c.Barman == nil && c.Drift == nil {
		errs = append(errs, "an entry in `tasks` is incomplete. Each entry must have at least one of the keys "+
			"`commands`, `pacemaker`, `pgbackrest`, `barman`, `network_drills` and `drift`")
	}
	return errs
}

// job is an operation that the agent can run for a step of a recovery plan.
type job struct {
	run func(context.Context, api.Task) (api.TaskOutcome, error)
	// cleanUp removes whatever run left behind, even after a failure. It may be nil.
	cleanUp func(context.Context) error
}

// These are the jobs for the steps that are not hooks. A command cannot have such a name.
const (
	jobMove    = "pacemaker:move"
	jobNetwork = "network:fault"
)

// buildJobs returns the jobs that this configuration enables, by name.
func (c *Config) buildJobs() map[string]job {
	all := map[string]job{}
	if p := c.Pacemaker; p != nil {
		all[jobMove] = job{p.Move, p.ClearConstraints}
	}
	if p := c.PgBackRest; p != nil {
		all[api.CommandBackup] = job{run: p.Backup}
		if p.ScratchDir != "" {
			all[api.CommandRestore] = job{c.runRestoreTest, p.CleanUp}
		}
	}
	if c.NetworkDrills {
		all[jobNetwork] = job{run: (&netfault.Injector{Host: c.Host, Witnesses: c.Witnesses}).RunTask}
	}
	for name := range c.Commands {
		all[name] = job{run: c.runCommand}
	}
	return all
}

// resultName starts the line of standard output with which a command describes its result.
const resultName = "quorate_result"

// runCommand runs one of Commands, and then its confirmation. Their output may contain secrets, and
// an outcome is kept for years, so only the exit code and the result line leave this machine.
func (c *Config) runCommand(ctx context.Context, task api.Task) (api.TaskOutcome, error) {
	name := task.Step.Command
	failure := func(subject, out string, err error) error {
		text := fmt.Sprintf("command %s failed with exit code %d", subject, hook.ExitCode(err))
		if result := resultLine(out); result != "" {
			return redactedError{text + ": " + result, err}
		}
		return redactedError{text + ". The error output is in the log of witness-agent on " + c.Host, err}
	}
	out, err := hook.Run(ctx, c.Commands[name]...)
	if err != nil {
		return api.TaskOutcome{}, failure(name, out, err)
	}
	text := "command " + name + " ran on " + c.Host
	if c.Confirm[name] != nil {
		if out, err := hook.Run(ctx, c.Confirm[name]...); err != nil {
			return api.TaskOutcome{}, failure(name+" exited with 0, but its `confirm` check", out, err)
		}
		text += ", and its `confirm` check passed"
	}
	if result := resultLine(out); result != "" {
		text += ". The command reports: " + result
	} else if c.Confirm[name] == nil {
		text += ". Its effect was not checked, " +
			"because the `confirm` section of agent.yaml has no entry for this command"
	}
	return api.TaskOutcome{Text: text}, nil
}

// resultLine returns the result that a command has printed, with control characters escaped, or "".
func resultLine(out string) string { return escape.Line(hook.OutputValue(out, resultName)) }

// runRestoreTest restores the latest backup into the scratch directory and checks the copy. It
// refuses to run on the host of a cluster member unless the copy can be sandboxed, because the copy
// could overwrite the live database files.
func (c *Config) runRestoreTest(ctx context.Context, task api.Task) (api.TaskOutcome, error) {
	hostsMember := slices.ContainsFunc(task.Members, func(m api.TaskMember) bool { return m.Host == c.Host })
	if hostsMember && !pgbackrest.CanSandbox() {
		return api.TaskOutcome{}, errors.New("the restore test was not run, because the agent is not root. Without " +
			"root, the test cannot be isolated and could overwrite live database files on this host. Run the agent " +
			"as root, or run this step on a host that has no member of the cluster")
	}
	return c.PgBackRest.Restore(ctx, task)
}

// errorWithPrivateCause is an error whose cause may contain secrets. The cause is written only to
// the log on this host, and is never sent to the witnesses.
type errorWithPrivateCause interface {
	error
	PrivateCause() error
}

// redactedError implements errorWithPrivateCause. Its message is safe to send to the witnesses.
type redactedError struct {
	public string
	cause  error
}

func (p redactedError) Error() string { return p.public }

// PrivateCause returns the underlying error, which must not leave this host.
func (p redactedError) PrivateCause() error { return p.cause }
