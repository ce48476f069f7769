//go:build integration

package script

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// guarded is two hosts without any fence device, whose leases count on guards and time alone.
type guarded struct {
	*lab.WitnessCluster
	hosts map[string]*lab.Host // by member
	agent string
}

func openGuarded(t *testing.T, ttl string, leases ...string) *guarded {
	l := lab.Open(t)
	g := &guarded{l.StartWitnesses(t, lab.WitnessOptions{}), map[string]*lab.Host{"a": l.AddHost(t, "h1", 21), "b": l.AddHost(t, "h2", 22)}, lab.Build(t, "cmd/witness-agent")}
	g.Apply(t, selfFenced(g.hosts["a"], g.hosts["b"], ttl, leases...))
	return g
}

func selfFenced(h1, h2 *lab.Host, ttl string, leases ...string) string {
	text := fmt.Sprintf("sites: [{name: s}]\nhosts: [{name: h1, site: s, addresses: [%s]}, {name: h2, site: s, addresses: [%s]}]\nclusters:\n", h1.IP(), h2.IP())
	for _, name := range leases {
		text += "- {name: " + name + ", kind: lease, ttl: " + ttl + ", fencing: self, self_fencing: software, members: [{name: a, host: h1}, {name: b, host: h2}]}\n"
	}
	return text
}

func (g *guarded) dir(lease string) string { return filepath.Join(g.Lab.DataDir(), lease) }

func locker(t *testing.T) string { return must.Get(filepath.Abs("testdata/locker.sh"))(t) }

// run is the agent of a member for locker.sh, with more settings of its lease.
func (g *guarded) run(t *testing.T, lease, member, more string) lab.Command {
	config := lab.WriteFile(t, g.dir(lease), member+".yaml", fmt.Sprintf(
		"witnesses: [%s]\nstate_dir: %s/%s\nreset: none\nleases: [{name: %s, member: %[3]s, script: {command: [%[5]s, %[2]s]}, %[6]s}]\n",
		g.URLs(), g.dir(lease), member, lease, locker(t), more))
	return lab.Command{Name: lease, Argv: []string{g.agent, "run", "--config", config}}
}

func (g *guarded) exec(lease, member string, rest ...string) lab.Command {
	return lab.Command{Name: lease, Env: []string{"QUORATE_SERVER=" + g.URLs()}, Argv: append([]string{g.agent, "exec", "--lease", lease, "--member", member}, rest...)}
}

// writes says whether the locker.sh of a member does.
func (g *guarded) writes(lease, member string) bool {
	f, err := os.Open(filepath.Join(g.dir(lease), member+".writes"))
	if err != nil {
		return false
	}
	defer f.Close()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

func (g *guarded) events(ctx context.Context, lease, kind string) ([]api.Event, error) {
	var body struct{ Events []api.Event }
	err := g.Get(ctx, "/v1/events?consistent=true&kind="+kind+"&cluster="+lease, &body)
	return body.Events, err
}

// child returns that of a process which has this name, or 0.
func child(parent int, name string) int {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, file := range files {
		raw, _ := os.ReadFile(file)
		for word := range strings.FieldsSeq(string(raw)) {
			if comm, _ := os.ReadFile("/proc/" + word + "/comm"); string(comm) == name+"\n" {
				pid, _ := strconv.Atoi(word)
				return pid
			}
		}
	}
	return 0
}

// cgroup makes one for the test: with a controller of version 1 if the machine has that, else of version 2. It tells which.
func cgroup(t *testing.T, controller string) (dir string, v1 bool) {
	for line := range strings.Lines(lab.ReadFile(t, "/proc/mounts")) {
		if f := strings.Fields(line); f[2] == "cgroup" && strings.Contains(f[3]+",", ","+controller+",") {
			dir, v1 = f[1], true
		} else if f[2] == "cgroup2" && !v1 {
			dir = f[1]
		}
	}
	dir = must.Get(os.MkdirTemp(dir, "quorate-test-"))(t)
	t.Cleanup(func() {
		_ = os.WriteFile(dir+"/freezer.state", []byte("THAWED"), 0)
		_ = os.WriteFile(dir+"/cpu.cfs_quota_us", []byte("-1"), 0)
		_ = os.WriteFile(dir+"/cpu.max", []byte("max"), 0)
		must.NoError(t, lab.Poll(context.Background(), lab.DefaultTimeout, "an empty cgroup", func(context.Context) error {
			for _, word := range strings.Fields(lab.ReadFile(t, dir, "cgroup.procs")) {
				_ = syscall.Kill(must.Get(strconv.Atoi(word))(t), syscall.SIGKILL)
			}
			return os.Remove(dir)
		}))
	})
	return dir, v1
}

func set(t *testing.T, dir, file string, values ...any) {
	for _, v := range values {
		must.NoError(t, os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, v), 0))
	}
}
