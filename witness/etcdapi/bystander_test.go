package etcdapi_test

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

// standingBy calls it early while the key "a" is there, and tells when it is asked then.
type standingBy struct {
	etcdapi.Backend
	asked chan struct{}
}

func (b standingBy) StoreForWatcher(_ string, from netip.Addr) (*kv.Store, bool) {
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

func TestABystanderHearsAllAtOnce(t *testing.T) {
	asked := make(chan struct{}, 1)
	s := start(t, func(s *etcdapi.Server) { s.Backend = standingBy{s.Backend, asked} })
	w := s.watch(`{"create_request":{"key":"YQ==","range_end":"Yg=="}}`)
	w.next()
	s.post("/v3/kv/put", `{"key":"YQ=="}`)
	<-asked
	s.post("/v3/kv/deleterange", `{"key":"YQ=="}`)
	must.Equal(t, w.events(w.next()), ":YQ==@2 DELETE:YQ==@3")

	s.post("/v3/kv/put", `{"key":"YQ=="}`) // and it stays: the wait has an end
	must.Equal(t, w.events(w.next()), ":YQ==@4")
}
