package witness_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"quorate/witness"
	"quorate/witness/kv"
)

// A cluster that runs wild fills its own room, and not even the keys by which it is decided itself.
func TestRoomOfACluster(t *testing.T) {
	w := newWorld(t)
	w.run("level 2\nconfig pg=pg1@h1,pg2@h2")
	s := w.s
	apply := func(c witness.Command) (res witness.Result) {
		s, res, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: c})
		return res
	}
	put := func(key string, size int) *witness.Error {
		return apply(witness.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte("/service/pg/" + key), Value: make([]byte, size)})}).Err
	}
	var full *witness.Error
	for i, size := 0, 200<<10; full == nil && i < 2000; i, size = i+1, 0 {
		full = put(fmt.Sprint(i), size)
	}
	if key, used := s.RoomUsed(s.Cluster("pg")); full == nil || !errors.Is(full, kv.ErrNoSpace) || key != "" || used < 0.99 || used > 1 {
		t.Fatalf("%v with %q at %f", full, key, used)
	}
	if put("members/pg2", 1000) != nil || put("members/nobody", 1000) == nil || put("history", witness.ClusterRoom) == nil {
		t.Error("a declared member has room of its own, nobody else has, and none is without a bound")
	}
	apply(witness.LeaseGrant{ID: 1, TTL: 30, Owner: "patroni"})
	if err := put("initialize", 0); err != nil || apply(create("/service/pg/leader", "pg1", 1)).Err != nil {
		t.Error("no leader key in a full room")
	}
	for range 420 {
		if err := put("0", 200<<10); err != nil || s.KV.Size() > 41<<20 {
			t.Fatalf("overwriting: %v, with %d bytes", err, s.KV.Size())
		}
	}
	if apply(witness.Compact{Rev: s.Overgrown()}); s.Overgrown() != 0 || s.KV.HistorySize() < witness.ClusterHistory/2 || s.KV.HistorySize() > witness.ClusterHistory*2/3 {
		t.Errorf("a history of %d bytes is left", s.KV.HistorySize())
	}
	var restored kv.Store // what Apply counts has to be the same after a snapshot
	small := s.KV.Trim(1 << 20)
	raw, err := json.Marshal(small)
	if err = errors.Join(err, json.Unmarshal(raw, &restored)); err != nil || restored.HistorySize() != small.HistorySize() || restored.LeasesOf("patroni") != 1 {
		t.Errorf("%v: history of %d bytes, was %d; %d leases", err, restored.HistorySize(), small.HistorySize(), restored.LeasesOf("patroni"))
	}
}
