package dnsfailover

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

func TestKeyBeyondItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Server
		var taken atomic.Int32
		var all sync.WaitGroup
		update := func(key string) bool {
			rcode, _ := s.write(new(dns.Msg).SetUpdate("example.test."), key)
			return rcode != dns.RcodeRefused
		}
		for range 2100 {
			all.Go(func() {
				if update("wild") {
					taken.Add(1)
				}
			})
		}
		synctest.Wait()
		calm := update("calm")
		if all.Wait(); !calm || taken.Load() < 2000 || taken.Load() > 2005 || !update("wild") {
			t.Errorf("%d taken at once; of another key: %t", taken.Load(), calm)
		}
	})
}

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
