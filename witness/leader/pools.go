package leader

import (
	"context"
	"errors"

	"quorate/witness"
)

// pools proposes what the leader decides about pools of DNS names. A verdict that comes too
// late is refused by the log and made again for the newer state.
func (l *Loop) pools(ctx context.Context) {
	for _, verdict := range witness.DecidePools(l.Node.View()) {
		pctx, cancel := context.WithTimeout(ctx, proposeMax)
		_, err := l.Node.ProposeLocal(pctx, verdict)
		cancel()
		if errors.Is(err, witness.ErrNoQuorum) {
			return
		}
		if err != nil && witness.ErrorCode(err) != witness.CodeConflict {
			l.Log.Warn("verdict on a pool not taken", "pool", verdict.Pool, "err", err)
		}
	}
}
