// Command fence_witness is a fence agent for Pacemaker: see witness/agent/fenceagent.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/quorate/quorate/witness/agent/fenceagent"
)

// version is set at build time.
var version = "dev"

func main() {
	// The fencer ends an agent by a signal; what was ordered goes on without us.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := fenceagent.Run(ctx, version, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}
