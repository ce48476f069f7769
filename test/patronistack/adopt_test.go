//go:build integration

package patronistack

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// startAllClients starts a client on each path to the primary.
func (s *stack) startAllClients(t *testing.T) []*client {
	return []*client{
		s.startEntryClient(t),
		s.startClient(t, "{PROXY}:6432", "shop"),
		s.startClient(t, "{VIP}:5432", "postgres"),
	}
}

// watchVirtualIP returns a function that fails the test if the host has been without the virtual IP
// at any moment. It follows the kernel's events, because polling would miss a short gap.
func (s *stack) watchVirtualIP(t *testing.T, m *member) (check func()) {
	monitor := m.MustStart(t, lab.Command{Name: "addresses", Argv: []string{"ip", "-o", "monitor", "address"}})
	syncMonitor := func(marker string) {
		lab.Wait(t, lab.DefaultTimeout, "the address monitor", func(ctx context.Context) error {
			_, err := m.TryRun(ctx, "ip", "address", "replace", marker, "dev", "lo")
			if err != nil {
				return err
			}
			return lab.CheckContains(monitor.Output(), marker)
		})
	}
	syncMonitor("127.0.0.2/32")
	initial := m.Run(t, "ip", "-o", "address")
	return func() {
		syncMonitor("127.0.0.3/32")
		assigned := map[string]bool{}
		for line := range strings.Lines(initial + monitor.Output()) {
			// A line is "[Deleted] INDEX: INTERFACE inet ADDRESS/LENGTH ...".
			event, isDeleted := strings.CutPrefix(line, "Deleted ")
			fields := strings.Fields(event)
			if len(fields) < 4 || !strings.HasPrefix(fields[3], virtualIP+"/") {
				continue
			}
			assigned[fields[1]+fields[3]] = true
			if isDeleted {
				delete(assigned, fields[1]+fields[3])
			}
			if len(assigned) == 0 {
				t.Errorf("%s was without the virtual IP:\n%s", m.Name(), monitor.Output())
				return
			}
		}
		addresses := m.Run(t, "ip", "-o", "address")
		must.Equal(t, strings.Count(addresses, " "+virtualIP+"/"), 1, "as the number of virtual IPs in", addresses)
	}
}

// adoptUnderLoad moves the cluster from etcd to the witnesses, and requires that no client notices.
func (s *stack) adoptUnderLoad(t *testing.T) {
	primary := s.members[0]
	clients := s.startAllClients(t)
	checkVirtualIP := s.watchVirtualIP(t, primary)
	s.runClusterAdopt(t)
	for _, m := range s.members {
		s.runScript(t, m, "--check", 0, m.name+" passed the checks", "restart "+s.layout.patroni+".service")
	}
	s.setPaused(t, true)
	s.moveMembers(t)

	// A program that still depended on etcd would react to this as it does when the keys expire.
	s.etcd.Run(t, "env", "ETCDCTL_API=3", "etcdctl", "--endpoints", etcdIP+":2379", "del", "--prefix", "/")
	lab.Wait(t, lab.DefaultTimeout, "all clients to leave etcd", func(ctx context.Context) error {
		out, err := s.etcd.TryRun(ctx, "ss", "-Htn", "state", "established", "not", "dst", etcdIP)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(out == "", out)
	})
	for _, c := range clients {
		c.requireNoErrors(t, "the adoption")
	}
	checkVirtualIP()
	s.requireNoLoss(t, primary, clients...)
}

// checksumConfigFiles returns a listing with checksums of everything that the adoption script may
// change on a host.
func checksumConfigFiles(t *testing.T, m *member) string {
	const paths = "/etc/patroni /etc/systemd/system"
	return runShell(t, m.Host,
		"find "+paths+" -printf '%p %u %m\n' | sort; find "+paths+" -type f | sort | xargs cksum")
}

