package probe

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
)

func TestAwaitRenewal(t *testing.T) {
	const period = 5 * time.Second
	for name, c := range map[string]struct {
		// renewals is the number of renewals at w2, one period apart. The first precedes the query.
		renewals int
		want     bool
	}{
		"a host that keeps renewing":            {renewals: 3, want: true},
		"a host that never renewed":             {renewals: 0},
		"a host that stopped after one renewal": {renewals: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := memlog.New("w1", "w2")
				w1 := &LivenessProber{Node: l.Witness("w1"), Renewals: &RenewalTracker{}}
				w2 := &LivenessProber{Node: l.Witness("w2"), Renewals: &RenewalTracker{}}
				l.Witness("w2").SetCallHandler(w2.HandleRenewal)
				for i := range time.Duration(c.renewals) {
					defer time.AfterFunc(i*period, func() { w2.Renewals.Record("h1", period+time.Second) }).Stop()
				}
				time.Sleep(time.Second)
				asked := time.Now()
				sign := w1.AwaitRenewal(t.Context(), "h1", asked)
				if strings.Contains(sign, "renews its lease at witness w2") != c.want {
					t.Errorf("the sign of life is %q", sign)
				}
				if waited := time.Since(asked) > 0; waited != (c.renewals > 0) {
					t.Errorf("waited: %t", waited)
				}
			})
		})
	}
}
