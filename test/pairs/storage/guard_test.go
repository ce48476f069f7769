//go:build integration

package storage

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// freeze is for agent and guard. A timer wakes a guard that has got SIGSTOP; nothing wakes one in a frozen cgroup.
const freeze = "mount -t cgroup2 none /mnt; mkdir /mnt/ice; for p in $(busybox pidof witness-agent witness-guard); do echo $p >/mnt/ice/cgroup.procs; done; echo 1 >/mnt/ice/cgroup.freeze"

// stubborn is a service that nothing takes down.
const stubborn = `#!/bin/sh
case $1 in
promote) : >/run/primary ;;
monitor) [ ! -e /run/primary ] || exit 8 ;;
demote | stop) [ ! -e /run/primary ] ;;
position | follow) exit 3 ;;
esac
`

// TestGuard has witnesses that power nobody off, and trust the guard. When they grant the lease to another member, who asks all
// the time, the machine of the holder has to be reset.
func TestGuard(t *testing.T) {
	needFull(t)
	const (
		dog  = "watchdog: /dev/watchdog0\nreset: none\n"
		both = "kill -STOP $(busybox pidof witness-agent witness-guard)"
	)
	for _, c := range []struct{ name, config, guard, fault string }{
		{"watchdog, agent and guard are frozen", dog, "watchdog", freeze},
		{"watchdog, both are killed", dog, "watchdog", both + "; kill -9 $(busybox pidof witness-agent witness-guard)"},
		{"watchdog, stop fails", dog, "watchdog", ""},
		{"sysrq, agent and guard are stopped", "", "software", both},
		{"sysrq, stop fails", "", "software", ""},
	} {
		t.Run(strings.NewReplacer(",", "", " ", "-").Replace(c.name), func(t *testing.T) {
			p := newPair(t, "", "ttl: 10s, fencing: self, self_fencing: "+c.guard)
			a, b := p.heads[0], p.witnesses.Client.APIClient(2*time.Second, nil)
			a.files["/etc/service"] = stubborn
			a.files["/etc/quorate/agent.yaml"] = fmt.Sprintf("%switnesses: [%s]\nleases: [{name: store, member: a, script: {command: [/etc/service]}}]\n", c.config, p.witnesses.URLs())
			a.files["/etc/rc"] = "modprobe i6300esb; echo 7 >/proc/sys/kernel/printk\n" + startAgent
			a.powerOn()
			p.serving(a)
			acquire := func(ctx context.Context) error {
				var answer api.LeaseResponse
				err := b.CallOK(ctx, "POST", p.witnesses.Nodes[0].URL()+"/v1/leases/store/acquire", `{"member": "b", "session": "0123456789", "report": {"ready": true, "self_fencing": "watchdog"}}`, &answer)
				if err != nil {
					return err
				}
				return lab.ErrorUnless(answer.HoldsLease, answer.Reason)
			}
			if acquire(t.Context()) == nil || a.isOff() {
				t.Fatal("the holder has not lasted until the fault")
			}

			began, reset := time.Now(), make(chan time.Time, 1)
			go func() { <-a.qemu.Done(); reset <- time.Now() }()
			if c.fault == "" {
				p.lab.Isolate(t, a.Host)
			} else {
				a.sh(c.fault)
			}
			must.NoError(t, lab.PollEvery(t.Context(), bound, 50*time.Millisecond, "the grant", acquire))
			granted := time.Now()
			if !a.isOff() {
				t.Fatal("another member holds the lease, and the machine of the old holder runs")
			}
			if console := a.qemu.Output(); a.qemu.Err() != nil || strings.Contains(console, "sysrq: Resetting") != (c.guard == "software") {
				t.Fatalf("something else has ended it: %v", a.qemu.Err())
			}
			t.Logf("reset %.1f s after the fault, granted after %.1f s", (<-reset).Sub(began).Seconds(), granted.Sub(began).Seconds())
		})
	}
}
