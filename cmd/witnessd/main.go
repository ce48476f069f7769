// Command witnessd runs one witness. Package command defines its command line, and package
// witness/daemon contains the server.
package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/cmd/witnessd/command"
	"github.com/quorate/quorate/fencing/vm/remote"
	"github.com/quorate/quorate/internal/logqueue"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/metrics"
)

// version is set by the build.
var version = "dev"

func main() {
	metrics.DisableHeapSampling()
	if filepath.Base(os.Args[0]) == cli.ProgramName { // On the appliance, witnessctl is a link to witnessd.
		cli.Main(version)
	}
	remote.SetRelease(version)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := command.New(version).ExecuteContext(ctx)
	failed := err != nil && !errors.Is(err, context.Canceled)
	logqueue.Flush(func() {
		if failed && !errors.Is(err, doctor.ErrProblemsFound) {
			usererror.Print(os.Stderr, "witnessd", err)
		}
	})
	if failed {
		os.Exit(1)
	}
}
