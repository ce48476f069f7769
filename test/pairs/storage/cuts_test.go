//go:build integration

package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// The cuts. Each begins with a pair in sync whose holder is h, and takes the link of DRBD away.
var cuts = []struct {
	name string
	do   func(c *campaign, h, standby *guest)
}{
	{"the link", func(c *campaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.writes(h)
		c.refused(standby)
	}},
	{"the link, and the handler is broken", func(c *campaign, h, standby *guest) {
		h.sh("mv /etc/quorate/agent.yaml /run")
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.writes(h) // since the agent has told the witnesses all the same
		h.sh("mv /run/agent.yaml /etc/quorate; dmesg | grep 'helper broken'")
	}},
	{"the holder is cut off from all", func(c *campaign, h, standby *guest) {
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.writes(standby)
		c.wroteNothing(h, began)
	}},
	{"so is an idle one", func(c *campaign, h, standby *guest) {
		h.sh("touch /run/idle") // with no write frozen it can step down
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.gone(h)
		_, _ = h.try(c.t.Context(), "rm /run/idle")
		c.writes(standby)
		c.wroteNothing(h, began)
	}},
	{"nobody can ask", func(c *campaign, h, standby *guest) {
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.lab.Isolate(c.t, standby.Host)
		c.refused(standby)
		c.gone(h)
		c.wroteNothing(h, began)
		c.wroteNothing(standby, began)
	}},
	{"the standby cannot ask", func(c *campaign, h, standby *guest) {
		c.lab.Isolate(c.t, standby.Host)
		c.writes(h)
		c.refused(standby)
	}},
	{"nobody can ask for a while", func(c *campaign, h, standby *guest) {
		c.lab.Partition(c.t, []*lab.Host{h.Host, standby.Host}, c.witnesses.Hosts())
		c.lab.Cut(c.t, h.Host, standby.Host)
		began := time.Now()
		until(c.t, "DRBD to freeze", func(ctx context.Context) error {
			out, _ := h.try(ctx, "cat /proc/drbd")
			return lab.ErrorUnless(h.isOff() || strings.Contains(out, "/Unknown"), out)
		})
		c.wroteNothing(h, began)
		for _, w := range c.witnesses.Hosts() {
			c.lab.Heal(c.t, w)
		}
		c.writes(h, standby) // which of them depends on how long the while was
	}},
	{"the link, then the holder's power", func(c *campaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.writes(h)
		c.powerLoss(h)
		began := time.Now()
		until(c.t, "the lease to die", func(ctx context.Context) error {
			v, err := c.view(ctx)
			return errors.Join(err, lab.ErrorUnless(v.PendingFence != nil || v.Holder != h.Name(), v))
		})
		c.refused(standby)
		c.wroteNothing(standby, began)
	}},
	{"the link, then the holder's witnesses", func(c *campaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.writes(h)
		began := time.Now()
		c.lab.Partition(c.t, []*lab.Host{h.Host}, c.witnesses.Hosts())
		c.gone(h)
		for _, w := range c.witnesses.Hosts() {
			c.lab.Heal(c.t, w)
		}
		if h.isOff() {
			h.powerOn()
		}
		c.writes(h) // it alone has the data
		c.wroteNothing(standby, began)
	}},
}

// TestCuts has both heads try to write to DRBD all the time, past any file system or address that could hold them back. Never
// may two be Primary and complete writes. If they did, the writer would change more often than the lease, DRBD would find a split
// brain, or a completed write would be missing on the copy that is left: all three are looked for after each cut.
func TestCuts(t *testing.T) {
	pairs, each := 1, 1
	if full {
		pairs, each = 2, 25
	}
	if n, err := strconv.Atoi(os.Getenv("QUORATE_ROUNDS")); err == nil {
		each = n / pairs
	}
	for n := range pairs {
		t.Run(fmt.Sprint(n+1), func(t *testing.T) {
			t.Parallel()
			c := &campaign{pair: onDRBD(t, "/etc/bare.conf", "true", map[string]string{"/etc/bare.conf": "PARTS=drbd RESOURCE=r0"})}
			h, epoch := c.heal()
			for _, g := range c.heads {
				must.Run(t, func(ctx context.Context) error { return c.write(ctx, g) })
			}
			for i := range each {
				cut, began := cuts[(n*len(cuts)/pairs+i)%len(cuts)], time.Now()
				c.writes(h)
				cut.do(c, h, c.other(h))
				took, before := time.Since(began), epoch
				h, epoch = c.heal()
				c.writes(h)
				t.Logf("%d. %s: %.0f s, whole after %.0f s, epoch %d on %s, %d writes", i+1, cut.name, took.Seconds(), time.Since(began).Seconds(), epoch, h.Name(), c.check(h, began, epoch-before))
			}
		})
	}
}

