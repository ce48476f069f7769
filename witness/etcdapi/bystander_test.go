package etcdapi_test

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

// bystanderBackend delays watchers while the key "a" exists, and signals on asked each time that it
// does so.
type bystanderBackend struct {
	etcdapi.Backend
	asked chan struct{}
}

func (b bystanderBackend) StoreForWatcher(_ string, from netip.Addr) (*kv.Store, bool) {
	store := b.Store()
	early := store.Get("a") != nil && from.IsLoopback()
	if early {
		select {
		case b.asked <- struct{}{}:
		default:
		}
	}
	return store, early
}

func TestBystanderReceivesDelayedEventsTogether(t *testing.T) {
	asked := make(chan struct{}, 1)
	s := startServer(t, func(s *etcdapi.Server) { s.Backend = bystanderBackend{s.Backend, asked} })
	w := s.openJSONWatch(`{"create_request":{"key":"YQ==","range_end":"Yg=="}}`)
	w.next()
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	<-asked
	s.postJSON("/v3/kv/deleterange", `{"key":"YQ=="}`)
	must.Equal(t, w.formatEvents(w.next()), ":YQ==@2 DELETE:YQ==@3")

	// The key stays this time, so the event arrives only because the delay is bounded.
	s.postJSON("/v3/kv/put", `{"key":"YQ=="}`)
	must.Equal(t, w.formatEvents(w.next()), ":YQ==@4")
}
