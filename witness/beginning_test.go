package witness_test

import (
	"fmt"
	"testing"
	"time"

	"quorate/witness"
)

// Whichever backup is restored, and however often: a later life begins above everything that the lives before have
// reached, and a secondary name server takes its serial for a rise (RFC 1982).
func TestEveryLifeBeginsAboveAllBefore(t *testing.T) {
	w := newWorld(t)
	now := time.UnixMilli(w.stamp.Wall)
	w.apply(witness.Bootstrap{ClusterID: 1, Level: 2})
	w.run("config pg=pg1@h1,pg2@h2 fencing=none\nput /service/pg/initialize 7001")
	failovers := func(n int) {
		for range n {
			w.run(fmt.Sprintf("lease %d\nmember pg pg1 role=master lease=%[1]d\ncreate /service/pg/leader pg1 lease=%[1]d\nrevoke %[1]d", w.index))
		}
	}
	type reached struct {
		index, epoch uint64
		revision     int64
		zone, list   uint32
	}
	top := func() reached {
		return reached{w.s.Index, w.s.Cluster("pg").Epoch, w.s.KV.Revision(), w.s.Serial(), w.s.CatalogSerial()}
	}
	rises := func(a, b uint32) bool { return int32(b-a) > 0 }
	failovers(3)
	older := w.s
	failovers(3)
	newer := w.s
	failovers(50) // nobody knows of these any more
	last := top()
	restore := func(name string, from *witness.State) {
		t.Helper()
		now = now.Add(2 * time.Minute)
		index, err := from.Beginning(now, from.Wall)
		if err != nil {
			t.Fatal(name, err)
		}
		next, res, _ := from.Apply(witness.Entry{Index: index, Term: from.Term, Stamp: witness.Stamp{Time: from.Now, Wall: now.UnixMilli()}, Cmd: witness.Reborn{ClusterID: index, Level: 2, From: "a backup", Node: "n1", Public: "key"}})
		if res.Err != nil {
			t.Fatal(name, res.Err)
		}
		w.s, w.index, w.stamp.Wall = next, index, now.UnixMilli()
		first := top()
		if first.index <= last.index || first.epoch <= last.epoch || first.revision <= last.revision || !rises(last.zone, first.zone) || !rises(last.list, first.list) {
			t.Errorf("%s begins with %+v; before it was %+v", name, first, last)
		}
		failovers(20)
		if last = top(); last.epoch <= first.epoch || !rises(first.zone, last.zone) {
			t.Errorf("%s goes on from %+v to %+v", name, first, last)
		}
	}
	restore("the newer backup", newer)
	second := w.s
	restore("the newer backup again", newer)
	restore("the older one", older)
	restore("one of the first life after a restore", second)
	restore("the older one again", older)

	for clock, s := range map[time.Time]*witness.State{
		now.Add(-2 * time.Hour): w.s,   // before the state was written
		{}:                      older, // a machine without a clock
	} {
		if index, err := s.Beginning(clock, 0); err == nil {
			t.Errorf("at %s a life begins with %d", clock, index)
		}
	}
	ahead, _ := older.Beginning(now.AddDate(5, 0, 0), 0)
	next, _, _ := older.Apply(witness.Entry{Index: ahead, Term: 9, Stamp: witness.Stamp{Wall: now.UnixMilli()}, Cmd: witness.Reborn{ClusterID: 9, Level: 2, Node: "n1", Public: "key"}})
	if _, err := next.Beginning(now, 0); err == nil {
		t.Error("a life begins below one that had a clock ahead of time")
	}
}

// Answers may change more often than once a second for a while, as when all clients register again.
func TestSerialOutrunsTheClock(t *testing.T) {
	w := newWorld(t)
	now := time.UnixMilli(w.stamp.Wall)
	w.apply(witness.Bootstrap{ClusterID: 1, Level: 2})
	w.run("config pg=pg1@h1,pg2@h2 fencing=none")
	for range 2 {
		for i := range 300 {
			w.run(fmt.Sprint("put /service/pg/config ", i))
		}
		before := w.s.Serial()
		now = now.Add(2 * time.Minute)
		w.index, _ = w.s.Beginning(now, 0)
		w.s, _, _ = w.s.Apply(witness.Entry{Index: w.index, Term: 1, Cmd: witness.Reborn{ClusterID: w.index, Level: 2, Node: "n1", Public: "key"}})
		if int32(w.s.Serial()-before) <= 0 {
			t.Errorf("serial %d after %d", w.s.Serial(), before)
		}
	}
}
