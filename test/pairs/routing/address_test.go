//go:build integration

package routing

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// hooks are those of the page.
func hooks(t *testing.T) struct{ Promoted, Demoted string } {
	var page struct {
		Hooks struct{ Promoted, Demoted string }
	}
	must.NoError(t, yaml.Unmarshal([]byte(hooksSection(t)), &page))
	return page.Hooks
}

// TestOneAddress takes the lease from a holder that lives on, and looks who has the address. Whenever the successor has it,
// the other must have let go. keepalived without the page's script shows that this can be seen to fail.
func TestOneAddress(t *testing.T) {
	t.Parallel()
	if !pairs.IsFullRun() {
		t.Skip("part of `make integration RUN=pairs`")
	}
	const plain, tracked = "10.0.1.102", "10.0.1.103"
	for fault, bring := range map[string]func(*testing.T, *rig){
		"cut": func(t *testing.T, r *rig) { r.Lab.Isolate(t, r.a.Host) },
		"cut and agent stopped": func(t *testing.T, r *rig) {
			pairs.SignalAgent(t, r.a.Host, syscall.SIGSTOP)
			r.Lab.Isolate(t, r.a.Host)
		},
		"pair cut, then switchover": func(t *testing.T, r *rig) {
			r.Lab.Cut(t, r.a.Host, r.b.Host)
			go r.TryCtl(t.Context(), "switchover", "shop", "--by", "anna", "--reason", "a drill") // the addresses are watched meanwhile
		},
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			r := open(t, "ttl: 10s")
			r.start(t, hooksSection(t))
			r.keepalived(t, func(m *member) string {
				return strings.ReplaceAll(example(t, "keepalived.conf"), vip, tracked) + plainVRRP(m, plain)
			})
			addresses := func(m *member) func(context.Context) (string, error) {
				return func(ctx context.Context) (string, error) {
					return m.TryRun(ctx, "ip", "-br", "address", "show", "eth0")
				}
			}
			lab.WaitText(t, lab.DefaultTimeout, addresses(r.a), vip, plain, tracked)
			began := time.Now()
			bring(t, r)
			left, came := map[string]time.Duration{}, map[string]time.Duration{}
			lab.WaitFor(t, lab.DefaultTimeout, "b to have all addresses", func() bool {
				// b first: a never takes an address again, so what it has later it had then.
				atB, atA := must.Get(addresses(r.b)(t.Context()))(t), must.Get(addresses(r.a)(t.Context()))(t)
				for _, ip := range []string{vip, plain, tracked} {
					if strings.Contains(atA, ip) {
						left[ip] = time.Since(began)
					}
					if strings.Contains(atB, ip) && came[ip] == 0 {
						came[ip] = time.Since(began)
						if both := strings.Contains(atA, ip); both != (ip == plain) {
							t.Errorf("both have %s: %v", ip, both)
						}
					}
				}
				return len(came) == 3
			})
			t.Logf("by hooks: gone by %.1f s, at b by %.1f s; by keepalived: %.1f s, %.1f s; without its script at both by %.1f s",
				left[vip].Seconds(), came[vip].Seconds(), left[tracked].Seconds(), came[tracked].Seconds(), came[plain].Seconds())
		})
	}
}
