//go:build integration

package pacemaker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestFenceAgent runs the agent on nodes with real BMCs: metadata as the user
// that has no rights and by fence-agents' schema, and the power of a node.
func TestFenceAgent(t *testing.T) {
	t.Parallel()
	c, w := device(t, variant{Settings: Settings{Nodes: 2}, fences: true})
	n1, n2 := c.Nodes[0], c.Nodes[1]
	url := "url=http://10.77.0.99:8080," + w.URLs() // the first one is nobody
	agent := func(input string) (string, error) {
		return n1.sh(t.Context(), "printf '"+input+"\\n"+url+"\\n' | fence_witness")
	}
	n1.run(t, "fence_witness -o metadata >/tmp/metadata && xmllint --noout --relaxng /usr/share/cluster/relaxng/metadata.rng /tmp/metadata")
	n1.run(t, "env -i unshare --net setpriv --reuid hacluster --regid haclient --clear-groups sh -c 'echo action=metadata | /usr/sbin/fence_witness' >/dev/null")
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
	t.Logf("off: %s", ms(time.Since(start)))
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
	// The leader dies while it does the work: the next one carries on.
	leader := w.WaitLeader(t)
	ended := make(chan error, 1)
	start = time.Now()
	go func() {
		_, err := agent("action=reboot\\nplug=n2")
		ended <- err
	}()
	lab.WaitFor(t, bound, "the request to be taken", func() bool {
		return slices.ContainsFunc(w.Nodes, func(x *lab.Node) bool {
			return strings.Contains(x.Output(), "Pacemaker requested the action reboot for n2")
		})
	})
	leader.Kill()
	if err := <-ended; err != nil {
		t.Errorf("reboot while the leader dies: %v", err)
	}
	t.Logf("reboot, and the leader died: %s", ms(time.Since(start)))
	if _, err := n2.BMC.OffSince(start); err != nil {
		t.Error(err)
	}
}

// stonithAdmin lets Pacemaker's own tool look at the agent.
func stonithAdmin(t *testing.T, n *Node, urls string) {
	t.Helper()
	for command, want := range map[string]string{
		"stonith_admin --list-installed":                                       "fence_witness",
		"stonith_admin --metadata -a fence_witness":                            `name="plug"`,
		"stonith_admin --validate -a fence_witness --option url=" + urls:       "",
		"stonith_admin --list " + n.Name:                                       "witness",
		"! stonith_admin --validate -a fence_witness --option url=nonsense://": "",
	} {
		if out := n.run(t, command); !strings.Contains(out, want) {
			t.Errorf("%s says %q", command, out)
		}
	}
}