// TestAdoptionFailures checks that an adoption script that cannot finish leaves the host unchanged,
// and that the clients notice nothing. The script moves a member from etcd to the witnesses.
func TestAdoptionFailures(t *testing.T) {
	s := newStack(t, autobase)
	primary := s.members[0]
	clients := s.startAllClients(t)
	checkVirtualIP := s.watchVirtualIP(t, primary)
	s.runClusterAdopt(t)
	expectFailure := func(t *testing.T, m *member, args string, want ...string) {
		t.Helper()
		before := checksumConfigFiles(t, m)
		s.runScript(t, m, args, 1, want...)
		must.Equal(t, checksumConfigFiles(t, m), before, "as the files after the failure")
	}
	addDropIn := func(t *testing.T, unit, setting string) {
		path := "/etc/systemd/system/" + unit + ".service.d/test.conf"
		lab.WriteFile(t, primary.RootDir(), path, "[Service]\n"+setting+"\n")
		runShell(t, primary.Host, "systemctl daemon-reload")
		t.Cleanup(func() { s.runCleanupCommand(t, primary, "rm "+path+"; systemctl daemon-reload") })
	}
	blockWitnesses := func(t *testing.T, match string) {
		runShell(t, primary.Host, "nft 'table ip test { chain out { type filter hook output priority 0; "+match+
			" ip daddr != "+etcdIP+" tcp dport 2379 reject with tcp reset; }; }'")
		t.Cleanup(func() { s.runCleanupCommand(t, primary, "nft delete table ip test") })
	}

	t.Run("all obstacles are reported at once", func(t *testing.T) {
		addDropIn(t, "patroni", "KillMode=mixed")
		blockWitnesses(t, "")
		watcher := primary.MustStart(t, lab.Command{
			Dir: "/", Argv: []string{"etcdctl", "--endpoints", etcdIP + ":2379", "watch", "/service/shop/leader"},
		})
		defer watcher.Kill()
		sockets := func(ctx context.Context) (string, error) { return primary.TryRun(ctx, "ss", "-tp") }
		lab.WaitText(t, lab.DefaultTimeout, sockets, "etcdctl")
		lab.WriteFile(t, primary.RootDir(), "etc/systemd/system/templates.service",
			"[Service]\nExecStart=/opt/confd -watch\n[Install]\nWantedBy=multi-user.target\n")
		runShell(t, primary.Host, "systemctl enable templates")
		defer runShell(t, primary.Host, "systemctl disable templates")
		expectFailure(t, primary, "", "nothing was changed", "the cluster is not paused", "KillMode=process",
			"no witness accepts requests", "--ignore-reader etcdctl", "confd (templates.service)")
	})
	t.Run("a restart would affect other programs", func(t *testing.T) {
		addDropIn(t, "patroni", "ExecStopPost=/usr/bin/pg_ctlcluster 15 main stop")
		addDropIn(t, "haproxy", "[Unit]\nPartOf=patroni.service")
		expectFailure(t, primary, "--check", "runs pg_ctl", "would restart haproxy.service too")
	})
	t.Run("Patroni would not recognize PostgreSQL", func(t *testing.T) {
		// This has the same effect as a clock step after the start of PostgreSQL.
		const shiftStartTime = `file=/proc/$(pgrep -o -x postgres)/cwd/postmaster.pid
			sed -i "3s/.*/$(($(sed -n 3p $file) + %d))/" $file`
		runShell(t, primary.Host, fmt.Sprintf(shiftStartTime, 10))
		defer runShell(t, primary.Host, fmt.Sprintf(shiftStartTime, -10))
		expectFailure(t, primary, "--check", "would not recognize the running PostgreSQL")
	})
	t.Run("warnings", func(t *testing.T) {
		addDropIn(t, "patroni", "[Unit]\nPartOf=etcd.service")
		must.Get(s.callREST(t.Context(), primary, "/config", `-X PATCH -d '{"synchronous_mode": true}'`))(t)
		s.waitStreaming(t, primary, "sync")
		s.runScript(t, primary, "--check", 0,
			"depends on etcd.service, so stopping the old DCS would stop Patroni",
			"replication will be asynchronous")
	})
	s.setPaused(t, true)
	t.Run("a standby does not go first", func(t *testing.T) {
		expectFailure(t, s.members[1], "", "nothing was changed", "on the primary first")
	})
	t.Run("vip-manager 1 is refused", func(t *testing.T) {
		if vipManagerPath() == "/usr/bin/vip-manager" {
			t.Skip("only Debian 12 has both versions of vip-manager")
		}
		addDropIn(t, "vip-manager", "ExecStart=\nExecStart=/usr/bin/vip-manager --config=/etc/patroni/vip-manager.yml")
		expectFailure(t, primary, "", "nothing was changed", "will remove the virtual IP "+virtualIP, "etcd v2")
	})
	t.Run("Patroni cannot reach the witnesses", func(t *testing.T) {
		blockWitnesses(t, "meta skuid postgres")
		expectFailure(t, primary, "--timeout 30", "was not switched", "Patroni is running again")
	})
	t.Run("vip-manager fails after Patroni has moved", func(t *testing.T) {
		addDropIn(t, "vip-manager", "ExecStartPre=/usr/bin/test ! -e /etc/patroni/witnesses-shop")
		expectFailure(t, primary, "", "was not switched", "vip-manager.service", "Patroni is running again")
		leader := s.etcd.Run(t, "etcdctl", "--endpoints", etcdIP+":2379", "get", "/service/shop/leader")
		must.Contain(t, leader, primary.name)
	})

	// The script succeeds after the rollbacks, and a second run renews the certificates.
	s.moveMembers(t)
	s.runClusterAdopt(t)
	s.setPaused(t, true)
	s.moveMembers(t)
	for _, c := range clients {
		c.requireNoErrors(t, "the failed and repeated adoptions")
	}
	checkVirtualIP()
	s.requireNoLoss(t, primary, clients...)
}

// runCleanupCommand runs a shell command during the cleanup of a test, when the test's context is
// already canceled.
func (s *stack) runCleanupCommand(t *testing.T, m *member, line string) {
	if out, err := tryShell(context.WithoutCancel(t.Context()), m.Host, line, ""); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
