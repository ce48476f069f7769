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

// absent is a secondary behind a network that is away for a while. It takes a zone one second after it was told, if it can.
type absent struct {
	began         time.Time
	away          time.Duration
	serial, asked atomic.Uint32 // The test reads them while the notifier runs.
	told          uint32
	toldAt        time.Time
	deaf          bool // it takes NOTIFY, and cannot reach the witnesses
}

func (a *absent) ask(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	a.asked.Add(1)
	if time.Since(a.began) < a.away {
		time.Sleep(notifyTimeout)
		return nil, errors.New("i/o timeout")
	}
	if !a.deaf && !a.toldAt.IsZero() && time.Since(a.toldAt) >= time.Second {
		a.serial.Store(a.told)
	}
	reply := new(dns.Msg).SetReply(m)
	if m.Opcode == dns.OpcodeNotify {
		if serial := m.Answer[0].(*dns.SOA).Serial; serial != a.told {
			a.told, a.toldAt = serial, time.Now()
		}
		return reply, nil
	}
	reply.Answer = []dns.RR{&dns.SOA{Hdr: dns.RR_Header{Name: m.Question[0].Name, Rrtype: dns.TypeSOA, Class: dns.ClassINET}, Serial: a.serial.Load()}}
	return reply, nil
}

// A secondary that was out of reach during a change has it soon after it is back, however long that took; and the pauses grow.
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
			a := &absent{began: time.Now(), away: tt.away, deaf: tt.deaf}
			var lag atomic.Int64
			behind := func() time.Duration { return time.Duration(lag.Load()) }
			n := &notifier{
				log: slog.New(slog.DiscardHandler), wake: make(chan struct{}, 1), latest: func() *published { return &published{ix: ix} },
				sent: func(string) {}, behind: func(d time.Duration) { lag.Store(int64(d)) }, ask: a.ask,
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go n.run(ctx)
			n.changed()
			if tt.deaf {
				time.Sleep(time.Hour)
				if behind() < 50*time.Minute {
					t.Errorf("it lacks the zone for an hour, and we say %s", behind())
				}
			} else {
				time.Sleep(tt.within)
				if a.serial.Load() != 7 || behind() != 0 {
					t.Errorf("away for %s: %s after the change it has serial %d, and is %s behind", tt.away, tt.within, a.serial.Load(), behind())
				}
			}
			if a.asked.Load() > tt.asked {
				t.Errorf("away for %s: %d messages", tt.away, a.asked.Load())
			}
			before := a.asked.Load()
			if time.Sleep(24 * time.Hour); !tt.deaf && a.asked.Load() != before {
				t.Errorf("%d messages after it has the zone", a.asked.Load()-before)
			}
		})
	}
}
