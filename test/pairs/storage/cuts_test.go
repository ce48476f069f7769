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

// cutScenarios are the network failures of TestPartitionsCauseNoSplitBrain. Each scenario starts
// with a synchronized pair whose primary is h, and interrupts the DRBD replication link.
var cutScenarios = []struct {
	name string
	do   func(c *cutCampaign, h, standby *guest)
}{
	{"the link", func(c *cutCampaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.waitForWrite(h)
		c.assertPromotionRefused(standby)
	}},
	{"the link, and the handler is broken", func(c *cutCampaign, h, standby *guest) {
		h.runScript("mv /etc/quorate/agent.yaml /run")
		c.lab.Cut(c.t, h.Host, standby.Host)
		// Writes continue because the agent has informed the witnesses even without the handler.
		c.waitForWrite(h)
		h.runScript("mv /run/agent.yaml /etc/quorate; dmesg | grep 'helper broken'")
	}},
	{"the holder is cut off from all", func(c *cutCampaign, h, standby *guest) {
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.waitForWrite(standby)
		c.assertNoWritesSince(h, began)
	}},
	{"so is an idle one", func(c *cutCampaign, h, standby *guest) {
		h.runScript("touch /run/idle") // Without a frozen write, the primary can step down.
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.waitUntilNotPrimary(h)
		_, _ = h.tryScript(c.t.Context(), "rm /run/idle")
		c.waitForWrite(standby)
		c.assertNoWritesSince(h, began)
	}},
	{"no node reaches the witnesses", func(c *cutCampaign, h, standby *guest) {
		c.lab.Isolate(c.t, h.Host)
		began := time.Now()
		c.lab.Isolate(c.t, standby.Host)
		c.assertPromotionRefused(standby)
		c.waitUntilNotPrimary(h)
		c.assertNoWritesSince(h, began)
		c.assertNoWritesSince(standby, began)
	}},
	{"the standby cannot reach the witnesses", func(c *cutCampaign, h, standby *guest) {
		c.lab.Isolate(c.t, standby.Host)
		c.waitForWrite(h)
		c.assertPromotionRefused(standby)
	}},
	{"no node reaches the witnesses for a while", func(c *cutCampaign, h, standby *guest) {
		c.lab.Partition(c.t, []*lab.Host{h.Host, standby.Host}, c.witnesses.Hosts())
		c.lab.Cut(c.t, h.Host, standby.Host)
		began := time.Now()
		waitUntil(c.t, "DRBD to freeze", func(ctx context.Context) error {
			out, _ := h.tryScript(ctx, "cat /proc/drbd")
			return lab.ErrorUnless(h.isOff() || strings.Contains(out, "/Unknown"), out)
		})
		c.assertNoWritesSince(h, began)
		for _, w := range c.witnesses.Hosts() {
			c.lab.Heal(c.t, w)
		}
		c.waitForWrite(h, standby) // The length of the outage determines which head becomes the primary.
	}},
	{"the link, then the holder's power", func(c *cutCampaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.waitForWrite(h)
		c.cutPower(h)
		began := time.Now()
		waitUntil(c.t, "the lease to die", func(ctx context.Context) error {
			v, err := c.getView(ctx)
			return errors.Join(err, lab.ErrorUnless(v.PendingFence != nil || v.Holder != h.Name(), v))
		})
		c.assertPromotionRefused(standby)
		c.assertNoWritesSince(standby, began)
	}},
	{"the link, then the holder's witnesses", func(c *cutCampaign, h, standby *guest) {
		c.lab.Cut(c.t, h.Host, standby.Host)
		c.waitForWrite(h)
		began := time.Now()
		c.lab.Partition(c.t, []*lab.Host{h.Host}, c.witnesses.Hosts())
		c.waitUntilNotPrimary(h)
		for _, w := range c.witnesses.Hosts() {
			c.lab.Heal(c.t, w)
		}
		if h.isOff() {
			h.powerOn()
		}
		c.waitForWrite(h) // Only the former primary has the latest data.
		c.assertNoWritesSince(standby, began)
	}},
}

// TestPartitionsCauseNoSplitBrain lets both heads try to write to the DRBD device all the time,
// bypassing any file system or virtual IP that could stop them. Two heads must never be Primary and
// complete writes at the same time.
//
// If they did, the writer would change more often than the lease holder, DRBD would detect a
// split-brain, or a completed write would be missing from the surviving copy. The test checks for
// all three after each network failure.
func TestPartitionsCauseNoSplitBrain(t *testing.T) {
	pairs, cutsPerPair := 1, 1
	if isFullRun {
		pairs, cutsPerPair = 2, 25
	}
	if rounds, err := strconv.Atoi(os.Getenv("QUORATE_ROUNDS")); err == nil {
		cutsPerPair = rounds / pairs
	}
	for pairIndex := range pairs {
		t.Run(fmt.Sprint(pairIndex+1), func(t *testing.T) {
			t.Parallel()
			c := &cutCampaign{
				pair: newDRBDPair(t, "/etc/bare.conf", "true", map[string]string{
					"/etc/bare.conf": "PARTS=drbd RESOURCE=r0",
				}),
			}
			primary, epoch := c.restoreHealth()
			for _, g := range c.heads {
				must.Run(t, func(ctx context.Context) error { return c.runWriter(ctx, g) })
			}
			for i := range cutsPerPair {
				cut := cutScenarios[(pairIndex*len(cutScenarios)/pairs+i)%len(cutScenarios)]
				began := time.Now()
				c.waitForWrite(primary)
				cut.do(c, primary, c.peerOf(primary))
				took, before := time.Since(began), epoch
				primary, epoch = c.restoreHealth()
				c.waitForWrite(primary)
				healthyAfter := time.Since(began)
				writeCount := c.verifyWrites(primary, began, epoch-before)
				t.Logf("%d. %s: %.0f s, whole after %.0f s, epoch %d on %s, %d writes",
					i+1, cut.name, took.Seconds(), healthyAfter.Seconds(), epoch, primary.Name(), writeCount)
			}
		})
	}
}

