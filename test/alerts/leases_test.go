//go:build integration

package alerts

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/alert"
)

// member is a host that runs witness-agent for the lease cluster shop or mail. It is in the site of
// the first or the second witness.
type member struct {
	lease, name string
	site        int
	host        *lab.Host
	bmc         *lab.BMC
	agent       *lab.Process
}

// leaseEnv is a test environment with two lease clusters. members has the two members of shop,
// followed by those of mail.
type leaseEnv struct {
	*testEnv
	t       *testing.T
	members []*member
}

// newLeaseEnv starts the witnesses and the two lease clusters, each with one member in site 1 and
// one in site 2.
func newLeaseEnv(t *testing.T) *leaseEnv {
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + "fencing: {check_interval: 2s}"})
	r := &leaseEnv{testEnv: &testEnv{w, newPager(t, w, 1)}, t: t}
	var hosts, devices, clusters string
	for i, lease := range []string{"shop", "shop", "mail", "mail"} {
		m := &member{lease: lease, name: fmt.Sprint("h", i+1), site: 1 + i%2}
		m.host = l.AddHost(t, m.name, 21+i)
		m.bmc = l.AddBMC(t, i+1, m.host)
		r.members = append(r.members, m)
		hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n",
			m.name, m.site, m.host.IP())
		devices += m.bmc.DeviceYAML("bmc-"+m.name) + "\n"
		if m.site == 2 {
			clusters += fmt.Sprintf("- {name: %s, kind: lease, ttl: 4s, fence_window: 1s, power_on: manual, "+
				"members: [{name: h%d, host: h%[2]d}, {name: %s, host: %[3]s}]}\n", lease, i, m.name)
		}
	}
	r.Apply(t, "sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n"+hosts+"devices:\n"+devices+
		"clusters:\n"+clusters)
	r.rebootMembers(r.members...)
	return r
}

// rebootMembers restores the power and the network of the members, whatever has happened to them,
// restarts their agents, and waits until they are ready.
func (r *leaseEnv) rebootMembers(members ...*member) {
	script := must.Get(filepath.Abs("../pairs/script/testdata/locker.sh"))(r.t)
	for _, m := range members {
		m.host.KillAll(r.t)
		r.powerOn(r.t, m.host, m.bmc)
		dir := filepath.Join(r.Lab.DataDir(), m.name)
		m.agent = m.host.MustStart(r.t, lab.Command{
			Argv: []string{
				lab.Build(r.t, "cmd/witness-agent"),
				"run",
				"--config",
				lab.WriteFile(r.t, dir, "agent.yaml", fmt.Sprintf(
					"witnesses: [%s]\nstate_dir: %s/state\nreset: none\n"+
						"leases: [{name: %s, member: %s, script: {command: [%s, %[2]s]}}]\n",
					r.URLs(), dir, m.lease, m.name, script)),
			},
		})
	}
	for _, m := range members {
		pairs.WaitReady(r.t, r.WitnessCluster, m.lease, m.name)
	}
}

// waitForRoles waits until a member other than except is the primary (the lease holder) of shop,
// and returns that member and the standby. except may be nil.
func (r *leaseEnv) waitForRoles(except *member) (holder, standby *member) {
	holder = lab.WaitValue(r.t, lab.DefaultTimeout, "a holder", func(ctx context.Context) (*member, error) {
		var body struct{ Cluster pairs.View }
		err := r.Get(ctx, "/v1/clusters/shop?consistent=1", &body)
		for _, m := range r.members {
			if m.name == body.Cluster.Primary && m != except {
				return m, nil
			}
		}
		return nil, fmt.Errorf("%+v (%v)", body.Cluster, err)
	})
	return holder, r.members[2-holder.site]
}

// newFailoverFault returns an inject function that applies breakPrimary to the primary of shop. The
// repair waits for a new primary, and then reboots the old one.
func (r *leaseEnv) newFailoverFault(breakPrimary func(*member)) func() func() {
	return func() func() {
		old, _ := r.waitForRoles(nil)
		breakPrimary(old)
		return func() {
			r.waitForRoles(old)
			r.rebootMembers(old)
		}
	}
}

