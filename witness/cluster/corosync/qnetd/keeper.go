package qnetd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/corosync/expiry"
	"github.com/quorate/quorate/witness/entry"
)

// keeper is what the leader does for all sessions: it gives an [expiry.Tracker] the time, and the log what that finds.
type keeper struct {
	expiry.Tracker
	node witness.Node
	log  *slog.Logger

	busy atomic.Bool
	work panics.Jobs
}

func (k *keeper) run(ctx context.Context) error {
	tick := time.NewTicker(expiry.TickInterval)
	defer tick.Stop()
	defer k.work.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := time.Now() // not the tick's own time, which is as old as a pause
		if !k.node.IsLeader() {
			k.Advance(0, now)
			continue
		}
		s := k.node.State()
		k.Advance(s.Term, now)
		k.propose(ctx, expiry.ExpireCommand(k.Timers(s, now), s.Term))
		k.propose(ctx, k.AlertCommand(s, now))
	}
}

// propose commits a command, if any, beside the loop, which must go on watching itself.
// While one is under way others are left for the next look.
func (k *keeper) propose(ctx context.Context, cmd entry.Command) {
	if cmd == nil || !k.busy.CompareAndSwap(false, true) {
		return
	}
	k.work.Go(func() {
		defer k.busy.Store(false)
		pctx, cancel := context.WithTimeout(ctx, proposeMax)
		defer cancel()
		if _, err := k.node.ProposeLocal(pctx, cmd); err != nil {
			k.log.Debug("cannot commit a qnetd command to the Raft log", "what", witness.CommandName(cmd), "err", err)
		}
	})
}
