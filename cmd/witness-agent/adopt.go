package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/agent/pairhost"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

// adoptCommand returns the hidden command that runs one step of `witnessctl cluster adopt` on a
// database host. It reads a JSON request from standard input and writes the JSON result to standard
// output.
func adoptCommand() *cobra.Command {
	return &cobra.Command{
		Use: "adopt STEP", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			// A lost SSH connection must not end a step halfway.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE)
			var request pairproto.Request
			decoder := json.NewDecoder(c.InOrStdin())
			decoder.DisallowUnknownFields()
			if err := decoder.Decode(&request); err != nil {
				return fmt.Errorf("cannot read the adoption request from witnessctl. "+
					"Check that witnessctl and witness-agent have the same version. Cause: %w", err)
			}
			return json.NewEncoder(c.OutOrStdout()).Encode(pairhost.Run(c.Context(), pairproto.Step(args[0]), &request))
		},
	}
}
