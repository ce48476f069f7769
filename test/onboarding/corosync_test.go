//go:build integration

package onboarding

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// corosyncConf is a cluster of two nodes as pcs and crmsh set it up.
const corosyncConf = `totem {
  version: 2
  cluster_name: hacluster
  transport: knet
  crypto_cipher: none
  crypto_hash: none
  token: 3000
}
nodelist {
  node {
    ring0_addr: 10.0.1.21
    name: n1
    nodeid: 1
  }
  node {
    ring0_addr: 10.0.2.21
    name: n2
    nodeid: 2
  }
}
quorum {
  provider: corosync_votequorum
  two_node: 1
}
logging {
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  to_syslog: no
  timestamp: hires
}
system {
  sched_rr: no
  priority: 0
}
`

// reach lets root of w1 reach other machines by ssh, as an administrator does.
func (s *setup) reach(machines ...string) {
	s.t.Helper()
	s.exec("w1", `mkdir -p -m 700 /root/.ssh && ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 &&
printf 'StrictHostKeyChecking accept-new\n' >/root/.ssh/config`)
	key := s.exec("w1", "cat /root/.ssh/id_ed25519.pub")
	for _, name := range machines {
		h := s.hosts[name]
		s.exec("w1", fmt.Sprintf("echo %s %s >>/etc/hosts", h.IP(), name))
		s.exec(name, "mkdir -p /etc/ssh /run/sshd && mkdir -p -m 700 /root/.ssh && useradd --system sshd && usermod -p '*' root && ssh-keygen -q -A")
		lab.WriteFile(s.t, h.RootDir(), "root/.ssh/authorized_keys", key)
		lab.WriteFile(s.t, h.RootDir(), "etc/ssh/sshd_config", "UsePAM no\nSubsystem sftp internal-sftp\n")
		s.exec(name, "systemd-run --unit sshd-here /usr/sbin/sshd -D")
	}
}

// nodes starts the cluster n1, n2.
func (s *setup) nodes() {
	s.t.Helper()
	s.reach("n1", "n2")
	for _, name := range []string{"n1", "n2"} {
		h := s.hosts[name]
		s.exec(name, "mkdir -p /etc/corosync /var/lib/corosync /var/log/corosync")
		must.NoError(s.t, os.WriteFile(filepath.Join(h.RootDir(), "etc/corosync/corosync.conf"), []byte(corosyncConf), 0o600))
		s.exec(name, "systemctl enable --now corosync")
	}
	s.quorum(2, "", "n1", "n2")
}

// quorum waits until these nodes are quorate with so many votes, and with these flags
// of the quorum device.
func (s *setup) quorum(votes int, device string, nodes ...string) {
	s.t.Helper()
	for _, name := range nodes {
		s.shows(name, "corosync-quorumtool -s -i", "Quorate: Yes", fmt.Sprintf(`Total votes: %d\b`, votes), device)
	}
}

// TestCorosyncInSixCommands begins with nothing but a running corosync cluster of two
// nodes. The commands of docs/getting-started/install.md and docs/guides/pacemaker.md, typed word by word on
// machines with systemd, end with a quorum device whose vote counts.
func TestCorosyncInSixCommands(t *testing.T) {
	s := newSetup(t, map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11", "n1": "10.0.1.21", "n2": "10.0.2.21"})
	s.nodes()
	s.witnesses()
	for i, line := range lab.DocCommands(t, "guides/pacemaker.md", "### 1. Add the quorum device") {
		s.types("w1", strings.NewReplacer("db1", "n1", "db2", "n2").Replace(line))
		if i == 1 { // one node is done, the other is not: there must be no vote to win yet
			if out := s.exec("n1", "systemctl is-active corosync-qdevice || true"); strings.TrimSpace(out) == "active" {
				t.Error("the device runs beside a node with two_node: 1")
			}
		}
	}
	if len(s.typed) > 6 {
		t.Errorf("it took %d commands:\n%s", len(s.typed), strings.Join(s.typed, "\n"))
	}
	s.quorum(3, "A,V,NMW", "n1", "n2")
	t.Logf("%d commands; %s", len(s.typed), s.exec("w1", "witnessctl qnetd status"))

	// The vote decides: one side goes on, the other stops.
	s.lab.Cut(t, s.hosts["n1"], s.hosts["n2"])

	for _, name := range []string{"n1", "n2"} { // while corosync waits for the device, it shows the old members and their quorum beside the new votes
		s.shows(name, "corosync-quorumtool -s", `Nodes: 1\b`)
	}
	s.quorum(2, "A,V,NMW", "n1")
	if err := s.matches("n2", "corosync-quorumtool -s", "Quorate: No"); err != nil {
		t.Errorf("both sides have a quorum: %v", err)
	}
}
