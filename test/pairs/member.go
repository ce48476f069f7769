package pairs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Member is one half of a pair.
type Member struct {
	Name  string // a or b
	Host  *lab.Host
	Dir   string // its disk: what is here outlives a power loss
	Peer  *Member
	BMC   *lab.BMC
	Agent *lab.Process // the one that was started last

	rebuilt time.Time
	env     []string
	uptime  int // seconds by which its CLOCK_BOOTTIME and CLOCK_MONOTONIC are ahead of this machine's
}

// NewMembers makes the hosts h1 and h2, with nothing on them: for [Open], and for the other side of a benchmark.
func NewMembers(t testing.TB, l *lab.Lab) []*Member {
	t.Helper()
	var both []*Member
	for i, name := range []string{"a", "b"} {
		m := &Member{Name: name, Host: l.AddHost(t, fmt.Sprint("h", i+1), 21+i), Dir: filepath.Join(l.DataDir(), name)}
		must.NoError(t, os.MkdirAll(m.Dir, 0o755))
		m.reboot(t)
		both = append(both, m)
	}
	both[0].Peer, both[1].Peer = both[1], both[0]
	return both
}

// reboot gives the host what a new start of its kernel would: another boot id, and clocks that have nothing to do with the last.
func (m *Member) reboot(t testing.TB) {
	m.uptime = rand.N(1_000_000)
	lab.WriteFile(t, m.Dir, "boot_id", lab.ReadFile(t, "/proc/sys/kernel/random/uuid"))
}

// Command is a program as it runs on this host, with its clocks and its boot id.
func (m *Member) Command(argv ...string) lab.Command {
	up := fmt.Sprint(m.uptime)
	return lab.Command{Name: filepath.Base(argv[0]), Dir: m.Dir, Argv: slices.Concat([]string{
		"unshare", "--mount", "--time", "--boottime", up, "--monotonic", up,
		"sh", "-c", `mount -t tmpfs shm /dev/shm && mount --bind "$0" /proc/sys/kernel/random/boot_id && exec env "$@"`, filepath.Join(m.Dir, "boot_id"),
	}, m.env, argv)}
}

// fakeTime has all programs that use the C library read their wall clock with the offset in a file.
func (m *Member) fakeTime(t testing.TB) {
	t.Helper()
	found := must.Get(filepath.Glob("/usr/lib/*/faketime/libfaketimeMT.so.1"))(t)
	if len(found) == 0 {
		t.Fatal("libfaketime is missing: run test/install.sh")
	}
	m.SetClockOffset(t, 0)
	m.env = []string{
		"LD_PRELOAD=" + found[0] + " libc.so.6", // whose malloc, unlike the jemalloc of Redis, asks no clock while libfaketime begins
		"FAKETIME_TIMESTAMP_FILE=" + filepath.Join(m.Dir, "clock"),
		"FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1",
	}
}

// SetClockOffset puts the wall clock of the host's servers off by so much, within a second or two. The agent's stays: it has no C library.
func (m *Member) SetClockOffset(t testing.TB, off time.Duration) {
	next := lab.WriteFile(t, m.Dir, "clock.next", fmt.Sprintf("%+d\n", int64(off.Seconds())))
	must.NoError(t, os.Rename(next, filepath.Join(m.Dir, "clock")))
}

// Config is the path of the agent's configuration.
func (m *Member) Config() string { return filepath.Join(m.Dir, "agent.yaml") }

// StartAgent starts the agent, as its unit would.
func (m *Member) StartAgent(t testing.TB) {
	t.Helper()
	m.Agent = m.Host.MustStart(t, m.Command(lab.Build(t, "cmd/witness-agent"), "run", "--config", m.Config()))
}

// Signal goes to those of the processes that are in the host, and without any to all that are.
func (m *Member) Signal(t testing.TB, s syscall.Signal, pids ...int) {
	t.Helper()
	for range 2 { // the second time for whoever was forked meanwhile
		for _, pid := range must.Get(m.Host.PIDs())(t) {
			if len(pids) == 0 || slices.Contains(pids, pid) {
				_ = syscall.Kill(pid, s) // gone already is fine
			}
		}
	}
}

func (m *Member) rows(ctx context.Context, s Service) (map[int64]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	rows, err := s.Rows(ctx, m)
	set := map[int64]bool{}
	for _, row := range rows {
		set[row] = true
	}
	return set, err
}
