package etcdapi

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/kv"
)

// maxBystanderDelay bounds how long the watch of a bystander is delayed in one switchover. A
// bystander is a Patroni member that is neither the old nor the new primary. If it saw the leader
// key disappear before the new primary has created it, it would sleep for 2 s.
//
// The limit equals that sleep. If the switchover target dies at that moment, a bystander takes over
// later by at most this delay.
const maxBystanderDelay = 2 * time.Second

// bystanderDetector is an optional ability of a [Backend] that knows which keys belong to which
// cluster.
type bystanderDetector interface {
	// StoreForWatcher returns the current store, and whether the client at the given address, which
	// watches the prefix, should wait for a later store.
	StoreForWatcher(prefix string, from netip.Addr) (store *kv.Store, early bool)
}

// StoreForWatcher returns the current store, and reports whether the client that watches a
// cluster's prefix is a bystander of a switchover in that store; see
// [patroni.IsSwitchoverBystander].
func (e *RaftBackend) StoreForWatcher(prefix string, from netip.Addr) (*kv.Store, bool) {
	s := e.State()
	name, rest := s.ClusterOfKey(prefix)
	return s.KV, name != "" && rest == "" && patroni.IsSwitchoverBystander(&s.Registry, s.Cluster(name), from)
}

// nextStore returns the store whose events the stream sends next. For the watch of a switchover
// bystander, it first waits up to maxBystanderDelay for the switchover to finish. The delay neither
// drops nor reorders events. ws.delayUsedUp ensures that the watch waits for that time only once
// per switchover.
//
// It also disconnects a Patroni standby that should use another witness, because a site failure
// would take this witness together with the primary.
func (ws *watchStream) nextStore() *kv.Store {
	isPatroni := ws.isJSON && len(ws.watches) == 1 // Patroni uses JSON, and has one watch.
	if isPatroni {
		ws.redirectIfNeeded()
	}
	backend, canDetect := ws.backend.(bystanderDetector)
	if !canDetect || !isPatroni {
		return ws.backend.Store()
	}
	ctx := ws.out.Context()
	var limit <-chan time.Time
	for {
		changed := ws.backend.Changed()
		store, shouldWait := backend.StoreForWatcher(ws.watches[0].lo, ws.clientIP)
		if !shouldWait {
			ws.delayUsedUp = false // The next switchover may delay the watch again.
			return store
		}
		if ws.delayUsedUp {
			return store
		}
		if limit == nil {
			limit = time.After(maxBystanderDelay)
		}
		select {
		case <-changed:
			continue
		case <-limit:
		case <-ws.leader.lostSignal():
		case <-ws.stopping:
		case <-ctx.Done():
		}
		ws.delayUsedUp = true
	}
}
