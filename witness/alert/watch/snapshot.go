package watch

import (
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/secret"
)

// SnapshotOnConfigChange calls snapshot whenever the alert policy, the receivers or the data keys
// change, until ctx is canceled. It does nothing while there are no receivers, and retries a failed
// snapshot after 30 seconds.
//
// A witness that starts without a quorum may not apply any of its Raft log. Only a snapshot then
// tells it which receivers to notify of the lost quorum.
func SnapshotOnConfigChange(ctx context.Context, node witness.Node, snapshot func(context.Context) error) error {
	type notificationConfig struct {
		policy    alert.Policy
		receivers []alert.Receiver
		keys      []secret.DataKey // keys decrypt the secrets of the receivers.
	}
	var saved notificationConfig
	for {
		changed := node.Changed()
		var retryAt <-chan time.Time
		s := node.State()
		current := notificationConfig{s.Config.Alerts, s.Config.Receivers, s.DataKeys()}
		hasReceivers := len(current.receivers)+len(saved.receivers) > 0
		var err error
		if hasReceivers && !reflect.DeepEqual(current, saved) {
			err = snapshot(ctx)
		}
		if err == nil {
			saved = current
		} else {
			// Raft has logged the error. The disk may be full, so wait instead of retrying on each
			// change.
			changed = nil
			retryAt = time.After(30 * time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retryAt:
		}
	}
}
