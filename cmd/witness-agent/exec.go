package main

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/logqueue"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// These are the exit codes of exec. The low codes are left to the command that it runs. The values
// follow timeout(1), and 75 is EX_TEMPFAIL.
const (
	ExitLeaseNotAcquired = 75
	ExitLeaseLost        = 124
	ExitExecFailed       = 125
	ExitNotFound         = 127
)

// execCommand returns the command exec, which runs a program only while this host holds a lease.
func execCommand() *cobra.Command {
	var runner agent.Exec
	var config leaseclient.Config
	var noNamespace, verbose bool
	c := &cobra.Command{
		Use:   "exec --lease NAME -- COMMAND [ARGUMENT...]",
		Short: "Run a command under a lease, so that it runs on only one host at a time",
		Long: `Acquires the lease and runs the command. The lease is released when the command and all of its child
processes have exited. The command gets two environment variables. QUORATE_EPOCH is a number that increases
each time the lease is acquired, and QUORATE_EPOCH_TOKEN is signed proof of that number.

If the lease cannot be renewed, the command receives SIGTERM after 80% of the lease's TTL and SIGKILL after 95%.
If the agent is frozen or killed, the kernel kills the command. The agent forwards SIGTERM and SIGINT to the
command as SIGTERM. It forwards SIGHUP, SIGUSR1 and SIGUSR2 unchanged.

If this host loses the lease, the agent exits before another host can acquire the lease. If the witnesses
are unreachable when the agent exits, a background process releases the lease later.

Exit codes: the exit code of the command, 128 + N if signal N killed the command, or one of these:
   75  the lease was not acquired, and the command was not run
  124  the command was stopped, because the lease was lost or is being moved to another member
  125  the usage is invalid, or the witnesses refused the request
  126  the command cannot be executed
  127  the command was not found`,
		Example: "  witness-agent exec --lease backup --member a --witness " +
			"https://10.0.1.11:8080,https://10.0.2.11:8080 --ca ca.crt --token-file token -- /usr/local/bin/backup\n" +
			"  QUORATE_SERVER=https://10.0.1.11:8080 witness-agent exec --lease mailer --wait -- mailer --foreground",
		RunE: func(c *cobra.Command, argv []string) error {
			if env := os.Getenv("QUORATE_SERVER"); len(config.Witnesses) == 0 && env != "" {
				config.Witnesses = strings.Split(env, ",")
			}
			host, _ := os.Hostname()
			runner.Member = cmp.Or(runner.Member, strings.Split(host, ".")[0])
			runner.UsePIDNamespace = !noNamespace
			config.CA = cmp.Or(config.CA, os.Getenv("QUORATE_CA"))
			config.Cert = cmp.Or(config.Cert, os.Getenv("QUORATE_CERT"))
			config.Key = cmp.Or(config.Key, os.Getenv("QUORATE_KEY"))
			config.Token = os.Getenv("QUORATE_TOKEN")
			witnesses, err := leaseclient.New(config)
			if runner.Lease == "" || len(argv) == 0 {
				err = errors.Join(err,
					errors.New("specify a lease and a command, as in `witness-agent exec --lease NAME -- COMMAND`"))
			}
			if err != nil {
				return &exitError{ExitExecFailed, err}
			}
			if _, err := exec.LookPath(argv[0]); errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
				return &exitError{ExitNotFound, err}
			}
			// The user's command runs under the hidden command keep. See superviseCommand.
			runner.NewSupervisor = func() *exec.Cmd {
				cmd := selfCommand(c, append([]string{"keep"}, argv...)...)
				cmd.Stdin = os.Stdin
				cmd.Stdout = os.Stdout
				cmd.Stderr = os.Stderr
				return cmd
			}
			runner.Client = config
			runner.StateDir = cmp.Or(runner.StateDir, os.Getenv("QUORATE_STATE_DIR"))
			if runner.StateDir == "" {
				runner.StateDir = defaultExecStateDir()
			}
			// The hidden command release is the background process that releases the lease if the
			// witnesses are unreachable at the exit.
			runner.Releaser = selfCommand(c, "release")
			runner.OnStarted = closeStdout
			level := slog.LevelWarn
			if verbose {
				level = slog.LevelInfo
			}
			code, err := runner.Run(c.Context(), witnesses, logqueue.NewLogger(c.ErrOrStderr(), level, false))
			switch {
			case errors.Is(err, agent.ErrLeaseNotAcquired):
				code = ExitLeaseNotAcquired
			case errors.Is(err, agent.ErrLeaseLost):
				code = ExitLeaseLost
			case err != nil:
				code = ExitExecFailed
			}
			return &exitError{code, err}
		},
	}
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &exitError{ExitExecFailed, err} })
	flags := c.Flags()
	flags.SetInterspersed(false)
	flags.StringVar(&runner.Lease, "lease", "", "name of the lease")
	flags.StringVar(&runner.Member, "member", "",
		"name under which this host is listed as a member of the cluster (default: the short host name)")
	flags.DurationVar(&runner.AcquireTimeout, "wait", 0,
		"how long to wait while another member holds the lease, as in --wait=10m. "+
			"Without a value, --wait waits indefinitely")
	flags.Lookup("wait").NoOptDefVal = "876000h"
	flags.StringSliceVar(&config.Witnesses, "witness", nil,
		"URLs of the witnesses, separated by commas (environment: QUORATE_SERVER)")
	flags.StringVar(&config.CA, "ca", "", "PEM file with the CA certificate of the witnesses (environment: QUORATE_CA)")
	flags.StringVar(&config.Cert, "cert", "",
		"PEM file with the client certificate of this host (environment: QUORATE_CERT)")
	flags.StringVar(&config.Key, "key", "", "PEM file with the private key for --cert (environment: QUORATE_KEY)")
	flags.StringVar(&config.TokenFile, "token-file", "",
		"file with an access token to use instead of a certificate (or set QUORATE_TOKEN to the token)")
	flags.StringVar(&runner.StateDir, "state-dir", "",
		"directory in which the agent records its lease. The agent uses this record to release the lease after a "+
			"restart (environment: QUORATE_STATE_DIR; default: /var/lib/witness-agent/exec for root, otherwise "+
			"~/.local/state/witness-agent)")
	flags.BoolVar(&noNamespace, "no-namespace", false, "do not isolate the command in separate Linux PID and mount "+
		"namespaces")
	flags.BoolVarP(&verbose, "verbose", "v", false, "log the responses of the witnesses")
	return c
}

// defaultExecStateDir returns the state directory of exec: a system directory for root, and the XDG
// state directory for other users.
func defaultExecStateDir() string {
	if os.Geteuid() == 0 {
		return "/var/lib/witness-agent/exec"
	}
	base := os.Getenv("XDG_STATE_HOME")
	if base == "" {
		home := cmp.Or(os.Getenv("HOME"), "/")
		base = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(base, "witness-agent")
}

// closeStdout redirects the agent's standard output to /dev/null, so that only the command keeps it
// open. A caller that reads the output, such as CTDB, then sees EOF as soon as the command has
// exited, which is before the lease is released.
func closeStdout() {
	if null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0); err == nil {
		_ = unix.Dup2(int(null.Fd()), unix.Stdout)
		_ = null.Close()
	}
}

// superviseCommand returns the hidden command keep. The command exec starts it as a child process,
// which runs and supervises the user's program.
func superviseCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "keep",
		Hidden:             true,
		DisableFlagParsing: true,
		Args:               cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, argv []string) error {
			code, err := selffence.Supervise(argv)
			return &exitError{code, err}
		},
	}
}