// cutCampaign is a DRBD pair together with the record of the writes to it.
type cutCampaign struct {
	*pair
	mu        sync.Mutex
	sectors   int           // This is the number of sectors for which a write was attempted.
	completed []sectorWrite // The writes are in order of completion.
}

// sectorWrite is one write to the DRBD device.
type sectorWrite struct {
	writer *guest
	sector int
	sent   time.Time
}

// runWriter tries to write a new sector on the guest every 1.5 s, until ctx is canceled, and
// records the completed writes. Each sector contains its own number.
func (c *cutCampaign) runWriter(ctx context.Context, g *guest) error {
	for ctx.Err() == nil {
		c.mu.Lock()
		c.sectors++
		w := sectorWrite{g, c.sectors, time.Now()}
		c.mu.Unlock()
		_, err := g.tryScript(ctx, fmt.Sprintf(
			"[ ! -e /run/idle ]; echo %d | dd of=/dev/drbd0 bs=512 seek=%[1]d oflag=direct conv=sync,nocreat,notrunc",
			w.sector,
		))
		if err == nil {
			c.mu.Lock()
			c.completed = append(c.completed, w)
			c.mu.Unlock()
		}
		select {
		case <-time.After(1500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return nil
}

// writesSince returns the completed writes of the given guests that started at or after t.
func (c *cutCampaign) writesSince(t time.Time, by ...*guest) []sectorWrite {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.completed), func(w sectorWrite) bool {
		return w.sent.Before(t) || !slices.Contains(by, w.writer)
	})
}

// waitForWrite waits until one of the guests completes a write that starts after the call.
func (c *cutCampaign) waitForWrite(by ...*guest) {
	c.t.Helper()
	now := time.Now()
	lab.WaitFor(c.t, waitTimeout, "a write of "+by[0].Name(), func() bool { return len(c.writesSince(now, by...)) > 0 })
}

// assertNoWritesSince fails the test if the guest has completed a write that started at or after
// since.
func (c *cutCampaign) assertNoWritesSince(g *guest, since time.Time) {
	c.t.Helper()
	if w := c.writesSince(since, g); len(w) > 0 {
		c.t.Fatalf("%s has completed %d writes without its peer and without leave", g.Name(), len(w))
	}
}

// assertPromotionRefused waits until DRBD on the guest has lost its peer, and checks that DRBD
// refuses a manual promotion.
func (c *cutCampaign) assertPromotionRefused(g *guest) {
	c.t.Helper()
	g.waitForOutput("drbdadm role r0", "/Unknown")
	out, _ := g.tryScript(c.t.Context(), "drbdadm primary r0")
	wasRefused := strings.Contains(out, "Need access to UpToDate data") || strings.Contains(out, "peer is not outdated")
	if !wasRefused {
		c.t.Fatalf("%s was not refused without the lease: %q", g.Name(), out)
	}
}

// waitUntilNotPrimary waits until the head has stepped down or has been reset.
func (c *cutCampaign) waitUntilNotPrimary(g *guest) {
	c.t.Helper()
	waitUntil(c.t, g.Name()+" to be no Primary", func(ctx context.Context) error {
		out, _ := g.tryScript(ctx, "cat /proc/drbd")
		return lab.ErrorUnless(g.isOff() || strings.Contains(out, "ro:Secondary"), out)
	})
}

// verifyWrites fails the test on any sign of two primaries: more changes of the writer since began
// than there were promotions (grants), a completed write that is missing from a disk, or a
// split-brain message of DRBD. It returns the number of writes completed so far.
func (c *cutCampaign) verifyWrites(holder *guest, began time.Time, grants uint64) int {
	c.t.Helper()
	writers := slices.Compact(lab.Map(c.writesSince(began, c.heads...), func(w sectorWrite) string {
		return w.writer.Name()
	}))
	if len(writers)-1 > int(grants) {
		c.t.Fatalf("the writers were %v, with %d grants", writers, grants)
	}
	all := c.writesSince(time.Time{}, c.heads...)
	last := slices.MaxFunc(all, func(a, b sectorWrite) int { return a.sector - b.sector }).sector
	for _, g := range c.heads {
		// Read the disk below DRBD, which also works on the standby. A sector is 512 bytes.
		disk := g.runScript(fmt.Sprintf("dd if=/dev/vdb bs=1M count=%d iflag=direct status=none | tr -d '\\0'",
			last/2048+1))
		sectorsOnDisk := strings.Fields(disk)
		for _, w := range all {
			if !slices.Contains(sectorsOnDisk, strconv.Itoa(w.sector)) {
				c.t.Fatalf("%s has completed write %d, and %s has it not; %s holds the lease",
					w.writer.Name(), w.sector, g.Name(), holder.Name())
			}
		}
		if strings.Contains(g.qemu.Output(), "Split-Brain") {
			c.t.Fatalf("%s has found a split brain", g.Name())
		}
	}
	return len(all)
}
