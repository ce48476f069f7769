package agent

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

// tend gives a driver time for its chores. They run beside the jobs, which must never wait for them.
func (h *holder) tend(ctx context.Context) {
	d, ok := h.Driver.(driver.Reconciler)
	for failed := false; ok; {
		select {
		case <-ctx.Done():
			return
		case <-h.ended:
			return
		case <-time.After(time.Second):
		}
		turn, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := d.Reconcile(turn)
		cancel()
		if err != nil && !failed && ctx.Err() == nil {
			h.log.Warn("a periodic check or repair of the service failed, and will be retried", "err", err)
		}
		failed = err != nil
	}
}
