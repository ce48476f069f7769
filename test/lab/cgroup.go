package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// Cgroup is a control group that a test has created.
type Cgroup struct {
	// IsV1 is true for cgroup v1, whose control files have other names than those of cgroup v2.
	IsV1 bool
	dir  string
}

// NewCgroup creates a cgroup, which requires root. It uses cgroup v1 if the controller is mounted
// as v1, and cgroup v2 otherwise. When the test ends, the processes in the cgroup are killed and
// the cgroup is removed.
func NewCgroup(t testing.TB, controller string) Cgroup {
	t.Helper()
	var g Cgroup
	for line := range strings.Lines(ReadFile(t, "/proc/mounts")) {
		fields := strings.Fields(line)
		if fields[2] == "cgroup" && strings.Contains(fields[3]+",", ","+controller+",") {
			g = Cgroup{IsV1: true, dir: fields[1]}
		} else if fields[2] == "cgroup2" && !g.IsV1 {
			g.dir = fields[1]
		}
	}
	if g.dir == "" {
		t.Fatal("this test needs a cgroup file system, but none is mounted")
	}
	g.dir = must.Get(os.MkdirTemp(g.dir, "quorate-test-"))(t)
	t.Cleanup(func() {
		_ = os.WriteFile(g.dir+"/freezer.state", []byte("THAWED"), 0)
		_ = os.WriteFile(g.dir+"/cpu.cfs_quota_us", []byte("-1"), 0)
		_ = os.WriteFile(g.dir+"/cpu.max", []byte("max"), 0)
		must.NoError(t, Poll(context.Background(), DefaultTimeout, "an empty cgroup", func(context.Context) error {
			for _, pid := range strings.Fields(ReadFile(t, g.dir, "cgroup.procs")) {
				_ = syscall.Kill(must.Get(strconv.Atoi(pid))(t), syscall.SIGKILL)
			}
			return os.Remove(g.dir)
		}))
	})
	return g
}

// Write writes each value to a control file of the cgroup, in a separate write.
func (g Cgroup) Write(t testing.TB, file string, values ...any) {
	t.Helper()
	for _, v := range values {
		must.NoError(t, os.WriteFile(filepath.Join(g.dir, file), fmt.Append(nil, v), 0))
	}
}

// LimitCPU lets the processes of the cgroup use at most quota of CPU time in each period. The
// cgroup must have been created for the controller "cpu".
func (g Cgroup) LimitCPU(t testing.TB, quota, period time.Duration) {
	t.Helper()
	if !g.IsV1 {
		g.Write(t, "cpu.max", fmt.Sprint(quota.Microseconds(), " ", period.Microseconds()))
		return
	}
	g.Write(t, "cpu.cfs_period_us", period.Microseconds())
	g.Write(t, "cpu.cfs_quota_us", quota.Microseconds())
}
