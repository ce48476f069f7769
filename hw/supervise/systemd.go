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

// NotifySystemd tells systemd how this witness does, sd_notify(3), until ctx ends. It feeds the watchdog only while
// the witness is healthy: one that hangs is killed and started again. Without systemd it does nothing.
func NotifySystemd(ctx context.Context, healthy func(context.Context) error, log *slog.Logger) error {
	interval, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("systemd may restart this witness because it sends no watchdog keep-alives. The environment variable WATCHDOG_USEC or WATCHDOG_PID is invalid", "err", err)
	}
	every := interval / 2 // 0 = nobody waits for a sign of life
	notify := func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("cannot notify systemd", "state", state, "err", err)
		}
	}
	if every > 0 {
		// The first check also builds the HTTP routes, which can take longer than the watchdog timeout on
		// a slow machine. The watchdog starts with READY=1, so this check runs before it, under the longer
		// start timeout. A fault that it finds is reported by the next check.
		_ = healthy(ctx)
	}
	notify(daemon.SdNotifyReady)
	defer notify(daemon.SdNotifyStopping)
	if every == 0 {
		<-ctx.Done()
		return nil
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	unwell := false
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		ask, cancel := context.WithTimeout(ctx, every)
		err := healthy(ask)
		cancel()
		switch {
		case err == nil && unwell:
			unwell = false
			notify("STATUS=healthy again\n" + daemon.SdNotifyWatchdog)
		case err == nil:
			notify(daemon.SdNotifyWatchdog)
		case ctx.Err() == nil:
			unwell = true
			log.Error("the witness is unhealthy. systemd restarts it unless it recovers", "err", err)
			notify("STATUS=" + err.Error())
		}
	}
}

// oneAtATime lets those who feed a watchdog wait for each other: the node refuses a
// question while another is open, since that is how it notices that one hangs.
func oneAtATime(ask func(context.Context) error) func(context.Context) error {
	turn := make(chan struct{}, 1)
	return func(ctx context.Context) error {
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
			return ask(ctx)
		case <-ctx.Done():
			return fmt.Errorf("an earlier health check of this witness has not finished: %w", ctx.Err())
		}
	}
}

// NewHealthCheck returns the question whether a witness decides, writes and answers.
func NewHealthCheck(node func(context.Context) error, api http.Handler) func(context.Context) error {
	return oneAtATime(func(ctx context.Context) error {
		if err := node(ctx); err != nil {
			return err
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "/healthz", http.NoBody)
		if err != nil {
			return err
		}
		answered := make(chan int, 1)
		panics.Go(func() {
			w := &answer{head: http.Header{}}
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

// answer keeps the status of an answer and drops the rest.
type answer struct {
	head   http.Header
	status int
}

func (a *answer) Header() http.Header { return a.head }

func (a *answer) Write(p []byte) (int, error) { return len(p), nil }

func (a *answer) WriteHeader(status int) { a.status = status }