// loseStandby cuts the power of the standby of shop, and returns a function that reboots it.
func (r *leaseEnv) loseStandby() (repair func()) {
	_, m := r.waitForRoles(nil)
	r.cutPower(r.t, m.host)
	return func() { r.rebootMembers(m) }
}

// setUpLeases starts two lease clusters, and returns the faults to inject.
func setUpLeases(t *testing.T) (*testEnv, []fault) {
	r := newLeaseEnv(t)
	return r.testEnv, []fault{
		{name: "planned switchover of a lease", inject: func() func() {
			r.Ctl(t, "switchover", "shop", "--reason", "a new rack")
			return nil
		}},
		{
			name:           "the holder loses its power",
			kind:           alert.Failover,
			wantText:       "shop",
			detectionEvent: leaseLostEvent,
			inject:         r.newFailoverFault(func(m *member) { r.cutPower(t, m.host) }),
		},
		{
			name:           "the holder's agent hangs",
			kind:           alert.Failover,
			detectionEvent: leaseLostEvent,
			inject:         r.newFailoverFault(func(m *member) { m.agent.Signal(syscall.SIGSTOP) }),
		},
		{
			name:           "the holder loses the witnesses",
			kind:           alert.Failover,
			detectionEvent: leaseLostEvent,
			inject:         r.newFailoverFault(func(m *member) { r.Lab.Partition(t, []*lab.Host{m.host}, r.Hosts()) }),
		},
		{name: "the standby is lost", kind: alert.Unprotected, inject: r.loseStandby},
		{name: "a BMC does not answer", kind: alert.Unfenceable, detectionEvent: "unfenceable", inject: func() func() {
			m, _ := r.waitForRoles(nil)
			r.Lab.Isolate(t, m.bmc.Host)
			return func() { r.Lab.Heal(t, m.bmc.Host) }
		}},
		{
			name:           "both members lose their power",
			kind:           alert.ClusterDown,
			detectionEvent: leaseLostEvent,
			inject: func() func() {
				holder, standby := r.waitForRoles(nil)
				r.cutPower(t, standby.host)
				r.cutPower(t, holder.host)
				return func() { r.rebootMembers(standby, holder) }
			},
		},
		// The alert is a failover until every witness has tried to fence the host.
		{
			name:           "the holder is lost, and its BMC refuses",
			kind:           alert.ClusterDown,
			wantText:       "confirm-off",
			secondKind:     alert.Failover,
			detectionEvent: "unfenceable",
			inject: func() func() {
				m, _ := r.waitForRoles(nil)
				r.cutPower(t, m.host)
				m.bmc.SetFaults(t, "forbidden")
				return func() {
					m.bmc.SetFaults(t)
					r.waitForRoles(m)
					r.rebootMembers(m)
				}
			},
		},
		{name: "a site is lost", kind: alert.SiteDown, wantText: "mail", inject: func() func() {
			m, _ := r.waitForRoles(nil)
			sameSiteMember, w := r.members[m.site+1], r.Nodes[m.site-1]
			for _, h := range []*lab.Host{m.host, sameSiteMember.host, w.Host} {
				r.Lab.Isolate(t, h)
			}
			return func() {
				r.waitForRoles(m)
				r.Lab.Heal(t, w.Host)
				r.rebootMembers(m, sameSiteMember)
			}
		}},
		{
			name:       "the standby is lost, and the leader dies before the end",
			kind:       alert.Unprotected,
			secondKind: alert.WitnessDown,
			inject: func() func() {
				repair := r.loseStandby()
				return func() {
					leader := r.WaitLeader(t)
					leader.Kill()
					repair()
					r.waitMessage(t, "resolved", alert.WitnessDown)
					r.Start(t, leader)
				}
			},
		},
		{name: "the standby is lost, and a silence covers the end", kind: alert.Unprotected, inject: func() func() {
			repair := r.loseStandby()
			return func() {
				r.silenceAll(t, 15*time.Second)
				repair()
			}
		}},
	}
}
