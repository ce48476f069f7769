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

// KeyEvent is one change of the leader key as one of the store's nodes told it.
type KeyEvent struct {
	At time.Time

	Revision int64
	Leader   string // empty: the key was deleted
}

// KeyWatch follows the leader key on every node of the store, so that neither a
// cut nor a killed node hides a change.
type KeyWatch struct {
	Nodes []*clientv3.Client // one for each; Run closes them

	mu     sync.Mutex
	events []KeyEvent
}

// Run watches until the context is cancelled, which is not an error.
func (w *KeyWatch) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, client := range w.Nodes {
		group.Go(func() {
			defer client.Close()
			for ctx.Err() == nil {
				// A broken watch is started again: nodes are killed here.
				if err := w.follow(ctx, client); err != nil && ctx.Err() == nil {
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

// follow watches one node from its present revision on until that fails.
func (w *KeyWatch) follow(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	getCtx, cancelGet := context.WithTimeout(ctx, 3*time.Second)
	defer cancelGet()
	now, err := client.Get(getCtx, leaderKey, clientv3.WithSerializable())
	if err != nil {
		return err
	}
	for _, kv := range now.Kvs {
		w.add(KeyEvent{Revision: kv.ModRevision, Leader: string(kv.Value)})
	}
	for response := range client.Watch(ctx, leaderKey, clientv3.WithRev(now.Header.Revision+1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			e := KeyEvent{Revision: event.Kv.ModRevision}
			if event.Type != clientv3.EventTypeDelete {
				e.Leader = string(event.Kv.Value)
			}
			w.add(e)
		}
	}
	return io.ErrUnexpectedEOF
}

func (w *KeyWatch) add(e KeyEvent) {
	e.At = time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, e)
}

// Events returns each revision once, as the first node told it, in order.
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

// ReleasedFrom returns the first event after the given instant in which the key
// was deleted or went to somebody else than the member.
func (w *KeyWatch) ReleasedFrom(member string, since time.Time) (KeyEvent, error) {
	for _, e := range w.Events() {
		if e.At.After(since) && e.Leader != member {
			return e, nil
		}
	}
	return KeyEvent{}, fmt.Errorf("the leader key did not leave %s", member)
}
