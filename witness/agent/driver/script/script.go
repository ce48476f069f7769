// Package script is the driver for any service: one program of the operator, with a verb as its last argument and the exit codes
// of an OCF resource agent. docs/guides/custom-services.md has the verbs.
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

// Config is the section `script` of a lease.
type Config struct {
	Command []string `yaml:"command"` // the program by its whole path, and its first arguments
}

// Exit codes, from the OCF Resource Agent API 1.1.
const (
	unimplemented = 3
	notRunning    = 7
	promoted      = 8
)

type script []string

// New checks the configuration, and touches nothing. The driver is a [driver.Synchronous].
func New(c Config) (driver.Driver, error) {
	if len(c.Command) == 0 || !filepath.IsAbs(c.Command[0]) {
		return nil, errors.New("command: must start with the absolute path of a program, such as [/usr/local/bin/billing-ha]")
	}
	return script(c.Command), nil
}

func (s script) run(ctx context.Context, verb string) (string, error) {
	out, err := hook.Run(ctx, append(slices.Clone(s), verb)...)
	if err != nil {
		err = fmt.Errorf("`%s %s` failed: %w", s[0], verb, err)
	}
	return out, err
}

func (s script) do(ctx context.Context, verb string) error {
	_, err := s.run(ctx, verb)
	return err
}

func (s script) Start(ctx context.Context) error                    { return s.do(ctx, "start") }
func (s script) Promote(ctx context.Context, _ driver.Holder) error { return s.do(ctx, "promote") }
func (s script) Demote(ctx context.Context) error                   { return s.do(ctx, "demote") }
func (s script) Stop(ctx context.Context) error                     { return s.do(ctx, "stop") }

func (s script) SetAlone(ctx context.Context, alone bool) error {
	if alone {
		return s.do(ctx, "alone")
	}
	return s.do(ctx, "not-alone")
}

func (s script) Follow(ctx context.Context, _ driver.Holder) (string, error) {
	out, err := s.run(ctx, "follow")
	if hook.ExitCode(err) == unimplemented {
		return "", nil
	}
	return value(out, "lost"), err
}

func (s script) Status(ctx context.Context) (driver.Status, error) {
	out, err := s.run(ctx, "monitor")
	status := driver.Status{Role: driver.RoleReplica, Source: value(out, "source"), IneligibleReason: value(out, "unfit"), Sync: driver.SyncState(value(out, "sync"))}
	status.StartsReadOnly = value(out, "starts") == "read-only"
	switch hook.ExitCode(err) {
	case 0:
	case promoted:
		status.Role = driver.RolePrimary
	case notRunning:
		return driver.Status{Role: driver.RoleStopped}, nil
	default:
		return driver.Status{}, err
	}
	if !slices.Contains([]driver.SyncState{"", driver.InSync, driver.SyncCatchingUp, driver.SyncStalled, driver.SyncAlone, driver.SyncRejoined}, status.Sync) {
		return driver.Status{}, fmt.Errorf("`%s monitor` printed the invalid value sync=%q. "+
			"The value must be in-sync, catching, stuck, lonely or joined (see docs/guides/custom-services.md)", s[0], status.Sync)
	}
	if out, err = s.run(ctx, "position"); hook.ExitCode(err) == unimplemented {
		return status, nil
	} else if err == nil {
		status.Position, err = position(out)
	}
	return status, err
}

// value returns what follows "name=" in the first line that begins so.
func value(out, name string) string {
	for line := range strings.Lines(out) {
		if v, ok := strings.CutPrefix(line, name+"="); ok {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// position takes no empty output: that would pass for a service without data, which may always take over.
func position(out string) (api.Position, error) {
	p := api.Position{}
	for _, word := range strings.Fields(out) {
		i := strings.LastIndexByte(word, ':')
		n, err := strconv.ParseUint(word[i+1:], 10, 64)
		if i < 1 || err != nil {
			return nil, fmt.Errorf("the script's position action printed %q, but the format must be HISTORY:NUMBER. "+
				"HISTORY names a replication timeline, and NUMBER is the offset in it", word)
		}
		p[word[:i]] = n
	}
	if len(p) == 0 || len(p) > 32 {
		return nil, fmt.Errorf("the script's position action printed %d HISTORY:NUMBER values. "+
			"It must print 1 to 32, or exit with code 3 if the service has no data", len(p))
	}
	return p, nil
}
