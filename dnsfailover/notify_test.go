package dnsfailover

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// fakeSecondary simulates a secondary that is unreachable at first. It has the new serial one
// second after a NOTIFY, unless it cannot transfer.
type fakeSecondary struct {
	began            time.Time
	unreachableFor   time.Duration
	serial, messages atomic.Uint32 // The test reads them while the notifier runs.
	notifiedSerial   uint32
	notifiedAt       time.Time
	cannotTransfer   bool // cannotTransfer means that it accepts NOTIFY, but cannot reach the witnesses.
}

// handleMessage answers a NOTIFY or an SOA query, or times out while the secondary is unreachable.
func (a *fakeSecondary) handleMessage(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	a.messages.Add(1)
	if time.Since(a.began) < a.unreachableFor {
		time.Sleep(notifyTimeout)
		return nil, errors.New("i/o timeout")
	}
	if !a.cannotTransfer && !a.notifiedAt.IsZero() && time.Since(a.notifiedAt) >= time.Second {
		a.serial.Store(a.notifiedSerial)
	}
	reply := new(dns.Msg).SetReply(m)
	if m.Opcode == dns.OpcodeNotify {
		if serial := m.Answer[0].(*dns.SOA).Serial; serial != a.notifiedSerial {
			a.notifiedSerial, a.notifiedAt = serial, time.Now()
		}
		return reply, nil
	}
	reply.Answer = []dns.RR{
		&dns.SOA{
			Hdr:    dns.RR_Header{Name: m.Question[0].Name, Rrtype: dns.TypeSOA, Class: dns.ClassINET},
			Serial: a.serial.Load(),
		},
	}
	return reply, nil
}

// A secondary that was unreachable during a change gets it soon after it is back, however long the
// outage was. The delays between attempts grow.
func TestNotifyUntilTheSecondaryHasTheZone(t *testing.T) {
	ix := mustCompile(t, randomView(t, 7, rand.New(rand.NewPCG(5, 6))))
	for _, tt := range []struct {
		away, within time.Duration
		asked        uint32
		deaf         bool
	}{
		{0, 2 * time.Second, 4, false},
		{30 * time.Second, 40 * time.Second, 15, false},
		{20 * time.Minute, 21 * time.Minute, 70, false},
		{0, 0, 400, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &fakeSecondary{began: time.Now(), unreachableFor: tt.away, cannotTransfer: tt.deaf}
			var lag atomic.Int64
			currentLag := func() time.Duration { return time.Duration(lag.Load()) }
			n := &notifier{
				log:          slog.New(slog.DiscardHandler),
				wake:         make(chan struct{}, 1),
				latest:       func() *publishedIndex { return &publishedIndex{ix: ix} },
				countOutcome: func(string) {},
				reportLag:    func(d time.Duration) { lag.Store(int64(d)) },
				send:         a.handleMessage,
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go n.run(ctx)
			n.wakeUp()
			if tt.deaf {
				time.Sleep(time.Hour)
				if currentLag() < 50*time.Minute {
					t.Errorf("the secondary has lacked the zone for an hour, but the reported lag is %s", currentLag())
				}
			} else {
				time.Sleep(tt.within)
				if a.serial.Load() != 7 || currentLag() != 0 {
					t.Errorf("away for %s: %s after the change it has serial %d, and is %s behind",
						tt.away, tt.within, a.serial.Load(), currentLag())
				}
			}
			if a.messages.Load() > tt.asked {
				t.Errorf("away for %s: %d messages", tt.away, a.messages.Load())
			}
			before := a.messages.Load()
			if time.Sleep(24 * time.Hour); !tt.deaf && a.messages.Load() != before {
				t.Errorf("%d messages after it has the zone", a.messages.Load()-before)
			}
		})
	}
}
