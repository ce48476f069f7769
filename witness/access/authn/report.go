package authn

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/witness/access"
)

// These constants control the timing of proposals.
const (
	// proposeTimeout limits one attempt to propose a log entry.
	proposeTimeout = 10 * time.Second
	// minReportInterval is the shortest time between two activity reports.
	minReportInterval = 5 * time.Second
)

// maxReportInterval is the limit up to which the time between reports grows while denials continue.
// The events of a long attack must not push all other events out of the history.
const maxReportInterval = 2 * time.Minute

// reporter writes the collected logins and denials to the Raft log as activity reports.
type reporter struct {
	auth   *Authenticator
	bootID uint64
	seq    uint64
	// pending is the report that is not known to be committed, or nil.
	pending      *access.ActivityReport
	interval     time.Duration
	nextReportAt time.Time
}

// Run periodically writes logins, denials, and pending break-glass uses and sign-outs to the Raft
// log. When ctx ends, it makes a last attempt to write the remaining logins and denials, and
// returns nil.
func (g *Authenticator) Run(ctx context.Context) error {
	r := &reporter{auth: g, bootID: rand.Uint64()}
	tick := time.NewTicker(minReportInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			g.recordBreakGlassUses(ctx)
			g.recordSignOuts(ctx)
			r.flush(ctx)
		case <-ctx.Done():
			shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			// The first flush may only resend a pending report. The second sends the rest without
			// delay.
			r.flush(shutdownCtx)
			r.nextReportAt = time.Time{}
			r.flush(shutdownCtx)
			return nil
		}
	}
}

// flush proposes the pending report, or else a new report if one is due and there is activity. A
// report whose outcome is unknown is proposed again with the same sequence number, so that it
// counts once. Activity in the meantime goes into the next report. Each report that contains
// denials doubles the time until the next one, up to maxReportInterval.
func (r *reporter) flush(ctx context.Context) {
	if r.pending == nil {
		now := time.Now()
		if now.Before(r.nextReportAt) {
			return
		}
		report, hasActivity := r.auth.activity.takeReport()
		if !hasActivity {
			r.interval = 0
			return
		}
		if len(report.Denials) > 0 {
			r.interval = min(max(2*r.interval, minReportInterval), maxReportInterval)
			r.nextReportAt = now.Add(r.interval)
		}
		r.seq++
		report.Witness = r.auth.opts.Node.Name()
		report.BootID = r.bootID
		report.Seq = r.seq
		r.pending = &report
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := r.auth.opts.Node.Propose(ctx, *r.pending); err != nil {
		r.auth.opts.Log.Debug("cannot record logins and rejected requests in the audit log yet", "err", err)
		return
	}
	r.pending = nil
}
