package agent

import (
	"context"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// startTiebreak connects a multi-primary driver to the loop of the lease, until ctx is done. It must
// be called before the first report, from which the witnesses learn the type of the cluster.
func (h *leaseHandler) startTiebreak(ctx context.Context) {
	d, ok := h.Driver.(driver.MultiPrimary)
	if !ok {
		return
	}
	h.core.SetComponent(0, api.Component{State: api.ComponentUnknown})
	go d.RunTiebreak(ctx, h.log, func(component api.Component) {
		select {
		case h.events <- func(now time.Duration) { h.core.SetComponent(now, component) }:
		case <-h.exited:
		}
	})
}
