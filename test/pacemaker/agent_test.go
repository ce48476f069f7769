//go:build integration

package pacemaker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestFenceAgent runs fence_witness on nodes that have BMCs. It checks that the metadata conforms
// to the schema of fence-agents and is available to an unprivileged user, and that the agent
// controls the power of a node.
func TestFenceAgent(t *testing.T) {
	t.Parallel()
	c, w := startWithWitnesses(t, clusterOptions{Settings: Settings{Nodes: 2}, withFencing: true})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	url := "url=http://10.77.0.99:8080," + w.URLs() // No server listens at the first URL.
	agent := func(input string) (string, error) {
		return n1.tryShell(t.Context(), "printf '"+input+"\\n"+url+"\\n' | fence_witness")
	}
	n1.runShell(t, "fence_witness -o metadata >/tmp/metadata && xmllint --noout --relaxng "+
		"/usr/share/cluster/relaxng/metadata.rng /tmp/metadata")
	n1.runShell(t, "env -i unshare --net setpriv --reuid hacluster --regid haclient --clear-groups sh -c 'echo "+
		"action=metadata | /usr/sbin/fence_witness' >/dev/null")
	if out, err := agent("action=list"); err != nil || out != "n1,\nn2,\n" {
		t.Errorf("list: %q, %v", out, err)
	}
	if _, err := agent("action=monitor\\ncluster=" + clusterName); err != nil {
		t.Errorf("monitor: %v", err)
	}
	start := time.Now()
	if out, err := agent("nodename=n2\\naction=off\\nport=n2"); err != nil {
		t.Fatalf("off: %s, %v", out, err)
	}
	t.Logf("off: %s", formatDuration(time.Since(start)))
	if pids, err := n2.Host.PIDs(); err != nil || len(pids) != 0 {
		t.Errorf("n2 still runs: %v, %v", pids, err)
	}

	if _, err := agent("action=status\\nplug=n2"); lab.ExitCode(err) != 2 {
		t.Errorf("status of what is off: %v", err)
	}
	if out, err := agent("action=on\\nplug=n2"); err != nil {
		t.Errorf("on: %s, %v", out, err)
	}
	if _, err := agent("action=status\\nplug=n2"); err != nil {
		t.Errorf("status of what is on: %v", err)
	}
	// The Raft leader dies while it executes a reboot. The next leader must finish the reboot.
	leader := w.WaitLeader(t)
	ended := make(chan error, 1)
	start = time.Now()
	go func() {
		_, err := agent("action=reboot\\nplug=n2")
		ended <- err
	}()
	lab.WaitFor(t, waitTimeout, "the request to be taken", func() bool {
		return slices.ContainsFunc(w.Nodes, func(x *lab.Node) bool {
			return strings.Contains(x.Output(), "Pacemaker requested the action reboot for n2")
		})
	})
	leader.Kill()
	if err := <-ended; err != nil {
		t.Errorf("reboot while the leader dies: %v", err)
	}
	t.Logf("reboot, and the leader died: %s", formatDuration(time.Since(start)))
	if _, err := n2.BMC.OffSince(start); err != nil {
		t.Error(err)
	}
}

// checkStonithAdmin checks that Pacemaker's stonith_admin can list, describe and validate
// fence_witness.
func checkStonithAdmin(t *testing.T, n *Node, urls string) {
	t.Helper()
	for command, want := range map[string]string{
		"stonith_admin --list-installed":                                       "fence_witness",
		"stonith_admin --metadata -a fence_witness":                            `name="plug"`,
		"stonith_admin --validate -a fence_witness --option url=" + urls:       "",
		"stonith_admin --list " + n.Name:                                       "witness",
		"! stonith_admin --validate -a fence_witness --option url=nonsense://": "",
	} {
		if out := n.runShell(t, command); !strings.Contains(out, want) {
			t.Errorf("%s printed %q, which lacks the expected text", command, out)
		}
	}
}
