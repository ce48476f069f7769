//go:build integration

package routing

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// TestVirtualIPHasOneOwner moves the lease away from a primary whose host keeps running, and
// watches which member has each virtual IP address. When the new primary has an address, the old
// one must have released it. As a control, keepalived without the guide's script must leave its
// address on both members.
func TestVirtualIPHasOneOwner(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("part of `make integration RUN=pairs`")
	}
	const plain, tracked = "10.0.1.102", "10.0.1.103"
	for fault, inject := range map[string]func(*testing.T, *fixture){
		"cut": func(t *testing.T, r *fixture) { r.Lab.Isolate(t, r.a.Host) },
		"cut and agent stopped": func(t *testing.T, r *fixture) {
			pairs.SignalAgent(t, r.a.Host, syscall.SIGSTOP)
			r.Lab.Isolate(t, r.a.Host)
		},
		"pair cut, then switchover": func(t *testing.T, r *fixture) {
			r.Lab.Cut(t, r.a.Host, r.b.Host)
			// The test watches the addresses during the switchover.
			go r.TryCtl(t.Context(), "switchover", "shop", "--by", "anna", "--reason", "a drill")
		},
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			r := newFixture(t, "ttl: 10s")
			r.startAgents(t, "")
			r.startKeepalived(t, func(m *member) string {
				return strings.ReplaceAll(readExample(t, "keepalived.conf"), vip, tracked) + plainVRRP(m, plain)
			})
			addresses := func(m *member) func(context.Context) (string, error) {
				return func(ctx context.Context) (string, error) {
					return m.TryRun(ctx, "ip", "-br", "address", "show", "eth0")
				}
			}
			lab.WaitText(t, lab.DefaultTimeout, addresses(r.a), vip, plain, tracked)
			began := time.Now()
			inject(t, r)
			lastAtA, firstAtB := map[string]time.Duration{}, map[string]time.Duration{}
			lab.WaitFor(t, lab.DefaultTimeout, "b to have all addresses", func() bool {
				// Query b first. Member a never takes an address back, so any address that it has
				// afterwards, it also had when b was queried.
				atB := must.Get(addresses(r.b)(t.Context()))(t)
				atA := must.Get(addresses(r.a)(t.Context()))(t)
				for _, ip := range []string{vip, plain, tracked} {
					if strings.Contains(atA, ip) {
						lastAtA[ip] = time.Since(began)
					}
					if strings.Contains(atB, ip) && firstAtB[ip] == 0 {
						firstAtB[ip] = time.Since(began)
						if both := strings.Contains(atA, ip); both != (ip == plain) {
							t.Errorf("both have %s: %v", ip, both)
						}
					}
				}
				return len(firstAtB) == 3
			})
			t.Logf("by the agent: gone by %.1f s, at b by %.1f s; by keepalived: %.1f s, "+
				"%.1f s; without its script at both by %.1f s",
				lastAtA[vip].Seconds(), firstAtB[vip].Seconds(), lastAtA[tracked].Seconds(),
				firstAtB[tracked].Seconds(), firstAtB[plain].Seconds())
		})
	}
}
