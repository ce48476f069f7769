package dnsfailover

import (
	"time"
)

// updateRate is how many updates a second one key may make, and how many transfers one address: each update is an entry of
// the log, and a new view on every witness.
const updateRate = 10

// viewGap is the least time between two views: a lone change is answered at once, and a storm becomes 50 views a second.
const viewGap = 20 * time.Millisecond

// viewBurst is for how long views may be made without a longer rest.
const viewBurst = 10 * time.Second

// duty lets views take half of one processor at most, whoever causes them. Changes that come during a rest share the next view.
type duty struct{ paid time.Time }

// rest says how long to wait after work that began at a moment; never longer than it took.
func (d *duty) rest(began time.Time) time.Duration {
	if d.paid.Before(began) {
		d.paid = began
	}
	took := time.Since(began)
	d.paid = d.paid.Add(2 * took)
	return min(took, max(0, time.Until(d.paid)-viewBurst))
}
