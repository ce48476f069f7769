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

// freezeAgentScript freezes the agent and its self-fencing process, witness-guard. A timer wakes a
// guard that has received SIGSTOP, but nothing wakes a guard in a frozen cgroup.
const freezeAgentScript = "mount -t cgroup2 none /mnt; mkdir /mnt/ice; for p in $(busybox pidof witness-agent " +
	"witness-guard); do echo $p >/mnt/ice/cgroup.procs; done; echo 1 >/mnt/ice/cgroup.freeze"

// unstoppableService is a service script whose demote and stop actions always fail after a
// promotion.
const unstoppableService = `#!/bin/sh
case $1 in
promote) : >/run/primary ;;
monitor) [ ! -e /run/primary ] || exit 8 ;;
demote | stop) [ ! -e /run/primary ] ;;
position | follow) exit 3 ;;
esac
`

// TestSelfFencing checks self-fencing, with witnesses that never power a host off. A second member
// keeps trying to acquire the lease. By the time it succeeds, the machine of the former primary
// must have been reset.
func TestSelfFencing(t *testing.T) {
	skipUnlessFullRun(t)
	const (
		watchdogConfig = "watchdog: /dev/watchdog0\nreset: none\n"
		stopBoth       = "kill -STOP $(busybox pidof witness-agent witness-guard)"
	)
	for _, testCase := range []struct{ name, config, guard, fault string }{
		{"watchdog, agent and guard are frozen", watchdogConfig, "watchdog", freezeAgentScript},
		{
			"watchdog, both are killed",
			watchdogConfig,
			"watchdog",
			stopBoth + "; kill -9 $(busybox pidof witness-agent witness-guard)",
		},
		{"watchdog, stop fails", watchdogConfig, "watchdog", ""},
		{"sysrq, agent and guard are stopped", "", "software", stopBoth},
		{"sysrq, stop fails", "", "software", ""},
	} {
		t.Run(strings.NewReplacer(",", "", " ", "-").Replace(testCase.name), func(t *testing.T) {
			p := newPair(t, "", "ttl: 10s, fencing: self, self_fencing: "+testCase.guard)
			primary := p.heads[0]
			client := p.witnesses.Client.APIClient(2*time.Second, nil)
			primary.files["/etc/service"] = unstoppableService
			primary.files["/etc/quorate/agent.yaml"] = fmt.Sprintf(
				"%switnesses: [%s]\nleases: [{name: store, member: a, script: {command: [/etc/service]}}]\n",
				testCase.config, p.witnesses.URLs(),
			)
			primary.files["/etc/rc"] = "modprobe i6300esb; echo 7 >/proc/sys/kernel/printk\n" + startAgentScript
			primary.powerOn()
			p.waitUntilServing(primary)
			acquire := func(ctx context.Context) error {
				var response api.LeaseResponse
				err := client.CallOK(ctx, "POST", p.witnesses.Nodes[0].URL()+"/v1/leases/store/acquire",
					`{"member": "b", "session": "0123456789", "report": {"ready": true, "self_fencing": "watchdog"}}`,
					&response)
				if err != nil {
					return err
				}
				return lab.ErrorUnless(response.HoldsLease, response.Reason)
			}
			if acquire(t.Context()) == nil || primary.isOff() {
				t.Fatal("the lease holder lost the lease before the fault was injected")
			}

			began, reset := time.Now(), make(chan time.Time, 1)
			go func() { <-primary.qemu.Done(); reset <- time.Now() }()
			if testCase.fault == "" {
				p.lab.Isolate(t, primary.Host)
			} else {
				primary.runScript(testCase.fault)
			}
			must.NoError(t, lab.PollEvery(t.Context(), waitTimeout, 50*time.Millisecond, "the grant", acquire))
			granted := time.Now()
			if !primary.isOff() {
				t.Fatal("another member acquired the lease while the machine of the old lease holder was running")
			}
			wasResetBySysRq := strings.Contains(primary.qemu.Output(), "sysrq: Resetting")
			wantSysRq := testCase.guard == "software"
			if primary.qemu.Err() != nil || wasResetBySysRq != wantSysRq {
				t.Fatalf("something else has ended it: %v", primary.qemu.Err())
			}
			t.Logf("reset %.1f s after the fault, lease acquired after %.1f s",
				(<-reset).Sub(began).Seconds(), granted.Sub(began).Seconds())
		})
	}
}
