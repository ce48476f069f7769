package etcdapi_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"quorate/witness/etcdapi"
	"quorate/witness/kv"
	"quorate/witness/lobby"
)

// sluggish never gets round to a put with a value.
type sluggish struct {
	etcdapi.Backend
	stuck chan struct{}
}

func (b sluggish) Txn(ctx context.Context, t kv.TxnRequest) (kv.TxnResult, error) {
	if len(t.Success[0].Put.Value) > 0 {
		b.stuck <- struct{}{}
		<-ctx.Done()
	}
	return b.Backend.Txn(ctx, t)
}

func TestOverloadRefusesReportsOnly(t *testing.T) {
	stuck := make(chan struct{})
	s := start(t, timeout(time.Minute), func(s *etcdapi.Server) { s.Backend = sluggish{s.Backend, stuck} })
	put := func(key string, want int) {
		if code, text := s.call("", "/v3/kv/put", `{"key":"`+b64("/service/pg/"+key)+`"}`); code != want {
			t.Errorf("%s: %d %s", key, code, text)
		}
	}
	put("status", 200)
	body := `{"key":"` + b64("/service/pg/status") + `","value":"YQ=="}`
	for range 32 {
		fmt.Fprintf(s.connect(), "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		<-stuck
	}
	put("status", 429)
	put("leader", 200)
	put("members/new", 200)
	if !slices.ContainsFunc(s.srv.Uses(), func(u lobby.Use) bool { return u.What == "load" && u.Ratio() == 1 }) {
		t.Error("it does not say so")
	}
}
