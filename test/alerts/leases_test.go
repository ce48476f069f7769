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

// member is a host with witness-agent, of the lease shop or mail, in the site of the first or the second witness.
type member struct {
	lease, name string
	site        int
	host        *lab.Host
	bmc         *lab.BMC
	agent       *lab.Process
}

type leases struct {
	*rig
	t       *testing.T
	members []*member
}

func newLeases(t *testing.T) *leases {
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + "fencing: {check_interval: 2s}"})
	r, hosts, devices, clusters := &leases{rig: &rig{w, newPager(t, w, 1)}, t: t}, "", "", ""
	for i, lease := range []string{"shop", "shop", "mail", "mail"} {
		m := &member{lease: lease, name: fmt.Sprint("h", i+1), site: 1 + i%2}
		m.host = l.AddHost(t, m.name, 21+i)
		m.bmc, r.members = l.AddBMC(t, i+1, m.host), append(r.members, m)
		hosts += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n", m.name, m.site, m.host.IP())
		devices += m.bmc.DeviceYAML("bmc-"+m.name) + "\n"
		if m.site == 2 {
			clusters += fmt.Sprintf("- {name: %s, kind: lease, ttl: 4s, fence_window: 1s, power_on: manual, members: [{name: h%d, host: h%[2]d}, {name: %s, host: %[3]s}]}\n", lease, i, m.name)
		}
	}
	r.Apply(t, "sites: [{name: site1}, {name: site2}, {name: site3}]\nhosts:\n"+hosts+"devices:\n"+devices+"clusters:\n"+clusters)
	r.boot(r.members...)
	return r
}

// boot brings hosts back, whatever has happened to them.
func (r *leases) boot(members ...*member) {
	script := must.Get(filepath.Abs("../pairs/script/testdata/locker.sh"))(r.t)
	for _, m := range members {
		m.host.KillAll(r.t)
		r.powerOn(r.t, m.host, m.bmc)
		dir := filepath.Join(r.Lab.DataDir(), m.name)
		m.agent = m.host.MustStart(r.t, lab.Command{Argv: []string{lab.Build(r.t, "cmd/witness-agent"), "run", "--config", lab.WriteFile(r.t, dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nstate_dir: %s/state\nreset: none\nleases: [{name: %s, member: %s, script: {command: [%s, %[2]s]}}]\n", r.URLs(), dir, m.lease, m.name, script))}})
	}
	for _, m := range members {
		pairs.WaitReady(r.t, r.WitnessCluster, m.lease, m.name)
	}
}

// roles waits until shop has a holder, which may be anybody but one.
func (r *leases) roles(but *member) (holder, standby *member) {
	holder = lab.WaitValue(r.t, lab.DefaultTimeout, "a holder", func(ctx context.Context) (*member, error) {
		var body struct{ Cluster pairs.View }
		err := r.Get(ctx, "/v1/clusters/shop?consistent=1", &body)
		for _, m := range r.members {
			if m.name == body.Cluster.Primary && m != but {
				return m, nil
			}
		}
		return nil, fmt.Errorf("%+v (%v)", body.Cluster, err)
	})
	return holder, r.members[2-holder.site]
}

func (r *leases) failover(hit func(*member)) func() func() {
	return func() func() {
		old, _ := r.roles(nil)
		hit(old)
		return func() {
			r.roles(old)
			r.boot(old)
		}
	}
}

func (r *leases) loseStandby() (mend func()) {
	_, m := r.roles(nil)
	r.powerLoss(r.t, m.host)
	return func() { r.boot(m) }
}

func openLeases(t *testing.T) (*rig, []fault) {
	r := newLeases(t)
	return r.rig, []fault{
		{name: "planned switchover of a lease", bring: func() func() {
			r.Ctl(t, "switchover", "shop", "--reason", "a new rack")
			return nil
		}},
		{name: "the holder loses its power", kind: alert.Failover, says: "shop", known: leaseEnd, bring: r.failover(func(m *member) { r.powerLoss(t, m.host) })},
		{name: "the holder's agent hangs", kind: alert.Failover, known: leaseEnd, bring: r.failover(func(m *member) { m.agent.Signal(syscall.SIGSTOP) })},
		{name: "the holder loses the witnesses", kind: alert.Failover, known: leaseEnd, bring: r.failover(func(m *member) { r.Lab.Partition(t, []*lab.Host{m.host}, r.Hosts()) })},
		{name: "the standby is lost", kind: alert.Unprotected, bring: r.loseStandby},
		{name: "a BMC does not answer", kind: alert.Unfenceable, known: "unfenceable", bring: func() func() {
			m, _ := r.roles(nil)
			r.Lab.Isolate(t, m.bmc.Host)
			return func() { r.Lab.Heal(t, m.bmc.Host) }
		}},
		{name: "both members lose their power", kind: alert.ClusterDown, known: leaseEnd, bring: func() func() {
			holder, standby := r.roles(nil)
			r.powerLoss(t, standby.host)
			r.powerLoss(t, holder.host)
			return func() { r.boot(standby, holder) }
		}},
		// It is a failover until each witness has tried.
		{name: "the holder is lost, and its BMC refuses", kind: alert.ClusterDown, says: "confirm-off", with: alert.Failover, known: "unfenceable", bring: func() func() {
			m, _ := r.roles(nil)
			r.powerLoss(t, m.host)
			m.bmc.SetFaults(t, "forbidden")
			return func() {
				m.bmc.SetFaults(t)
				r.roles(m)
				r.boot(m)
			}
		}},
		{name: "a site is lost", kind: alert.SiteDown, says: "mail", bring: func() func() {
			m, _ := r.roles(nil)
			neighbour, w := r.members[m.site+1], r.Nodes[m.site-1]
			for _, h := range []*lab.Host{m.host, neighbour.host, w.Host} {
				r.Lab.Isolate(t, h)
			}
			return func() {
				r.roles(m)
				r.Lab.Heal(t, w.Host)
				r.boot(m, neighbour)
			}
		}},
		{name: "the standby is lost, and the leader dies before the end", kind: alert.Unprotected, with: alert.WitnessDown, bring: func() func() {
			mend := r.loseStandby()
			return func() {
				leader := r.WaitLeader(t)
				leader.Kill()
				mend()
				r.wait(t, "resolved", alert.WitnessDown)
				r.Start(t, leader)
			}
		}},
		{name: "the standby is lost, and a silence covers the end", kind: alert.Unprotected, bring: func() func() {
			mend := r.loseStandby()
			return func() {
				r.silence(t, 15*time.Second)
				mend()
			}
		}},
	}
}
