package etcdapi_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	"quorate/witness/etcdapi"
)

func twoOwners(s *etcdapi.Server) {
	b := &book{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	for _, name := range []string{"wild", "calm"} {
		u := keysOf(name)
		u.Shares = 1
		b.tokens[name], b.users[name] = name, u
	}
	s.Directory = b
}

// FuzzOwner is an owner who knows the keys and leases of its neighbour, and puts them into any call beside its own.
func FuzzOwner(f *testing.F) {
	for seed := range byte(4) {
		data := make([]byte, 400)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
		f.Add(data)
	}
	keys := []string{"/service/wild/k", "/service/calm/leader", "/service/calm/new", "/service/", "/service/wild0", "\x00", ""}
	f.Fuzz(func(t *testing.T, data []byte) {
		s := start(t, twoOwners)
		s.call("calm", "/v3/lease/grant", `{"ID":1,"TTL":600}`)
		s.call("calm", "/v3/lease/grant", `{"ID":2,"TTL":600}`) // it has no key yet
		s.call("calm", "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q,"lease":1}`, b64(keys[1]), b64("private")))
		owned := func() (out string) {
			for lease := range s.b.Store().Leases() {
				if lease.Owner == "calm" {
					out += fmt.Sprint(lease.ID, lease.Keys())
				}
			}
			return out + fmt.Sprint(s.b.Store().Get(keys[1]), s.b.Store().Get(keys[2]))
		}
		before := owned()
		for data = data[:min(len(data), 400)]; len(data) >= 4; data = data[4:] {
			key, end, id := b64(keys[int(data[1])%len(keys)]), b64(keys[int(data[2])%len(keys)]), data[3]%4
			put, span, lease := fmt.Sprintf(`{"key":%q,"lease":%d}`, key, id), fmt.Sprintf(`{"key":%q,"range_end":%q}`, key, end), fmt.Sprintf(`{"ID":%d,"TTL":600}`, id)
			c := [][2]string{
				{"kv/put", put},
				{"kv/range", span},
				{"kv/deleterange", span},
				{"lease/grant", lease},
				{"lease/revoke", lease},
				{"lease/keepalive", lease},
				{"kv/txn", `{"success":[{"request_txn":{"success":[{"request_put":` + put + `}]}}]}`},
				{"kv/txn", `{"success":[{"request_delete_range":` + span + `}]}`},
			}[data[0]%8]
			_, said := s.call("wild", "/v3/"+c[0], c[1])
			if owned() != before || strings.Contains(said, b64("private")) || (id == 1 || id == 2) && strings.Contains(said, `"TTL"`) {
				t.Fatalf("%s: %s\nthe neighbour had %s\nand has %s", c, said, before, owned())
			}
		}
	})
}

func TestWhoIsTurnedAwayIsNamed(t *testing.T) {
	told, ctx := make(chan string, 100), ctxOf(t)
	s := start(t, twoOwners, func(s *etcdapi.Server) {
		s.Lobby.Strangers = 4
		s.Lobby.TurnedAway = func(remote, principal, why string) {
			told <- strings.Split(remote, ":")[0] + " " + principal + ": " + why
		}
	})
	expect := func(want string, do func()) {
		for i := 0; i < 50 && len(told) == 0; i++ {
			do()
		}
		select {
		case got := <-told:
			if got != want {
				t.Errorf("%s, want %s", got, want)
			}
		case <-ctx.Done():
			t.Errorf("not told: %s", want)
		}
	}
	wild := s.client(as("wild", "wild"))
	expect("127.0.0.1 wild: too many requests", func() { _, _ = wild.Put(ctx, "/service/wild/k", strings.Repeat("x", 1<<20)) })
	expect("127.0.0.1 127.0.0.1: no place for its connection", func() {
		if c, err := net.Dial("tcp", s.addr); err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
	})
}
