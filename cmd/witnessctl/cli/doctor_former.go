package cli

import (
	"context"
	"net/url"
	"slices"
	"time"

	"quorate/witness"
	"quorate/witness/doctor"
)

// remindFor is how long the doctor reminds of files that no witness can read.
const remindFor = 24 * time.Hour

// former says which witness has left the machine that a URL names.
func (c *clinic) former(server string) (witness.FormerAddress, bool) {
	if u, err := url.Parse(server); err == nil && c.best != nil {
		for _, f := range slices.Backward(c.best.Former) {
			if f.Is(u.Hostname()) {
				return f, true
			}
		}
	}
	return witness.FormerAddress{}, false
}

func checkFormer(_ context.Context, c *clinic) (out []doctor.Problem) {
	if c.best == nil {
		return nil
	}
	for _, server := range sortedKeys(c.errs) {
		if f, ok := c.former(server); ok {
			out = append(out, one(false, "`witnessctl status` brings client.yaml up to date, on each computer; correct --server and QUORATE_SERVER yourself", "this client still asks %s", f)...)
		}
	}
	clusters := 0
	for _, n := range c.best.Clusters {
		clusters += n
	}
	for _, f := range c.best.Former {
		if clusters > 0 && !f.Tried && time.Since(time.UnixMilli(f.Left)) < remindFor {
			out = append(out, one(false, "look at `etcd3.hosts` of Patroni, the quorum device's `host` in corosync.conf, the servers of witness-agent and fence_witness, and at DNS forwarders. "+
				"No witness can read those files, so this is said for a day", "clients may still be set up for %s", f)...)
		}
	}
	return out
}
