package witness_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// TestEveryRestoreStartsAboveEarlierIncarnations restores backups repeatedly and in any order. Each
// restore must start above every earlier index, epoch and revision. A secondary name server must
// also see its DNS serials as an increase (RFC 1982).
func TestEveryRestoreStartsAboveEarlierIncarnations(t *testing.T) {
	sc := scenario.New(t)
	sc.Do(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	now := time.UnixMilli(sc.State().Wall)
	sc.Run("config pg=pg1@h1,pg2@h2 fencing=none\nput /service/pg/initialize 7001")
	failovers := func(n int) {
		for range n {
			sc.Run(fmt.Sprintf("lease %d\nmember pg pg1 role=master lease=%[1]d\n"+
				"create /service/pg/leader pg1 lease=%[1]d\nrevoke %[1]d", sc.State().Index))
		}
	}
	type reached struct {
		index, epoch uint64
		revision     int64
		zone, list   uint32
	}
	currentCounters := func() reached {
		s := sc.State()
		return reached{s.Index, s.Cluster("pg").Epoch, s.KV.Revision(), s.Serial(), s.CatalogSerial()}
	}
	rises := func(a, b uint32) bool { return int32(b-a) > 0 }
	failovers(3)
	older := sc.State()
	failovers(3)
	newer := sc.State()
	failovers(50) // No backup contains these failovers.
	last := currentCounters()
	restore := func(name string, from *witness.State) {
		t.Helper()
		now = now.Add(2 * time.Minute)
		index, err := from.RestoreIndex(now, from.Wall)
		if err != nil {
			t.Fatal(name, err)
		}
		sc.SetState(from)
		sc.FreezeClocks(now)
		cmd := witness.Restore{
			ClusterID:    index,
			FeatureLevel: entry.MaxFeatureLevel,
			Source:       "a backup",
			Node:         "n1",
			PublicKey:    "key",
		}
		if res := sc.DoAtIndex(index, cmd); res.Err != nil {
			t.Fatal(name, res.Err)
		}
		first := currentCounters()
		countersRose := first.index > last.index && first.epoch > last.epoch && first.revision > last.revision
		serialsRose := rises(last.zone, first.zone) && rises(last.list, first.list)
		if !countersRose || !serialsRose {
			t.Errorf("%s starts with %+v, want higher values than %+v", name, first, last)
		}
		failovers(20)
		if last = currentCounters(); last.epoch <= first.epoch || !rises(first.zone, last.zone) {
			t.Errorf("%s goes on from %+v to %+v", name, first, last)
		}
	}
	restore("the newer backup", newer)
	second := sc.State()
	restore("the newer backup again", newer)
	restore("the older one", older)
	restore("one of the first life after a restore", second)
	restore("the older one again", older)

	for clock, s := range map[time.Time]*witness.State{
		now.Add(-2 * time.Hour): sc.State(), // This time is before the state was written.
		{}:                      older,      // A host without a clock reports the zero time.
	} {
		if index, err := s.RestoreIndex(clock, 0); err == nil {
			t.Errorf("with the clock at %s, RestoreIndex returned %d, want an error", clock, index)
		}
	}
	ahead, _ := older.RestoreIndex(now.AddDate(5, 0, 0), 0)
	next, _, _ := older.Apply(entry.Entry{
		Index: ahead,
		Term:  9,
		Stamp: entry.Stamp{Wall: now.UnixMilli()},
		Cmd:   witness.Restore{ClusterID: 9, FeatureLevel: entry.MaxFeatureLevel, Node: "n1", PublicKey: "key"},
	})
	if _, err := next.RestoreIndex(now, 0); err == nil {
		t.Error("RestoreIndex succeeded after a restore with a clock in the future, want an error")
	}
}

// TestRestoreIncreasesASerialThatIsAheadOfTheClock checks that a restore increases the DNS serial
// even after responses changed more than once per second, as they do when all clients register
// again.
func TestRestoreIncreasesASerialThatIsAheadOfTheClock(t *testing.T) {
	sc := scenario.New(t)
	sc.Do(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	now := time.UnixMilli(sc.State().Wall)
	sc.Run("config pg=pg1@h1,pg2@h2 fencing=none")
	for range 2 {
		for i := range 300 {
			sc.Run(fmt.Sprint("put /service/pg/config ", i))
		}
		before := sc.State().Serial()
		now = now.Add(2 * time.Minute)
		index, _ := sc.State().RestoreIndex(now, 0)
		sc.DoAtIndex(index, sc.RestoreCommand("n1"))
		if int32(sc.State().Serial()-before) <= 0 {
			t.Errorf("serial %d after %d", sc.State().Serial(), before)
		}
	}
}
