package main

import (
	"errors"
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/agent/agentcheck"
	"github.com/quorate/quorate/witness/client"
)

// agentCheckCommand returns the command agent-check, which reports the role of each member to
// HAProxy.
func agentCheckCommand() *cobra.Command {
	var listen, ca, output string
	server := &agentcheck.Server{}
	c := &cobra.Command{
		Use: "agent-check", Short: "Answer HAProxy's agent checks with the current role of each member",
		Long: `Runs on the HAProxy host and answers HAProxy's agent checks for any kind of cluster. The command
queries all witnesses and uses the most recent cluster state that they report. While no witness is reachable,
the command repeats its last answer to HAProxy. It needs no credentials.

Add one line for each member to haproxy.cfg. This example is for member a of the cluster shop:

  server a 10.0.1.21:3306 disabled on-marked-down shutdown-sessions ` +
			`agent-check agent-inter 1s agent-addr 127.0.0.1 agent-port 7480 agent-send "shop primary a\n"

` + exitHelp,
		Example: "  witness-agent agent-check --witness " +
			"https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080 --ca ca.pem",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log, logErr := newLogger(c, output)
			var clientErr error
			server.Client, clientErr = client.New(server.Witnesses, client.Identity{CA: ca},
				client.Options{KeepAlive: true})
			if err := errors.Join(logErr, clientErr); err != nil {
				return err
			}
			listener, err := net.Listen("tcp", listen)
			if err != nil {
				return fmt.Errorf("cannot listen for HAProxy agent checks (--listen): %w", err)
			}
			server.Log = log
			server.Log.Info("listening for HAProxy agent checks",
				"listen", listener.Addr(), "witnesses", server.Witnesses)
			return server.Serve(c.Context(), listener)
		},
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:7480", "address and port to listen on for HAProxy")
	c.Flags().StringSliceVar(&server.Witnesses, "witness", nil, "URLs of the witnesses, separated by commas")
	c.Flags().StringVar(&ca, "ca", "", "PEM file with the CA certificate of the witnesses (default: the system's CAs)")
	c.Flags().StringVarP(&output, "output", "o", "text", "log format: text or json")
	return c
}
