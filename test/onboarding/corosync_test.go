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

// corosyncConf configures a two-node cluster as pcs and crmsh do.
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

// enableSSH starts sshd on the given machines, and lets root on w1 log in to them with a key, as an
// administrator would.
func (s *setup) enableSSH(machines ...string) {
	s.t.Helper()
	s.runShell("w1", `mkdir -p -m 700 /root/.ssh && ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 &&
printf 'StrictHostKeyChecking accept-new\n' >/root/.ssh/config`)
	key := s.runShell("w1", "cat /root/.ssh/id_ed25519.pub")
	for _, name := range machines {
		h := s.hosts[name]
		s.runShell("w1", fmt.Sprintf("echo %s %s >>/etc/hosts", h.IP(), name))
		s.runShell(name, "mkdir -p /etc/ssh /run/sshd && mkdir -p -m 700 /root/.ssh && useradd --system sshd && "+
			"usermod -p '*' root && ssh-keygen -q -A")
		lab.WriteFile(s.t, h.RootDir(), "root/.ssh/authorized_keys", key)
		lab.WriteFile(s.t, h.RootDir(), "etc/ssh/sshd_config", "UsePAM no\nSubsystem sftp internal-sftp\n")
		s.runShell(name, "systemd-run --unit sshd-here /usr/sbin/sshd -D")
	}
}

// startCorosyncNodes starts corosync on n1 and n2, and waits until both are quorate.
func (s *setup) startCorosyncNodes() {
	s.t.Helper()
	s.enableSSH("n1", "n2")
	for _, name := range []string{"n1", "n2"} {
		h := s.hosts[name]
		s.runShell(name, "mkdir -p /etc/corosync /var/lib/corosync /var/log/corosync")
		must.NoError(s.t,
			os.WriteFile(filepath.Join(h.RootDir(), "etc/corosync/corosync.conf"), []byte(corosyncConf), 0o600))
		s.runShell(name, "systemctl enable --now corosync")
	}
	s.waitQuorum(2, "", "n1", "n2")
}

// waitQuorum waits until each of the nodes is quorate, with the given total of votes and the given
// quorum device flags.
func (s *setup) waitQuorum(votes int, deviceFlags string, nodes ...string) {
	s.t.Helper()
	for _, name := range nodes {
		s.waitOutput(name, "corosync-quorumtool -s -i",
			"Quorate: Yes", fmt.Sprintf(`Total votes: %d\b`, votes), deviceFlags)
	}
}

// TestCorosyncInSixCommands starts with only a running two-node corosync cluster on machines with
// systemd. It types the commands of docs/getting-started/install.md and docs/guides/pacemaker.md
// verbatim. The result must be a quorum device whose vote counts.
func TestCorosyncInSixCommands(t *testing.T) {
	s := newSetup(t, map[string]string{
		"w1": "10.0.1.11",
		"w2": "10.0.2.11",
		"w3": "10.0.3.11",
		"n1": "10.0.1.21",
		"n2": "10.0.2.21",
	})
	s.startCorosyncNodes()
	s.installWitnesses()
	for i, line := range lab.DocCommands(t, "guides/pacemaker.md", "### 1. Add the quorum device") {
		s.typeCommand("w1", strings.NewReplacer("db1", "n1", "db2", "n2").Replace(line))
		// Only one node is converted at this point, so the quorum device must not provide a vote
		// yet.
		if i == 1 {
			if out := s.runShell("n1", "systemctl is-active corosync-qdevice || true"); strings.TrimSpace(out) ==
				"active" {
				t.Error("the quorum device is active although a node has two_node: 1")
			}
		}
	}
	if len(s.typedCommands) > 6 {
		t.Errorf("it took %d commands:\n%s", len(s.typedCommands), strings.Join(s.typedCommands, "\n"))
	}
	s.waitQuorum(3, "A,V,NMW", "n1", "n2")
	t.Logf("%d commands; %s", len(s.typedCommands), s.runShell("w1", "witnessctl qnetd status"))

	// In a partition, the vote lets one side continue, and the other side loses its quorum.
	s.lab.Cut(t, s.hosts["n1"], s.hosts["n2"])

	// While corosync waits for the device, it shows the new votes with the old members and their
	// quorum.
	for _, name := range []string{"n1", "n2"} {
		s.waitOutput(name, "corosync-quorumtool -s", `Nodes: 1\b`)
	}
	s.waitQuorum(2, "A,V,NMW", "n1")
	if err := s.checkOutput("n2", "corosync-quorumtool -s", "Quorate: No"); err != nil {
		t.Errorf("both sides have a quorum: %v", err)
	}
}
