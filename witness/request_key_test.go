package witness_test

import (
	"testing"

	"quorate/witness"
)

func TestKeyOfAnOrderIsItsClusters(t *testing.T) {
	for begin, apart := range map[string]bool{"": false, "level 2\n": true} {
		w := newWorld(t)
		w.run(begin + "config a=a1@h1,a2@h2 b=b1@h3,b2@h4")
		s := w.s
		order := func(host string) (res witness.Result) {
			r := witness.Request{Kind: "fence-on", Host: host, By: "test", Reason: "test", Key: "k"}
			s, res, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: 1, Cmd: witness.RequestCmd{Request: r}})
			return res
		}
		first, neighbour := order("h1"), order("h3")
		if (neighbour.Err == nil) != apart || order("h3").ID != neighbour.ID || order("h1").ID != first.ID || order("h2").Err == nil {
			t.Errorf("%q: %v, and its neighbour: %v", begin, first.Err, neighbour.Err)
		}
	}
}
