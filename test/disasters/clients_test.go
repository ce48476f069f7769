//go:build integration

package disasters

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
)

const (
	writeEvery = 100 * time.Millisecond
	// lightWriteEvery applies to the clients that run alongside a measurement. Their load would
	// otherwise delay the failover on a small machine.
	lightWriteEvery = 500 * time.Millisecond
	postgresPort    = "5432"
)

// clients are the database clients that write to a deployment from before a failure until the
// deployment is redundant again.
type clients struct {
	d *deployment
	// remote has one client outside of all sites, and then one at the site of each member.
	remote []*probe.WriteProbe
	// local writes to every member over its socket, so no network failure hides a second primary.
	local *probe.SplitBrainProbe
	stops []func()
}

// startClients starts clients that write at the given interval. It returns when the primary has
// acknowledged a commit of every client.
func (d *deployment) startClients(t *testing.T, interval time.Duration) *clients {
	t.Helper()
	c := &clients{d: d, local: &probe.SplitBrainProbe{Targets: d.cluster.ProbeTargets(), Interval: interval}}
	c.stops = append(c.stops, must.Run(t, c.local.Run))
	for _, from := range append([]*lab.Host{d.store.Client}, d.apps...) {
		client := newClient(from, interval, d.cluster.IPs()...)
		c.remote = append(c.remote, client)
		c.stops = append(c.stops, must.Run(t, client.Run))
	}
	lab.WaitFor(t, lab.DefaultTimeout, "a commit of every client", func() bool {
		isWaiting := func(w *probe.WriteProbe) bool { return len(w.Acked()) == 0 }
		return !slices.ContainsFunc(c.remote, isWaiting) && len(c.local.Accepted()) > 0
	})
	return c
}

func newClient(from *lab.Host, interval time.Duration, addresses ...string) *probe.WriteProbe {
	return &probe.WriteProbe{
		Finder:   probe.StaticFinder(addresses),
		Dial:     from.DialContext,
		Port:     postgresPort,
		Interval: interval,
	}
}

// waitSuccessor returns the first commit that another member acknowledges to a client outside of
// all sites. Each standby has its own client, so that connection timeouts to the old primary do not
// count as part of the outage.
func (d *deployment) waitSuccessor(t *testing.T, old *patroni.Member) (first probe.Ack) {
	t.Helper()
	var candidates []*probe.WriteProbe
	for _, m := range d.cluster.Members {
		if m != old {
			client := newClient(d.store.Client, writeEvery, m.Host.IP())
			candidates = append(candidates, client)
			defer must.Run(t, client.Run)()
		}
	}
	lab.WaitFor(t, lab.DefaultTimeout, "a commit on the successor of "+old.Name, func() bool {
		i := slices.IndexFunc(candidates, func(w *probe.WriteProbe) bool { return len(w.Acked()) > 0 })
		if i >= 0 {
			first = candidates[i].Acked()[0]
		}
		return i >= 0
	})
	return first
}

// stopAndVerify fails the test if two primaries acknowledged commits, or if a synchronously
// acknowledged row is lost. It returns the number of lost rows. Only one primary may be reachable.
func (c *clients) stopAndVerify(t *testing.T) (lost int) {
	t.Helper()
	for _, stop := range c.stops {
		stop()
	}
	for _, conflict := range probe.Conflicts(c.local.Accepted()) {
		t.Error("split-brain:", conflict)
	}
	for _, client := range c.remote {
		client.Dial = c.d.store.Client.DialContext // The client's own site may be lost.
		lost += len(lab.WaitValue(t, lab.DefaultTimeout, "the rows of a client",
			func(ctx context.Context) ([]int64, error) {
				return client.LostRows(ctx)
			}))
	}
	if c.d.synchronous != "" && lost > 0 {
		t.Errorf("%d synchronously acknowledged rows are lost", lost)
	}
	return lost
}
