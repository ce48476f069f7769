package patroni

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// leaderKey is the key that Patroni's primary holds.
const leaderKey = "/" + namespace + "/" + scope + "/leader"

// KeyEvent is one change of the leader key, as reported by one of the store's nodes.
type KeyEvent struct {
	At time.Time

	Revision int64
	Leader   string // Leader is empty if the key was deleted.
}

// KeyWatch watches Patroni's leader key on every node of the store, so that neither a network
// failure nor a killed node hides a change.
type KeyWatch struct {
	Nodes []*clientv3.Client // Nodes has one client for each node. Run closes them.

	mu     sync.Mutex
	events []KeyEvent
}

// Run watches the key until ctx is canceled, and then returns nil.
func (w *KeyWatch) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, client := range w.Nodes {
		group.Go(func() {
			defer client.Close()
			for ctx.Err() == nil {
				// The tests kill nodes, so a failed watch is restarted.
				if err := w.watchNode(ctx, client); err != nil && ctx.Err() == nil {
					select {
					case <-ctx.Done():
					case <-time.After(200 * time.Millisecond):
					}
				}
			}
		})
	}
	group.Wait()
	return nil
}

// watchNode records the current value of the leader key on one node, and then every change, until
// the watch fails.
func (w *KeyWatch) watchNode(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	getCtx, cancelGet := context.WithTimeout(ctx, 3*time.Second)
	defer cancelGet()
	current, err := client.Get(getCtx, leaderKey, clientv3.WithSerializable())
	if err != nil {
		return err
	}
	for _, kv := range current.Kvs {
		w.recordEvent(KeyEvent{Revision: kv.ModRevision, Leader: string(kv.Value)})
	}
	for response := range client.Watch(ctx, leaderKey, clientv3.WithRev(current.Header.Revision+1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			e := KeyEvent{Revision: event.Kv.ModRevision}
			if event.Type != clientv3.EventTypeDelete {
				e.Leader = string(event.Kv.Value)
			}
			w.recordEvent(e)
		}
	}
	return io.ErrUnexpectedEOF
}

func (w *KeyWatch) recordEvent(e KeyEvent) {
	e.At = time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, e)
}

// Events returns one event for each revision, in order of revision. Each event has the time of the
// earliest report by any node.
func (w *KeyWatch) Events() []KeyEvent {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := map[int64]KeyEvent{}
	for _, e := range w.events {
		if known, ok := first[e.Revision]; !ok || e.At.Before(known.At) {
			first[e.Revision] = e
		}
	}
	return slices.SortedFunc(maps.Values(first), func(a, b KeyEvent) int { return int(a.Revision - b.Revision) })
}

// ReleasedFrom returns the first event after since in which the leader key was deleted or named
// another member. It returns an error if there is no such event.
func (w *KeyWatch) ReleasedFrom(member string, since time.Time) (KeyEvent, error) {
	for _, e := range w.Events() {
		if e.At.After(since) && e.Leader != member {
			return e, nil
		}
	}
	return KeyEvent{}, fmt.Errorf("the leader key did not leave %s", member)
}
