// Command labbmc emulates the BMC of one host in the test environment. It serves Redfish over
// HTTPS, and its ForceOff kills every process in the host's network namespace. It reports its
// address and each power change on standard output, as one JSON object per line.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/lab"
)

// killTimeout is how long the processes of a host may take to die.
const killTimeout = 30 * time.Second

func main() {
	namespace := flag.String("namespace", "", "network namespace of the host whose power this is")
	listen := flag.String("listen", ":443", "address of the Redfish service")
	control := flag.String("control", "127.0.0.1:8000", "address of the service that sets faults")
	user := flag.String("user", "root", "name to log in with")
	password := flag.String("password", "calvin", "password to log in with")
	delay := flag.Duration("delay", 0, "time that the machine takes to go off")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *namespace, *listen, *control, *user, *password, *delay); err != nil {
		fmt.Fprintln(os.Stderr, "labbmc:", err)
		os.Exit(1)
	}
}

// run serves the Redfish API on listen and the fault injection API on control, until ctx is
// canceled or a server fails. delay is the time that the host takes to power off.
func run(ctx context.Context, namespace, listen, control, user, password string, delay time.Duration) error {
	out := json.NewEncoder(os.Stdout)
	bmc, err := simulated.New(simulated.Config{
		Listen: listen, User: user, Password: password, PowerDelay: delay,
		Systems: []simulated.System{{ID: "1", HostName: namespace}},
		OnPowerOff: func(ctx context.Context, _ string) error {
			ctx, cancel := context.WithTimeout(ctx, killTimeout)
			defer cancel()
			began := time.Now()
			err := lab.KillNamespace(ctx, namespace)
			line := map[string]any{"event": "off", "began": began, "at": time.Now()}
			if err != nil {
				line["error"] = err.Error()
			}
			_ = out.Encode(line) // A write error means that the test no longer reads the output.
			return err
		},
		OnPowerOn: func(context.Context, string) error {
			// As above, a write error is harmless.
			_ = out.Encode(map[string]any{"event": "on", "at": time.Now()})
			return nil
		},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	ready := map[string]any{"event": "ready", "at": time.Now(), "url": bmc.URL(), "fingerprint": bmc.Fingerprint()}
	err = out.Encode(ready)
	if err != nil {
		return err
	}
	server := &http.Server{Addr: control, Handler: bmc.ControlHandler(), ReadHeaderTimeout: time.Minute}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return bmc.Run(ctx) })
	group.Go(server.ListenAndServe)
	group.Go(func() error {
		<-ctx.Done()
		return server.Close()
	})
	return group.Wait()
}
