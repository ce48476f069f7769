package watch

import (
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/secret"
)

// SnapshotOnConfigChange takes a snapshot whenever there is something new about whom to tell, until ctx ends. A witness that is started without a
// majority may apply nothing of its log: only so it knows who is to hear of that.
func SnapshotOnConfigChange(ctx context.Context, node witness.Node, snapshot func(context.Context) error) error {
	type needed struct {
		policy    alert.Policy
		receivers []alert.Receiver
		keys      []secret.DataKey // that open their secrets
	}
	var kept needed
	for {
		changed, again := node.Changed(), (<-chan time.Time)(nil)
		s := node.State()
		now := needed{s.Config.Alerts, s.Config.Receivers, s.DataKeys()}
		if len(now.receivers)+len(kept.receivers) == 0 || reflect.DeepEqual(now, kept) || snapshot(ctx) == nil {
			kept = now
		} else { // Raft has logged why; the disk may be full
			changed, again = nil, time.After(30*time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}
