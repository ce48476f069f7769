package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/syslog"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/drbd"
	"github.com/quorate/quorate/witness/agent/leaseclient"
)

// drbdCommand returns the command drbd with the handlers fence-peer and unfence-peer, which DRBD
// calls.
func drbdCommand() *cobra.Command {
	var path, name string
	handler := func() drbd.Handler {
		return drbd.Handler{Resource: os.Getenv("DRBD_RESOURCE"), MarkerDir: drbd.DefaultMarkerDir}
	}
	fence := &cobra.Command{
		Use:   "fence-peer",
		Short: "Decide whether this DRBD node may accept writes while its peer is disconnected",
		Long: `DRBD calls this handler when a Primary loses its peer, and before DRBD promotes a disconnected
Secondary. The handler allows writes only if this host holds the Quorate lease (the right to be Primary). The
handler first waits for the witnesses to mark the peer as outdated, so that the peer cannot take over.
The handler does not power off any host. It logs to syslog.

Exit codes:
  4  DRBD may write, because the witnesses treat the peer as outdated
  6  refused: the local data is outdated, because another node holds the lease and is writing without this node
  1  refused, and I/O stays frozen: this host has no lease, the wait timed out, or the usage is invalid

The handler never exits with 5 (peer unreachable), because both nodes could then write.`,
		Example: `  handlers { fence-peer "/usr/sbin/witness-agent drbd fence-peer --lease store"; }`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			code, reason := fencePeer(c.Context(), handler(), path, name)
			logFencePeerResult(code, reason)
			return &exitError{code: int(code), err: errors.New(reason)}
		},
	}
	fence.Flags().StringVar(&path, "config", defaultConfig, "path of the agent's configuration file")
	fence.Flags().StringVar(&name, "lease", "", "name of the lease (default: the name of the DRBD resource)")
	unfence := &cobra.Command{
		Use: "unfence-peer", Short: "Report that the DRBD peer has resynced and can take over again",
		Long: "DRBD calls this handler after a resync. The agent then reports to the witnesses that\n" +
			"the peer is up to date and can take over.\n\nExit codes:\n  0  success\n  1  invalid usage",
		Example: `  handlers { unfence-peer "/usr/sbin/witness-agent drbd unfence-peer"; }`, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return handler().UnfencePeer() },
	}
	c := &cobra.Command{
		Use:     "drbd",
		Short:   "Run the handlers that DRBD 8.4 or 9 calls when it loses or resyncs its peer",
		Example: fence.Example,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("specify a handler: fence-peer or unfence-peer")
		},
	}
	c.AddCommand(fence, unfence)
	return c
}

// logFencePeerResult writes the outcome of the handler to syslog, because the kernel discards the
// output of a handler. It ignores failures.
func logFencePeerResult(code drbd.ExitCode, reason string) {
	log, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_WARNING, "witness-agent")
	if err != nil {
		return
	}
	_ = log.Warning(escape.Line(fmt.Sprintf("%s. DRBD fence-peer exit code: %d", reason, code)))
	_ = log.Close()
}

// The handler makes the decision. fencePeer supplies its two inputs: the epoch (the number of the
// promotion) in which this host holds the lease, from the agent's state file, and any other member
// that holds the lease and writes without a peer, from the witnesses.
func fencePeer(ctx context.Context, handler drbd.Handler, path, name string) (drbd.ExitCode, string) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return drbd.ExitRefused, "DRBD is not allowed to write on this node. The agent's configuration " +
			"cannot be read: " + err.Error()
	}
	// Errors in the configuration matter only for the agent's next start. They must not keep I/O
	// frozen.
	config, _ := agent.ParseConfig(raw)
	name = cmp.Or(name, handler.Resource)
	var member string
	handler.HeldEpoch = func() (uint64, error) {
		s, _, err := agent.ReadLeaseState(config.StateDir, name)
		member = s.Member
		if !s.HoldsLease {
			if err != nil {
				return 0, err
			}
			return 0, fmt.Errorf("%w the lease %q", errNotHeld, name)
		}
		return s.Epoch, nil
	}
	handler.OtherAloneHolder = func(ctx context.Context) (string, error) {
		witnesses, err := leaseclient.New(config.Client)
		if err != nil || member == "" {
			return "", err
		}
		alone, err := witnesses.AloneHolder(ctx, name)
		if alone == member {
			alone = ""
		}
		return alone, err
	}
	return handler.FencePeer(ctx)
}
