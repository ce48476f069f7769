package agent

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// runReconciler calls Reconcile about once a second if the driver has that method, until ctx is
// done or the lease loop exits. It runs concurrently with the jobs, which must never wait for it.
// Only the first of consecutive failures is logged.
func (h *leaseHandler) runReconciler(ctx context.Context) {
	d, ok := h.Driver.(driver.Reconciler)
	if !ok {
		return
	}
	failed := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.exited:
			return
		case <-time.After(time.Second):
		}
		turn, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := d.Reconcile(turn)
		cancel()
		if err != nil && !failed && ctx.Err() == nil {
			h.log.Warn("the periodic replication check failed. The agent keeps retrying", "err", err)
		}
		failed = err != nil
	}
}
