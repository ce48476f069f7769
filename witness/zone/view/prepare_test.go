package view

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"quorate/witness"
)

// A prepared change lowers the TTL of the roles until its time is over, and the serial says so.
func TestPreparedChangeLowersTheTTL(t *testing.T) {
	cfg := config("")
	cfg.Zones[0].TTL = 60
	s := witness.New()
	now := time.Second
	apply := func(c witness.Command) {
		t.Helper()
		var res witness.Result
		s, res, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Stamp: witness.Stamp{Time: now}, Cmd: c})
		if res.Err != nil {
			t.Fatalf("%s: %v", witness.Kind(c), res.Err)
		}
	}
	b := new(Builder)
	expect := func(ttl uint32) {
		t.Helper()
		v, err := b.View(s)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := v.WriteZone(&text, "db.test"); err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf("\nprimary.demo.db.test.\t%d\tIN\t", ttl); !strings.Contains(text.String(), want) || s.DNSIndex != s.Index {
			t.Fatalf("no %q, or not a new serial (%d, entry %d):\n%s", want, s.DNSIndex, s.Index, &text)
		}
	}
	order := witness.PrepareCluster{Cluster: "demo", State: witness.ForcePrepare, For: time.Minute, By: "anna", Reason: "x"}
	apply(witness.Bootstrap{ClusterID: 1, Level: witness.Level})
	apply(witness.Configure{Config: cfg})
	expect(60)
	apply(order)
	expect(5)
	if _, over := s.Cluster(order.Cluster).PreparedOver(now + time.Minute - 1); over {
		t.Fatal("it ends too early")
	}
	now += time.Minute
	if end, over := s.Cluster(order.Cluster).PreparedOver(now); over {
		apply(end)
	}
	expect(60)
	order.For = 0
	apply(order)
	expect(5)
	order.State = witness.ForceClear
	apply(order)
	expect(60)
}
