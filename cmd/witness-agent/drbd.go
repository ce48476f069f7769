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

func drbdCommand() *cobra.Command {
	var path, name string
	handler := func() drbd.Handler { return drbd.Handler{Resource: os.Getenv("DRBD_RESOURCE"), Marks: drbd.Marks} }
	fence := &cobra.Command{
		Use: "fence-peer", Short: "Tell DRBD whether it may write without its peer",
		Long: `DRBD calls this on a Primary that loses its peer, and on a lone Secondary that is to become Primary. On the holder
of the lease it waits until the agent has told the witnesses that no other member may take over. It powers nobody
off, and logs to syslog.

Exit codes:
  4  go on: the peer is outdated at the witnesses
  6  refused: another member holds the lease and writes alone, so this copy is outdated
  1  refused, and I/O stays frozen: no lease, no answer, or wrong usage. It is never 5, after which both would write`,
		Example: `  handlers { fence-peer "/usr/sbin/witness-agent drbd fence-peer --lease store"; }`, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			code, why := fencePeer(c.Context(), handler(), path, name)
			if log, err := syslog.New(syslog.LOG_DAEMON|syslog.LOG_WARNING, "witness-agent"); err == nil { // the kernel drops what a handler prints
				_ = errors.Join(log.Warning(escape.Line(fmt.Sprintf("fence-peer answers %d: %s", code, why))), log.Close())
			}
			return &exitError{code: int(code), err: errors.New(why)}
		},
	}
	fence.Flags().StringVar(&path, "config", defaultConfig, "the agent's configuration")
	fence.Flags().StringVar(&name, "lease", "", "its name (default: that of the resource)")
	unfence := &cobra.Command{
		Use: "unfence-peer", Short: "Have DRBD wait for the witnesses again when it next loses its peer",
		Long:    "DRBD calls this after a resync. The agent then tells the witnesses that the peer can take over.\n\nExit codes:\n  0  done\n  1  wrong usage",
		Example: `  handlers { unfence-peer "/usr/sbin/witness-agent drbd unfence-peer"; }`, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return handler().UnfencePeer() },
	}
	c := &cobra.Command{
		Use: "drbd", Short: "The handlers of DRBD 8.4 and 9, for a resource under a lease", Example: fence.Example, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return errors.New("name the handler: fence-peer or unfence-peer")
		},
	}
	c.AddCommand(fence, unfence)
	return c
}

func fencePeer(ctx context.Context, h drbd.Handler, path, name string) (drbd.Code, string) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return drbd.Refused, err.Error()
	}
	config, _ := agent.Parse(raw) // its faults are those of the next start, and no reason to stay frozen
	name = cmp.Or(name, h.Resource)
	var member string
	h.Held = func() (uint64, error) {
		s, _, err := agent.ReadState(config.StateDir, name)
		if member = s.Member; !s.Holds {
			return 0, cmp.Or(err, fmt.Errorf("%w %s", errNotHeld, name))
		}
		return s.Epoch, nil
	}
	h.Other = func(ctx context.Context) (string, error) {
		witnesses, err := leaseclient.New(config.Client)
		if err != nil || member == "" {
			return "", err
		}
		alone, err := witnesses.Alone(ctx, name)
		if alone == member {
			alone = ""
		}
		return alone, err
	}
	return h.FencePeer(ctx)
}
