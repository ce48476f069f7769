package main

import (
	"errors"
	"net"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/agent/agentcheck"
	"github.com/quorate/quorate/witness/client"
)

func agentCheckCommand() *cobra.Command {
	var listen, ca, output string
	s := &agentcheck.Server{}
	c := &cobra.Command{
		Use: "agent-check", Short: "Tell the HAProxy of this machine which member has a role",
		Long: `Runs beside HAProxy and answers its agent-check, for every kind of cluster. It asks all witnesses and
believes the newest state; while none answers, it repeats what it knew. It needs no principal.
One line for each member in haproxy.cfg, here for the member a of the cluster shop:

  server a 10.0.1.21:3306 disabled on-marked-down shutdown-sessions agent-check agent-inter 1s agent-addr 127.0.0.1 agent-port 7480 agent-send "shop primary a\n"

` + exitHelp,
		Example: "  witness-agent agent-check --witness https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080 --ca ca.pem",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log, err := logger(c, output)
			faults := []error{err}
			s.Client, err = client.New(s.Witnesses, client.Identity{CA: ca}, client.Options{KeepAlive: true})
			if err := errors.Join(append(faults, err)...); err != nil {
				return err
			}
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			s.Log = log
			s.Log.Info("waiting for HAProxy", "listen", l.Addr(), "witnesses", s.Witnesses)
			return s.Serve(c.Context(), l)
		},
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:7480", "address and port for HAProxy")
	c.Flags().StringSliceVar(&s.Witnesses, "witness", nil, "URL of each witness")
	c.Flags().StringVar(&ca, "ca", "", "certificate of the authority of the witnesses, PEM; without it those of this machine")
	c.Flags().StringVarP(&output, "output", "o", "text", "log as text or json")
	return c
}
