// Command witness-agent runs on the nodes of a cluster, and connects the services on a node to the
// witnesses.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/logqueue"
	"github.com/quorate/quorate/internal/usererror"
)

// version is set at build time.
var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// These are the exit codes of the agent. They must not change, because systemd units depend on
// them.
const (
	ExitOK    = 0
	ExitError = 1 // ExitError means invalid usage, invalid input, or an address that is in use.
	// ExitCheckFailed means that this node cannot take over (can-take-over), or does not hold the
	// lease (status).
	ExitCheckFailed = 2
)

const exitHelp = `Exit codes:
  0  stopped by a signal
  1  could not start: invalid usage, invalid input, or the address is already in use`

// exitError ends the program with a specific exit code. If err is nil, nothing is printed.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return fmt.Sprint(e.err) }

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	code := ExitOK
	switch exit, hasCode := errors.AsType[*exitError](err); {
	case hasCode:
		code, err = exit.code, exit.err
	// These two errors are the negative results of the commands can-take-over and status.
	case errors.Is(err, errCannotTakeOver), errors.Is(err, errNotHeld):
		code = ExitCheckFailed
	case err != nil:
		code = ExitError
	}
	logqueue.Flush(func() {
		if err != nil {
			usererror.Print(stderr, "witness-agent", err)
		}
	})
	return code
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "witness-agent",
		Short: "Run services and commands under a Quorate lease on a cluster node",
		Long: "witness-agent is the part of Quorate that runs on cluster nodes.\n" +
			"It holds leases for services and commands.\n" +
			"It is optional for Patroni and Pacemaker clusters.\n\n" + exitHelp,
		Example: "  witness-agent run\n  witness-agent exec --lease backup -- /usr/local/bin/backup\n" +
			"  witness-agent qdevice-proxy --witness 10.0.1.11:5403 --ca ca.crt --cert hacluster.crt --key " +
			"hacluster.key",
		Version:           version,
		SilenceUsage:      true,
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.AddCommand(
		runCommand(),
		execCommand(),
		statusCommand(),
		selfFencingCommand(),
		superviseCommand(),
		drbdCommand(),
		ctdbLockCommand(),
		ctdbEventCommand(),
		ctdbCheckCommand(),
		galeraCheckCommand(),
		proxyCommand(),
		takeOverCommand(),
		agentCheckCommand(),
		storagePreflightCommand(),
		ocfCommand(),
		releaseCommand(),
		adoptCommand(),
	)
	return root
}

// newLogger returns a logger for the command's standard error. output is the value of --output, and
// must be text or json.
func newLogger(c *cobra.Command, output string) (*slog.Logger, error) {
	if output != "text" && output != "json" {
		return nil, fmt.Errorf("--output must be text or json, not %q", output)
	}
	return logqueue.NewLogger(c.ErrOrStderr(), slog.LevelInfo, output == "json"), nil
}
