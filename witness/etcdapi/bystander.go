package etcdapi

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/kv"
)

// bystanderWait bounds how long a watch is held back in one switchover: so much later a member steps in for a target that has died
// at that moment. It is what Patroni would have slept.
const bystanderWait = 2 * time.Second

// bystanders is a [Backend] that knows the clusters whose keys it has.
type bystanders interface {
	// StoreForWatcher is Store, and whether the watcher of a prefix at an address had better wait for a later one.
	StoreForWatcher(prefix string, from netip.Addr) (store *kv.Store, early bool)
}

// StoreForWatcher is Store, and says whether whoever watches a prefix is a [patroni.IsSwitchoverBystander] in it.
func (e *RaftBackend) StoreForWatcher(prefix string, from netip.Addr) (*kv.Store, bool) {
	s := e.State()
	name, rest := s.ClusterOfKey(prefix)
	return s.KV, name != "" && rest == "" && patroni.IsSwitchoverBystander(&s.Registry, s.Cluster(name), from)
}

// next returns the state that the stream is to catch up with. No event is left out or changes its place by the wait.
func (ws *watchStream) next() *kv.Store {
	isPatroni := ws.json && len(ws.list) == 1 // Patroni uses JSON, and has one watch.
	if isPatroni {
		ws.redirectIfNeeded()
	}
	backend, knows := ws.backend.(bystanders)
	if !knows || !isPatroni {
		return ws.backend.Store()
	}
	ctx := ws.out.Context()
	var limit <-chan time.Time
	for {
		changed := ws.backend.Changed()
		store, early := backend.StoreForWatcher(ws.list[0].lo, ws.from)
		if ws.waited = ws.waited && early; !early || ws.waited {
			return store
		}
		if limit == nil {
			limit = time.After(bystanderWait)
		}
		select {
		case <-changed:
			continue
		case <-limit:
		case <-ws.leader.gone():
		case <-ws.stopping:
		case <-ctx.Done():
		}
		ws.waited = true
	}
}
