package supervise

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/quorate/quorate/internal/panics"
)

// NotifySystemd reports readiness, health and shutdown to systemd through sd_notify(3) until ctx
// ends. It feeds systemd's watchdog only while healthy returns nil, so systemd kills and restarts a
// process that hangs. Without systemd, it only waits for ctx to end. It always returns nil.
func NotifySystemd(ctx context.Context, healthy func(context.Context) error, log *slog.Logger) error {
	watchdogTimeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("the environment variable WATCHDOG_USEC or WATCHDOG_PID is invalid. This witness cannot send "+
			"watchdog keep-alives, so systemd may restart it even while it is healthy", "err", err)
	}
	checkInterval := watchdogTimeout / 2 // The interval is 0 if systemd expects no keep-alives.
	notify := func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("cannot notify systemd", "state", state, "err", err)
		}
	}
	if checkInterval > 0 {
		// The first check also builds the HTTP routes, which can take longer than the watchdog
		// timeout on a slow machine. The watchdog starts with READY=1, so this check runs before
		// it, under the longer start timeout. The next check reports any error.
		_ = healthy(ctx)
	}
	notify(daemon.SdNotifyReady)
	defer notify(daemon.SdNotifyStopping)
	if checkInterval == 0 {
		<-ctx.Done()
		return nil
	}
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	unhealthy := false
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		checkCtx, cancel := context.WithTimeout(ctx, checkInterval)
		err := healthy(checkCtx)
		cancel()
		switch {
		case err == nil && unhealthy:
			unhealthy = false
			notify("STATUS=healthy again\n" + daemon.SdNotifyWatchdog)
		case err == nil:
			notify(daemon.SdNotifyWatchdog)
		case ctx.Err() == nil:
			unhealthy = true
			log.Error("this process is unhealthy. systemd will restart it unless it recovers", "err", err)
			notify("STATUS=" + err.Error())
		}
	}
}

// serializeChecks wraps check so that concurrent callers, which feed different watchdogs, wait for
// each other. The consensus node rejects a health check while another one is running, because that
// is how it detects a check that hangs.
func serializeChecks(check func(context.Context) error) func(context.Context) error {
	semaphore := make(chan struct{}, 1)
	return func(ctx context.Context) error {
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
			return check(ctx)
		case <-ctx.Done():
			return fmt.Errorf("the witness appears to hang, because its previous health check is still running (%w)",
				ctx.Err())
		}
	}
}

// NewHealthCheck returns a health check for the witness. The check calls checkNode, which tests
// that the witness can decide and write. It then sends GET /healthz to api in memory, and fails if
// api returns a 5xx status or does not respond before the context ends. Concurrent checks run one
// at a time.
func NewHealthCheck(checkNode func(context.Context) error, api http.Handler) func(context.Context) error {
	return serializeChecks(func(ctx context.Context) error {
		if err := checkNode(ctx); err != nil {
			return err
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "/healthz", http.NoBody)
		if err != nil {
			return err
		}
		answered := make(chan int, 1)
		panics.Go(func() {
			w := &statusRecorder{header: http.Header{}}
			api.ServeHTTP(w, req)
			answered <- w.status
		})
		select {
		case status := <-answered:
			if status >= http.StatusInternalServerError {
				return fmt.Errorf("the HTTP API returned status %d", status)
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("the HTTP API did not respond: %w", ctx.Err())
		}
	})
}

// statusRecorder is an http.ResponseWriter that records the status and discards the body.
type statusRecorder struct {
	header http.Header
	status int
}

func (a *statusRecorder) Header() http.Header { return a.header }

func (a *statusRecorder) Write(p []byte) (int, error) { return len(p), nil }

func (a *statusRecorder) WriteHeader(status int) { a.status = status }
