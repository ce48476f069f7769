package qnetd

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestInterruptionsAreRemembered(t *testing.T) {
	for name, c := range map[string]struct {
		clientSilence, leaderSilence time.Duration
		isProxy, want                bool
	}{
		"regular heartbeats":     {4 * time.Second, time.Second, false, false},
		"an election":            {4 * time.Second, 4 * time.Second, false, false},
		"the client was cut off": {5500 * time.Millisecond, time.Second, false, true},
		"the site was cut off":   {4 * time.Second, 5500 * time.Millisecond, false, true},
		"a proxy was cut off":    {4 * time.Second, time.Second, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &session{server: &Server{}, heardAt: time.Now(), isProxy: c.isProxy}
				s.heartbeatMS.Store(4000)
				s.server.contact.limit = 7 * time.Second
				run := func(seconds int) {
					for range seconds {
						time.Sleep(time.Second)
						s.recordMessage(time.Now())
						s.server.contact.confirm(time.Now())
					}
				}
				run(20)
				s.heardAt = time.Now().Add(time.Second - c.clientSilence)
				lastContact := time.Now().Add(time.Second - c.leaderSilence)
				s.server.contact.at.Store(&lastContact)
				run(5)
				if got := s.lostContactRecently(); got != c.want {
					t.Errorf("lost contact is %t shortly afterwards, want %t", got, c.want)
				}
				run(10)
				if s.lostContactRecently() {
					t.Error("the interruption is never forgotten")
				}
			})
		})
	}
}
