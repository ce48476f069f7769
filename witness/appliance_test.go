package witness_test

import (
	"testing"
	"time"

	"quorate/witness"
)

// TestOneRiskAtATime: two witnesses that try a wrong network in the same second leave no majority.
func TestOneRiskAtATime(t *testing.T) {
	s := witness.New()
	for i, c := range []struct {
		at, risk           time.Duration
		node, step, change string
		ok                 bool
	}{
		{1, 60, "w2", "tried", "a", true},
		{2, 60, "w3", "tried", "b", false},
		{3, 0, "w3", "tried", "ntp", true},
		{4, 0, "w3", "kept", "ntp", true},
		{5, 0, "w2", "kept", "late news", true},
		{6, 60, "w3", "tried", "b", false},
		{7, 0, "w2", "returned", "a", true},
		{8, 60, "w3", "tried", "b", true},
		{69, 60, "w1", "tried", "c", true}, // w3 was never heard of again
	} {
		next, res, _ := s.Apply(witness.Entry{
			Index: uint64(i + 1), Term: 1, Stamp: witness.Stamp{Time: c.at * time.Second},
			Cmd: witness.MachineSettings{Node: c.node, Step: c.step, Change: c.change, Risk: c.risk * time.Second},
		})
		if (res.Err == nil) != c.ok {
			t.Errorf("%+v: %v", c, res.Err)
		}
		raw, err := next.Marshal()
		if err == nil {
			s, err = witness.Unmarshal(raw)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
