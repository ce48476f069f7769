package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(o *Options) { o.DiskTimeout = 2 * time.Second }, "a", "b", "c")
		ask := func(r *running) error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			return r.Healthy(ctx)
		}
		lead := l.leader()
		for range 3 { // with and without entries since the last question
			for name, r := range l.live {
				if err := ask(r); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		// Alone and well is healthy: a restart would not bring the others back.
		f := l.followers()[0]
		l.net.Isolate(f.opts.Name)
		time.Sleep(10 * time.Second)
		if err := ask(f); err != nil {
			t.Errorf("cut off: %v", err)
		}
		l.net.Rejoin(f.opts.Name)

		l.disks[lead.opts.Name].log.stall()
		go func() { _, _ = lead.Propose(t.Context(), putCmd("/k", "v", 0)) }()
		time.Sleep(4 * time.Second)
		if err := ask(lead); err == nil {
			t.Error("a witness whose log does not take a write says that it is healthy")
		}
		l.disks[lead.opts.Name].log.thaw()
		time.Sleep(10 * time.Second)
		if err := ask(lead); err != nil {
			t.Errorf("after the stall: %v", err)
		}
	})
}
