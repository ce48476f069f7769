package qnetd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync/expiry"
	"github.com/quorate/quorate/witness/entry"
)

// expirer runs the timeouts of all sessions while this witness is the Raft leader. It drives an
// [expiry.Tracker] with the local clock, and proposes the resulting expiries and alerts.
type expirer struct {
	expiry.Tracker
	node witness.Node
	log  *slog.Logger

	busy atomic.Bool
	work panics.Jobs
}

// run checks the timeouts at every tick until ctx ends.
func (k *expirer) run(ctx context.Context) error {
	ticker := tick.NewTicker(expiry.TickInterval)
	defer ticker.Stop()
	defer k.work.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		now := time.Now() // The tick's own timestamp would be outdated after a process pause.
		if !k.node.IsLeader() {
			// Term 0 tells the tracker that this witness does not lead, so all timers restart when
			// it leads again.
			k.Advance(0, now)
			continue
		}
		s := k.node.State()
		k.Advance(s.Term, now)
		k.proposeAsync(ctx, expiry.ExpireCommand(k.Timers(s, now), s.Term))
		k.proposeAsync(ctx, k.AlertCommand(s, now))
	}
}

// proposeAsync commits a command in the background, so that the loop keeps ticking and can detect a
// pause of the process. It does nothing if cmd is nil or another proposal is in flight. A later
// tick produces a skipped command again.
func (k *expirer) proposeAsync(ctx context.Context, cmd entry.Command) {
	if cmd == nil || !k.busy.CompareAndSwap(false, true) {
		return
	}
	k.work.Go(func() {
		defer k.busy.Store(false)
		pctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		if _, err := k.node.ProposeLocal(pctx, cmd); err != nil {
			k.log.Debug("cannot commit a qnetd command to the Raft log", "what", witness.CommandName(cmd), "err", err)
		}
	})
}