type campaign struct {
	*pair
	mu      sync.Mutex
	sectors int     // that were tried
	done    []write // in the order of their ends
}

type write struct {
	by     *guest
	sector int
	sent   time.Time
}

// write has each sector hold its number.
func (c *campaign) write(ctx context.Context, g *guest) error {
	for ctx.Err() == nil {
		c.mu.Lock()
		c.sectors++
		w := write{g, c.sectors, time.Now()}
		c.mu.Unlock()
		_, err := g.try(ctx, fmt.Sprintf("[ ! -e /run/idle ]; echo %d | dd of=/dev/drbd0 bs=512 seek=%[1]d oflag=direct conv=sync,nocreat,notrunc", w.sector))
		if err == nil {
			c.mu.Lock()
			c.done = append(c.done, w)
			c.mu.Unlock()
		}
		select {
		case <-time.After(1500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return nil
}

func (c *campaign) since(t time.Time, by ...*guest) []write {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.done), func(w write) bool { return w.sent.Before(t) || !slices.Contains(by, w.by) })
}

// writes waits until one of them completes a write that begins after now.
func (c *campaign) writes(by ...*guest) {
	c.t.Helper()
	now := time.Now()
	lab.WaitFor(c.t, bound, "a write of "+by[0].Name(), func() bool { return len(c.since(now, by...)) > 0 })
}

func (c *campaign) wroteNothing(g *guest, since time.Time) {
	c.t.Helper()
	if w := c.since(since, g); len(w) > 0 {
		c.t.Fatalf("%s has completed %d writes without its peer and without leave", g.Name(), len(w))
	}
}

// refused is somebody who promotes by hand, once DRBD knows that the peer is gone.
func (c *campaign) refused(g *guest) {
	c.t.Helper()
	g.wait("drbdadm role r0", "/Unknown")
	if out, _ := g.try(c.t.Context(), "drbdadm primary r0"); !strings.Contains(out, "Need access to UpToDate data") && !strings.Contains(out, "peer is not outdated") {
		c.t.Fatalf("%s was not refused without the lease: %q", g.Name(), out)
	}
}

// gone waits until a head has stepped down or is reset.
func (c *campaign) gone(g *guest) {
	c.t.Helper()
	until(c.t, g.Name()+" to be no Primary", func(ctx context.Context) error {
		out, _ := g.try(ctx, "cat /proc/drbd")
		return lab.ErrorUnless(g.isOff() || strings.Contains(out, "ro:Secondary"), out)
	})
}

// check returns how many writes were completed so far.
func (c *campaign) check(holder *guest, began time.Time, grants uint64) int {
	c.t.Helper()
	writers := slices.Compact(lab.Map(c.since(began, c.heads...), func(w write) string { return w.by.Name() }))
	if len(writers)-1 > int(grants) {
		c.t.Fatalf("the writers were %v, with %d grants", writers, grants)
	}
	all := c.since(time.Time{}, c.heads...)
	last := slices.MaxFunc(all, func(a, b write) int { return a.sector - b.sector }).sector
	for _, g := range c.heads {
		// Below DRBD, so that the standby is read too. A sector is 512 bytes.
		disk := g.sh(fmt.Sprintf("dd if=/dev/vdb bs=1M count=%d iflag=direct status=none | tr -d '\\0'", last/2048+1))
		has := strings.Fields(disk)
		for _, w := range all {
			if !slices.Contains(has, strconv.Itoa(w.sector)) {
				c.t.Fatalf("%s has completed write %d, and %s has it not; %s holds the lease", w.by.Name(), w.sector, g.Name(), holder.Name())
			}
		}
		if strings.Contains(g.qemu.Output(), "Split-Brain") {
			c.t.Fatalf("%s has found a split brain", g.Name())
		}
	}
	return len(all)
}
