package dnsfailover

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestViewsTakeHalfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var work duty
		for i := range 100 {
			began := time.Now()
			time.Sleep(time.Second)
			rest := work.rest(began)
			if time.Sleep(rest); i < 10 && rest != 0 || i > 10 && rest != time.Second {
				t.Fatalf("after view %d it rests for %s", i, rest)
			}
		}
	})
}
