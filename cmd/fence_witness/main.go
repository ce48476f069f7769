// Command fence_witness is a fence agent for Pacemaker. Package witness/agent/fenceagent implements
// it.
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
	// Pacemaker's fencer stops an agent with a signal. A request that was already submitted
	// continues on the witnesses.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := fenceagent.Run(ctx, version, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}
