//go:build integration

package script

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// selfFencedEnv is a witness cluster with two hosts that have no fence device. Its leases rely only
// on timeouts and on self-fencing, in which the primary's own host stops the service.
type selfFencedEnv struct {
	*lab.WitnessCluster
	hosts map[string]*lab.Host // The key is the member name.
	// This is the path of the witness-agent binary.
	agent string
}

// newSelfFencedEnv starts the witnesses, and configures the named leases with the members a and b.
func newSelfFencedEnv(t *testing.T, ttl string, leases ...string) *selfFencedEnv {
	l := lab.Open(t)
	witnesses := l.StartWitnesses(t, lab.WitnessOptions{})
	hosts := map[string]*lab.Host{"a": l.AddHost(t, "h1", 21), "b": l.AddHost(t, "h2", 22)}
	g := &selfFencedEnv{WitnessCluster: witnesses, hosts: hosts, agent: lab.Build(t, "cmd/witness-agent")}
	g.Apply(t, selfFencedManifest(g.hosts["a"], g.hosts["b"], ttl, leases...))
	return g
}

// selfFencedManifest returns the YAML configuration of leases with software self-fencing. Each
// lease has the member a on h1 and the member b on h2.
func selfFencedManifest(h1, h2 *lab.Host, ttl string, leases ...string) string {
	text := fmt.Sprintf("sites: [{name: s}]\nhosts: [{name: h1, site: s, addresses: [%s]}, {name: h2, site: s, "+
		"addresses: [%s]}]\nclusters:\n", h1.IP(), h2.IP())
	for _, name := range leases {
		text += "- {name: " + name + ", kind: lease, ttl: " + ttl + ", fencing: self, self_fencing: software, " +
			"members: [{name: a, host: h1}, {name: b, host: h2}]}\n"
	}
	return text
}

func (g *selfFencedEnv) leaseDir(lease string) string { return filepath.Join(g.Lab.DataDir(), lease) }

// lockerPath returns the path of a test service that counts as writing while it holds a lock on its
// member's file.
func lockerPath(t *testing.T) string { return must.Get(filepath.Abs("testdata/locker.sh"))(t) }

// runCommand writes an agent configuration for locker.sh, and returns the `witness-agent run`
// command for the member. extraSettings is YAML that is added to the lease.
func (g *selfFencedEnv) runCommand(t *testing.T, lease, member, extraSettings string) lab.Command {
	config := lab.WriteFile(t, g.leaseDir(lease), member+".yaml", fmt.Sprintf(
		"witnesses: [%s]\nstate_dir: %s/%s\nreset: none\n"+
			"leases: [{name: %s, member: %[3]s, script: {command: [%[5]s, %[2]s]}, %[6]s}]\n",
		g.URLs(), g.leaseDir(lease), member, lease, lockerPath(t), extraSettings))
	return lab.Command{Name: lease, Argv: []string{g.agent, "run", "--config", config}}
}

// startPair starts both agents of a lease, each with the optional command prefix wrapper. It returns
// the names of the members when one of them is writing.
func (g *selfFencedEnv) startPair(t *testing.T, lease string, wrapper []string) (primary, replica string) {
	for member, host := range g.hosts {
		agent := g.runCommand(t, lease, member, "")
		agent.Argv = slices.Concat(wrapper, agent.Argv)
		host.MustStart(t, agent)
	}
	lab.WaitFor(t, lab.DefaultTimeout, "a primary", func() bool {
		return g.isWriting(lease, "a") || g.isWriting(lease, "b")
	})
	if g.isWriting(lease, "a") {
		return "a", "b"
	}
	return "b", "a"
}

// execCommand returns the `witness-agent exec` command for the member, followed by args.
func (g *selfFencedEnv) execCommand(lease, member string, args ...string) lab.Command {
	return lab.Command{
		Name: lease,
		Env:  []string{"QUORATE_SERVER=" + g.URLs()},
		Argv: append([]string{g.agent, "exec", "--lease", lease, "--member", member}, args...),
	}
}

// isWriting reports whether the member's locker.sh is writing, which it shows by holding an
// exclusive lock on a file.
func (g *selfFencedEnv) isWriting(lease, member string) bool {
	f, err := os.Open(filepath.Join(g.leaseDir(lease), member+".writes"))
	if err != nil {
		return false
	}
	defer f.Close()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

// getEvents returns the events of one kind for a lease, with a consistent read.
func (g *selfFencedEnv) getEvents(ctx context.Context, lease, kind string) ([]api.Event, error) {
	var body struct{ Events []api.Event }
	err := g.Get(ctx, "/v1/events?consistent=true&kind="+kind+"&cluster="+lease, &body)
	return body.Events, err
}

// findChildPID returns the PID of the child of parent that has the given command name, or 0 if
// there is no such child.
func findChildPID(parent int, name string) int {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, file := range files {
		raw, _ := os.ReadFile(file)
		for childPID := range strings.FieldsSeq(string(raw)) {
			if comm, _ := os.ReadFile("/proc/" + childPID + "/comm"); string(comm) == name+"\n" {
				pid, _ := strconv.Atoi(childPID)
				return pid
			}
		}
	}
	return 0
}
