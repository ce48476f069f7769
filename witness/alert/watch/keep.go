package watch

import (
	"context"
	"reflect"
	"time"

	"quorate/witness"
	"quorate/witness/alert"
)

// Keep takes a snapshot whenever there is something new about whom to tell, until ctx ends. A witness that is started without a
// majority may apply nothing of its log: only so it knows who is to hear of that.
func Keep(ctx context.Context, node witness.Node, snapshot func(context.Context) error) error {
	var kept alert.Declared
	for {
		changed, again := node.Changed(), (<-chan time.Time)(nil)
		cfg := node.State().Config
		now := alert.Declared{Policy: cfg.Alerts, Receivers: cfg.Receivers}
		if len(now.Receivers)+len(kept.Receivers) == 0 || reflect.DeepEqual(now, kept) || snapshot(ctx) == nil {
			kept = now
		} else { // Raft has logged why
			changed, again = nil, time.After(5*time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}
