package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// A shared host is powered on only if every lease on it starts read-only and has a new primary.
func TestPowerOnOfASharedHost(t *testing.T) {
	for _, secondStartsReadOnly := range []bool{true, false} {
		w := open(t, spec("one", "ab"), spec("two", "ab"))
		for name, readOnly := range map[string]bool{"one": true, "two": secondStartsReadOnly} {
			report := serving
			report.StartsReadOnly = readOnly
			w.asks(name+"/a", ready, "holds")
			w.renews(name+"/a", report, api.LeaseActionServe)
			w.asks(name+"/b", ready, "")
		}
		w.silent("one/a", "two/a")
		w.decide(cluster.OutcomeConfirmed)
		for _, member := range []string{"one/b", "two/b"} {
			w.asks(member, ready, "holds")
			w.wait(6 * time.Second)
			w.decide(cluster.OutcomeConfirmed)
			must.Equal(t, w.State().Host("a").Fenced, true, "before", member, "accepts writes")
			w.renews(member, serving, api.LeaseActionServe)
		}
		w.decide(cluster.OutcomeConfirmed)
		must.Equal(t, w.State().Host("a").Fenced, !secondStartsReadOnly)
	}
}
