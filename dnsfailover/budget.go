package dnsfailover

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"
)

// What one key may ask of this server: each update is an entry of the log, and a new view on every witness.
const (
	updateRate  = 10 // a second
	updateBurst = 2000
	updateWait  = 500 * time.Millisecond // so a key beyond its budget keeps few of the maxUpdates slots
)

// paceUpdate holds an update back until its key may make one.
func (s *Server) paceUpdate(ctx context.Context, key string) error {
	budget, _ := s.budgets.LoadOrStore(key, rate.NewLimiter(updateRate, updateBurst))
	ctx, cancel := context.WithTimeout(ctx, updateWait)
	defer cancel()
	if budget.(*rate.Limiter).Wait(ctx) != nil {
		return fmt.Errorf("the key sends more than %d updates a second: send one after the other, or more records in each", updateRate)
	}
	return nil
}

// viewBurst is for how long views may be made without a rest.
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
