package storagecheck

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	// initialInterval applies until a witness has returned the interval of the check.
	initialInterval = 10 * time.Second
	// sendTimeout limits the delivery of a report, whose age the witnesses count from its arrival.
	sendTimeout = 5 * time.Second
	// confirmDelay is the time between the two observations that are needed to report an outage.
	confirmDelay = 10 * time.Second
)

// Report observes the storage and sends the result to a witness repeatedly, until ctx ends.
func (c *Config) Report(ctx context.Context, witnesses *client.Client, log *slog.Logger) {
	r := &reporter{config: c, witnesses: witnesses, log: log.With("check", c.Name), interval: initialInterval}
	for ; ctx.Err() == nil; retry.Sleep(ctx, r.interval) {
		_ = panics.Catch(func() { r.observeAndSend(ctx) }) // After a panic, the next report tries again.
	}
}

type reporter struct {
	config    *Config
	witnesses *client.Client
	log       *slog.Logger

	interval      time.Duration
	previous      api.StorageReport
	noQuorumSince time.Time
	isSendFailing bool
}

func (r *reporter) observeAndSend(ctx context.Context) {
	report := r.observeConfirmed(ctx, r.config.Observe)
	if ctx.Err() != nil {
		return
	}
	if report.State != r.previous.State {
		r.log.Info("the state of the storage has changed", "state", report.State, "reason", report.Text)
		r.noQuorumSince = time.Now().Add(-time.Duration(report.Duration * float64(time.Second)))
	}
	if report.State == api.StorageNoQuorum {
		report.NoQuorumFor = time.Since(r.noQuorumSince).Seconds()
	}
	// Without a quorum, Ceph does not list its monitors. The witnesses need them to decide whether
	// the other hosts could have a quorum.
	if report.Layout.ID == "" {
		report.Layout = r.previous.Layout
	}
	r.previous = report
	err := r.sendReport(ctx, report)
	if err != nil && !r.isSendFailing {
		r.log.Warn("cannot send the state of the storage to the witnesses. The agent keeps trying", "err", err)
	}
	r.isSendFailing = err != nil
}

// observeConfirmed repeats an observation that newly finds unavailable data. Ceph 16.2 reports that
// for a few seconds after a site failure that it survives, which must not block the failover.
func (r *reporter) observeConfirmed(
	ctx context.Context, observe func(context.Context) api.StorageReport,
) api.StorageReport {
	report := observe(ctx)
	if report.State != api.StorageDown || r.previous.State == api.StorageDown {
		return report
	}
	retry.Sleep(ctx, confirmDelay)
	return observe(ctx)
}

// sendReport delivers a report to any witness, and adopts the interval in the response.
func (r *reporter) sendReport(ctx context.Context, report api.StorageReport) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	body, _ := json.Marshal(report) // The report contains only strings and finite numbers.
	raw, err := r.witnesses.DoHedged(ctx, http.MethodPost, "/v1/checks/"+r.config.Name+"/reports", body, 0)
	if err != nil {
		return err
	}
	var response api.StorageReportResponse
	if err := json.Unmarshal(raw, &response); err != nil {
		return err
	}
	r.interval = max(time.Second, time.Duration(response.Interval*float64(time.Second)))
	return nil
}
