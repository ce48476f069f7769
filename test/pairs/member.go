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

// Member is one of the two servers of a pair, with its host.
type Member struct {
	Name  string // Name is "a" or "b".
	Host  *lab.Host
	Dir   string // Dir is the member's disk. Its contents survive a power loss.
	Peer  *Member
	BMC   *lab.BMC
	Agent *lab.Process // Agent is the most recently started agent process.

	rebuiltAt time.Time
	env       []string
	// uptime is how many seconds the host's CLOCK_BOOTTIME and CLOCK_MONOTONIC are ahead of the
	// test machine's.
	uptime int
}

// NewMembers creates the members a and b on the empty hosts h1 and h2. [Open] uses it, and so do
// benchmarks that run other software for comparison.
func NewMembers(t testing.TB, l *lab.Lab) []*Member {
	t.Helper()
	var both []*Member
	for i, name := range []string{"a", "b"} {
		m := &Member{Name: name, Host: l.AddHost(t, fmt.Sprint("h", i+1), 21+i), Dir: filepath.Join(l.DataDir(), name)}
		must.NoError(t, os.MkdirAll(m.Dir, 0o755))
		m.SimulateReboot(t)
		both = append(both, m)
	}
	both[0].Peer, both[1].Peer = both[1], both[0]
	return both
}

// SimulateReboot gives the host a new boot ID and unrelated monotonic clocks, as a restart of its
// kernel would. It affects only commands that start afterwards.
func (m *Member) SimulateReboot(t testing.TB) {
	m.uptime = rand.N(1_000_000)
	lab.WriteFile(t, m.Dir, "boot_id", lab.ReadFile(t, "/proc/sys/kernel/random/uuid"))
}

// Command returns a command that runs a program with this member's clocks and boot ID.
func (m *Member) Command(argv ...string) lab.Command {
	up := fmt.Sprint(m.uptime)
	return lab.Command{Name: filepath.Base(argv[0]), Dir: m.Dir, Argv: slices.Concat([]string{
		"unshare",
		"--mount",
		"--time",
		"--boottime",
		up,
		"--monotonic",
		up,
		"sh",
		"-c",
		`mount -t tmpfs shm /dev/shm && mount --bind "$0" /proc/sys/kernel/random/boot_id && exec env "$@"`,
		filepath.Join(m.Dir, "boot_id"),
	}, m.env, argv)}
}

// enableFakeTime preloads libfaketime, so that all programs that use the C library add the offset
// of [Member.SetClockOffset] to their wall clock.
func (m *Member) enableFakeTime(t testing.TB) {
	t.Helper()
	found := must.Get(filepath.Glob("/usr/lib/*/faketime/libfaketimeMT.so.1"))(t)
	if len(found) == 0 {
		t.Fatal("libfaketime is missing: run test/install.sh")
	}
	m.SetClockOffset(t, 0)
	m.env = []string{
		// Unlike the jemalloc of Redis, libc's malloc does not read the clock while libfaketime
		// initializes.
		"LD_PRELOAD=" + found[0] + " libc.so.6",
		"FAKETIME_TIMESTAMP_FILE=" + filepath.Join(m.Dir, "clock"),
		"FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1",
	}
}

// SetClockOffset shifts the wall clock of the host's servers by offset, with effect within a second
// or two. The agent's clock does not change, because the agent does not use the C library.
func (m *Member) SetClockOffset(t testing.TB, offset time.Duration) {
	next := lab.WriteFile(t, m.Dir, "clock.next", fmt.Sprintf("%+d\n", int64(offset.Seconds())))
	must.NoError(t, os.Rename(next, filepath.Join(m.Dir, "clock")))
}

// Config returns the path of the agent's configuration file.
func (m *Member) Config() string { return filepath.Join(m.Dir, "agent.yaml") }

// StartAgent starts the agent, as its systemd unit would.
func (m *Member) StartAgent(t testing.TB) {
	t.Helper()
	m.Agent = m.Host.MustStart(t, m.Command(lab.Build(t, "cmd/witness-agent"), "run", "--config", m.Config()))
}

// Signal sends a signal to those of the given processes that run on the member's host. Without
// pids, it signals all processes of the host.
func (m *Member) Signal(t testing.TB, s syscall.Signal, pids ...int) {
	t.Helper()
	for range 2 { // The second pass catches processes that were forked during the first.
		for _, pid := range must.Get(m.Host.PIDs())(t) {
			if len(pids) == 0 || slices.Contains(pids, pid) {
				_ = syscall.Kill(pid, s) // The process may have exited already.
			}
		}
	}
}

// readRowSet returns the rows that the member's server has, as a set.
func (m *Member) readRowSet(ctx context.Context, s Service) (map[int64]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	rows, err := s.Rows(ctx, m)
	set := map[int64]bool{}
	for _, row := range rows {
		set[row] = true
	}
	return set, err
}
