//go:build integration

package agents

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// sshdConfig gives the fencing account a PATH without virsh. The format argument is the directory
// of the keys.
const sshdConfig = `HostKey %[1]s/key
AuthorizedKeysFile %[1]s/key.pub
PidFile none
StrictModes no
UsePAM no
SetEnv PATH=/nonexistent HOME=%[1]s HISTFILE=/dev/null
`

const configTemplate = `
devices:
- name: vm-db1
  driver: agent
  settings:
    agent: fence_virsh
    plug: db1
    option.ip: %s
    option.username: root
    option.identity_file: %s
    option.login_timeout: "30"
    option.shell_timeout: "30"
    status_timeout: 30s
hosts:
- {name: db1, addresses: [%s], fence: [{level: 1, device: vm-db1}]}
`

// withMounts returns a command prefix that runs a shell script in a private mount namespace, and
// then the command.
func withMounts(script string) []string {
	return []string{"unshare", "--mount", "sh", "-ec", script + `; exec "$@"`, "sh"}
}

// TestFalseOffFromAgentIsNotConfirmed runs Debian's fence_virsh against an SSH server on which virsh
// is not found. The agent takes the error of the shell for "off", while the host keeps running. The
// witness must report the device as wrong, and must not confirm a power-off.
func TestFalseOffFromAgentIsNotConfirmed(t *testing.T) {
	l := lab.Open(t)
	dir := t.TempDir()
	key := filepath.Join(dir, "key")
	hypervisor, db := l.AddHost(t, "hv", 31), l.AddHost(t, "db1", 21)
	hypervisor.Run(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	// The mounts keep the SSH servers and clients from writing to the directories of this machine.
	server := append(withMounts("mount -t tmpfs tmpfs /run; mkdir /run/sshd; mount -t tmpfs tmpfs /var/log"),
		"/usr/sbin/sshd", "-D", "-e", "-f", lab.WriteFile(t, dir, "sshd_config", fmt.Sprintf(sshdConfig, dir)))
	sshConfig := lab.WriteFile(t, dir, "ssh_config", "UserKnownHostsFile /dev/null\nStrictHostKeyChecking no\n")
	client := withMounts("mount --bind " + sshConfig + " /etc/ssh/ssh_config")
	for _, h := range []*lab.Host{hypervisor, db} {
		h.MustStart(t, lab.Command{Name: "sshd", Argv: server})
		h.WaitPort(t, lab.DefaultTimeout, h.IP()+":22")
	}
	witnesses := l.StartWitnesses(t, lab.WitnessOptions{
		Single:  true,
		Prepare: func(n *lab.Node) { n.Wrapper = client },
	})

	must.Contain(t, witnesses.Client.Run(t, append(client, "/usr/sbin/fence_virsh", "-o", "off", "-n", "db1",
		"-a", hypervisor.IP(), "-l", "root", "-k", key, "--login-timeout=30", "--shell-timeout=30")...), "Already OFF")

	witnesses.Apply(t, fmt.Sprintf(configTemplate, hypervisor.IP(), key, db.IP()))
	witnesses.WaitCtlOutput(t, 2*time.Minute, `"kind": "wrong-device"`, "events", "-o", "json")

	if os.Getenv("QUORATE_FULL") != "1" {
		return // A power-off first waits 20 s, because the device is already off.
	}
	witnesses.Ctl(t, "fence", "off", "db1", "--yes", "--reason", "test", "--wait=false")
	events := witnesses.WaitCtlOutput(t, 2*time.Minute, "fence-off-unknown", "events", "-o", "json")
	must.Contain(t, events, "Treat db1 as running")
	if strings.Contains(events, "fence-off-confirmed") {
		t.Errorf("the power-off of a running host was confirmed:\n%s", events)
	}
}
