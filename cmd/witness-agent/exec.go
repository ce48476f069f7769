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

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// The exit codes of exec, which has to leave the low ones to its command: as those of timeout(1), and EX_TEMPFAIL.
const (
	ExitLeaseNotAcquired = 75
	ExitLeaseLost        = 124
	ExitExecFailed       = 125
	ExitNotFound         = 127
)

func execCommand() *cobra.Command {
	var e agent.Exec
	var config leaseclient.Config
	var plain, verbose bool
	c := &cobra.Command{
		Use: "exec --lease NAME -- COMMAND [ARGUMENT...]", Short: "Run a command under a lease, so that it runs on only one host at a time",
		Long: `Acquires the lease and runs the command. The lease is released when the command and all of its child
processes have exited. The command gets QUORATE_EPOCH and QUORATE_EPOCH_TOKEN in its environment.

If the lease cannot be renewed, the command receives SIGTERM after 80% of the lease's TTL and SIGKILL after 95%.
If the agent is frozen or killed, the kernel kills the command. The agent forwards SIGTERM and SIGINT to the
command as SIGTERM. It forwards SIGHUP, SIGUSR1 and SIGUSR2 unchanged.

If the lease is lost, the agent exits and its standard output is closed before another member can acquire the
lease. If the witnesses are unreachable, a background process releases the lease when they are reachable again.

Exit codes: the exit code of the command, 128 + N if signal N killed the command, or one of these:
   75  the lease was not acquired, and the command was not run
  124  the command was stopped, because the lease was lost or is being moved to another member
  125  the usage is invalid, or the witnesses refused the request
  126  the command cannot be executed
  127  the command was not found`,
		Example: "  witness-agent exec --lease backup --member a --witness https://10.0.1.11:8080,https://10.0.2.11:8080 --ca ca.crt --token-file token -- /usr/local/bin/backup\n" +
			"  QUORATE_SERVER=https://10.0.1.11:8080 witness-agent exec --lease mailer --wait -- mailer --foreground",
		RunE: func(c *cobra.Command, argv []string) error {
			if env := os.Getenv("QUORATE_SERVER"); len(config.Witnesses) == 0 && env != "" {
				config.Witnesses = strings.Split(env, ",")
			}
			host, _ := os.Hostname()
			e.Member, e.UsePIDNamespace = cmp.Or(e.Member, strings.Split(host, ".")[0]), !plain
			config.CA, config.Cert, config.Key = cmp.Or(config.CA, os.Getenv("QUORATE_CA")), cmp.Or(config.Cert, os.Getenv("QUORATE_CERT")), cmp.Or(config.Key, os.Getenv("QUORATE_KEY"))
			config.Token = os.Getenv("QUORATE_TOKEN")
			witnesses, err := leaseclient.New(config)
			if e.Lease == "" || len(argv) == 0 {
				err = errors.Join(err, errors.New("specify a lease and a command, as in `witness-agent exec --lease NAME -- COMMAND`"))
			}
			if err != nil {
				return &exitError{ExitExecFailed, err}
			}
			if _, err := exec.LookPath(argv[0]); errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
				return &exitError{ExitNotFound, err}
			}
			e.NewSupervisor = func() *exec.Cmd {
				cmd := self(c, append([]string{"keep"}, argv...)...)
				cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
				return cmd
			}
			e.Client = config
			e.StateDir = cmp.Or(e.StateDir, os.Getenv("QUORATE_STATE_DIR"), defaultExecStateDir())
			e.Releaser = self(c, "release")
			e.OnStarted = closeStdout
			level := slog.LevelWarn
			if verbose {
				level = slog.LevelInfo
			}
			code, err := e.Run(c.Context(), witnesses, escape.NewLogger(c.ErrOrStderr(), level, false))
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
	f := c.Flags()
	f.SetInterspersed(false)
	f.StringVar(&e.Lease, "lease", "", "name of the lease")
	f.StringVar(&e.Member, "member", "", "name under which this host is listed as a member of the cluster (default: the short host name)")
	f.DurationVar(&e.AcquireTimeout, "wait", 0, "how long to wait while another member holds the lease, as in --wait=10m (without a value: no limit)")
	f.Lookup("wait").NoOptDefVal = "876000h"
	f.StringSliceVar(&config.Witnesses, "witness", nil, "URLs of the witnesses, separated by commas (environment: QUORATE_SERVER)")
	f.StringVar(&config.CA, "ca", "", "PEM file with the CA certificate of the witnesses (environment: QUORATE_CA)")
	f.StringVar(&config.Cert, "cert", "", "PEM file with the client certificate of this host (environment: QUORATE_CERT)")
	f.StringVar(&config.Key, "key", "", "PEM file with the private key for --cert (environment: QUORATE_KEY)")
	f.StringVar(&config.TokenFile, "token-file", "", "file with an access token to use instead of a certificate (or set QUORATE_TOKEN to the token)")
	f.StringVar(&e.StateDir, "state-dir", "", "directory for the agent's state, which lets a restarted agent release the lease of its previous run "+
		"(environment: QUORATE_STATE_DIR; default: /var/lib/witness-agent/exec for root, otherwise ~/.local/state/witness-agent)")
	f.BoolVar(&plain, "no-namespace", false, "run the command without its own PID and mount namespaces")
	f.BoolVarP(&verbose, "verbose", "v", false, "log the responses of the witnesses")
	return c
}

func defaultExecStateDir() string {
	if os.Geteuid() == 0 {
		return "/var/lib/witness-agent/exec"
	}
	base := cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(cmp.Or(os.Getenv("HOME"), "/"), ".local", "state"))
	return filepath.Join(base, "witness-agent")
}

// closeStdout leaves the standard output to the command alone. A caller that reads it, such as CTDB,
// then sees its end as soon as the command is gone, which is before the lease is released.
func closeStdout() {
	if null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0); err == nil {
		_ = unix.Dup2(int(null.Fd()), unix.Stdout)
		_ = null.Close()
	}
}

func keepCommand() *cobra.Command {
	return &cobra.Command{Use: "keep", Hidden: true, DisableFlagParsing: true, Args: cobra.MinimumNArgs(1), RunE: func(_ *cobra.Command, argv []string) error {
		code, err := selffence.Supervise(argv)
		return &exitError{code, err}
	}}
}
