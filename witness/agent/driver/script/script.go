// Package script is the driver for custom services. It runs a program that the operator provides,
// with an action as the last argument, and expects the exit codes of an OCF resource agent.
// docs/guides/custom-services.md lists the actions.
package script

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// Config is the `script:` section of a lease in the agent's configuration.
type Config struct {
	// Command is the absolute path of the program, and the arguments that precede the action.
	Command []string `yaml:"command"`
}

// These exit codes are from the OCF Resource Agent API 1.1.
const (
	exitUnimplemented = 3
	exitNotRunning    = 7
	exitPromoted      = 8
)

// script is the driver. It holds the command line without the action.
type script []string

// New validates the configuration and returns a driver, which is a [driver.Synchronous]. It does
// not run the program.
func New(c Config) (driver.Driver, error) {
	if len(c.Command) == 0 || !filepath.IsAbs(c.Command[0]) {
		return nil, errors.New(
			"command: must start with the absolute path of a program, such as [/usr/local/bin/billing-ha]",
		)
	}
	return script(c.Command), nil
}

// runAction runs the program with an action, and returns its standard output. Any exit code other
// than 0 is an error, from which [hook.ExitCode] extracts the code.
func (s script) runAction(ctx context.Context, action string) (string, error) {
	out, err := hook.Run(ctx, append(slices.Clone(s), action)...)
	if err != nil {
		err = fmt.Errorf("`%s %s` failed: %w", s[0], action, err)
	}
	return out, err
}

// runActionWithoutOutput is like runAction, but discards the output.
func (s script) runActionWithoutOutput(ctx context.Context, action string) error {
	_, err := s.runAction(ctx, action)
	return err
}

func (s script) Start(ctx context.Context) error { return s.runActionWithoutOutput(ctx, "start") }
func (s script) Promote(ctx context.Context, _ driver.Holder) error {
	return s.runActionWithoutOutput(ctx, "promote")
}
func (s script) Demote(ctx context.Context) error { return s.runActionWithoutOutput(ctx, "demote") }
func (s script) Stop(ctx context.Context) error   { return s.runActionWithoutOutput(ctx, "stop") }

// SetAlone tells the primary to acknowledge writes without a replica if alone is true, and to wait
// for a replica otherwise.
func (s script) SetAlone(ctx context.Context, alone bool) error {
	if alone {
		return s.runActionWithoutOutput(ctx, "alone")
	}
	return s.runActionWithoutOutput(ctx, "not-alone")
}

// Follow runs the optional follow action. It returns the value of the output line "lost=", which
// describes data that the service had and the primary lacks.
func (s script) Follow(ctx context.Context, _ driver.Holder) (string, error) {
	out, err := s.runAction(ctx, "follow")
	if hook.ExitCode(err) == exitUnimplemented {
		return "", nil
	}
	return hook.OutputValue(out, "lost"), err
}

// Status runs the monitor action, whose exit code gives the role and whose name=value lines give
// the details. If the service is running, Status then runs the optional position action.
func (s script) Status(ctx context.Context) (driver.Status, error) {
	out, err := s.runAction(ctx, "monitor")
	status := driver.Status{
		Role:             driver.RoleReplica,
		Source:           hook.OutputValue(out, "source"),
		IneligibleReason: hook.OutputValue(out, "unfit"),
		Sync:             driver.SyncState(hook.OutputValue(out, "sync")),
		StartsReadOnly:   hook.OutputValue(out, "starts") == "read-only",
		LinkError:        hook.OutputValue(out, "link_error"),
		WritesBlocked:    hook.OutputValue(out, "writes_blocked"),
	}
	if warning := hook.OutputValue(out, "warning"); warning != "" {
		status.Warnings = []string{warning}
	}
	switch hook.ExitCode(err) {
	case 0:
	case exitPromoted:
		status.Role = driver.RolePrimary
	case exitNotRunning:
		return driver.Status{Role: driver.RoleStopped}, nil
	default:
		return driver.Status{}, err
	}
	validStates := []driver.SyncState{
		"", driver.InSync, driver.SyncCatchingUp, driver.SyncStalled, driver.SyncAlone, driver.SyncRejoined,
	}
	if !slices.Contains(validStates, status.Sync) {
		return driver.Status{}, fmt.Errorf("`%s monitor` printed the invalid value sync=%q. Valid values are "+
			"in-sync, catching, stuck, lonely and joined. See docs/guides/custom-services.md for their meanings",
			s[0], status.Sync)
	}
	if out, err = s.runAction(ctx, "position"); hook.ExitCode(err) == exitUnimplemented {
		return status, nil
	} else if err == nil {
		status.Position, err = parsePosition(out)
	}
	return status, err
}

// parsePosition parses the output of the position action, which is 1 to 32 HISTORY:NUMBER values.
// Empty output is an error, because it would look like a service without data, which may always be
// promoted.
func parsePosition(out string) (api.Position, error) {
	p := api.Position{}
	for _, word := range strings.Fields(out) {
		i := strings.LastIndexByte(word, ':')
		n, err := strconv.ParseUint(word[i+1:], 10, 64)
		if i < 1 || err != nil {
			return nil, fmt.Errorf("the script's `position` action printed %q, but the format must be HISTORY:NUMBER. "+
				"HISTORY names a replication timeline, and NUMBER is the offset in it", word)
		}
		p[word[:i]] = n
	}
	if len(p) == 0 || len(p) > 32 {
		return nil, fmt.Errorf("the script's `position` action printed %d replication positions. It must print "+
			"between 1 and 32, each as HISTORY:NUMBER (timeline name and offset). If the service has no data, the "+
			"script must exit with code 3 instead",
			len(p))
	}
	return p, nil
}
