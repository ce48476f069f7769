package authn

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/witness/access"
)

// proposeTime bounds one attempt to put something into the log.
const (
	proposeTime = 10 * time.Second
	reportEvery = 5 * time.Second // between two reports of logins and refusals, at least
)

// maxEvery is how far apart reports get while somebody goes on to be refused: the
// events of a long attack must not push out all others.
const maxEvery = 2 * time.Minute

// reporter puts logins and refusals into the log.
type reporter struct {
	g      *Authenticator
	boot   uint64
	number uint64
	open   *access.ActivityReport // whose fate is not known
	pause  time.Duration
	next   time.Time
}

// Run puts logins and refusals into the log until ctx ends, and what is left
// then. A report whose fate is not known is proposed again with its number, so it
// counts once; what comes meanwhile is in the next one.
func (g *Authenticator) Run(ctx context.Context) error {
	r := &reporter{g: g, boot: rand.Uint64()}
	tick := time.NewTicker(reportEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			g.recordBreakGlass(ctx)
			g.recordSignOuts(ctx)
			r.flush(ctx)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			r.flush(last)
			r.next = time.Time{}
			r.flush(last)
			return nil
		}
	}
}

func (r *reporter) flush(ctx context.Context) {
	if r.open == nil {
		now := time.Now()
		if now.Before(r.next) {
			return
		}
		report, some := r.g.tally.take()
		if !some {
			r.pause = 0
			return
		}
		if len(report.Denials) > 0 {
			r.pause = min(max(2*r.pause, reportEvery), maxEvery)
			r.next = now.Add(r.pause)
		}
		r.number++
		report.Witness, report.BootID, report.Seq = r.g.opts.Node.Name(), r.boot, r.number
		r.open = &report
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	if _, err := r.g.opts.Node.Propose(ctx, *r.open); err != nil {
		r.g.opts.Log.Debug("cannot record logins and rejected requests in the audit log yet", "err", err)
		return
	}
	r.open = nil
}
