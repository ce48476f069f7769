package consensus

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

// The tests in this file stop and kill real processes, because a synctest bubble cannot pause a
// node.

const childEnv = "QUORATE_NODE_TEST_CHILD"

// child runs one test of this binary in a separate process.
type child struct {
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Scanner
}

// startChild runs the named test in a child process, and passes arg to it in childEnv.
func startChild(t *testing.T, test, arg string) *child {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+test+"$", "-test.v")
	// The files that a killed child leaves behind are removed with the temporary directory of this
	// test.
	cmd.Env = append(os.Environ(), childEnv+"="+arg, "TMPDIR="+t.TempDir())
	cmd.Stderr = os.Stderr
	in, out := must.Get(cmd.StdinPipe())(t), must.Get(cmd.StdoutPipe())(t)
	must.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &child{cmd: cmd, in: in, out: bufio.NewScanner(out)}
}

// awaitLine waits for an output line of the child that starts with prefix, and returns the rest of
// that line.
func (c *child) awaitLine(t *testing.T, prefix string) string {
	t.Helper()
	var said []string
	for c.out.Scan() {
		said = append(said, c.out.Text())
		if rest, ok := strings.CutPrefix(c.out.Text(), prefix); ok {
			return strings.TrimSpace(rest)
		}
	}
	t.Fatalf("child ended without saying %q: %s", prefix, strings.Join(said, "\n"))
	return ""
}

func (c *child) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	must.NoError(t, c.cmd.Process.Signal(s))
}

// If a whole cluster is frozen for longer than a TTL, as when its host is suspended, leases must
// get their full time again, because renewals were frozen too. With a single node there is no
// election, so only the pause detection of the lease loop saves the lease.
func TestFrozenClusterExpiresNothing(t *testing.T) {
	markSlow(t)
	for _, nodes := range []string{"a", "a b c"} {
		t.Run(nodes, func(t *testing.T) {
			t.Parallel() // This test mostly waits.
			c := startChild(t, "TestChildFrozenCluster", "cluster "+nodes)
			c.awaitLine(t, "lease is granted")
			c.signal(t, syscall.SIGSTOP)
			time.Sleep(5 * time.Second) // The duration only needs to exceed the TTL of 3 s.
			c.signal(t, syscall.SIGCONT)
			var ms int
			must.Get(fmt.Sscan(c.awaitLine(t, "lease ended after ms:"), &ms))(t)
			if ms < 2900 { // The child notices its own resumption up to one poll late.
				t.Errorf("lease of 3 s ended %d ms after the cluster was resumed", ms)
			}
		})
	}
}

// TestChildFrozenCluster is the child process that TestFrozenClusterExpiresNothing freezes.
func TestChildFrozenCluster(t *testing.T) {
	names, ok := strings.CutPrefix(os.Getenv(childEnv), "cluster ")
	if !ok {
		t.Skip("runs as a child of another test")
	}
	r := newRealCluster(t, nil, strings.Fields(names)...)
	grantLease(t, r.leader().Node, 1, 3)
	// Without the barrier, node a may not have the lease yet.
	if err := r.nodes["a"].Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The renewal ensures that the lease has a deadline.
	if ttl, err := r.nodes["a"].KeepAlive(t.Context(), 1); ttl != 3 || err != nil {
		t.Fatal(ttl, err)
	}
	last, resumed := time.Now(), time.Time{}
	fmt.Println("lease is granted") // The pause may begin here.
	for {
		time.Sleep(5 * time.Millisecond)
		now := time.Now()
		if resumed.IsZero() && now.Sub(last) > 4*time.Second {
			resumed = now
		}
		last = now
		if !r.nodes["a"].hasLease(1) {
			if resumed.IsZero() {
				t.Fatal("the lease ended before the pause was over")
			}
			fmt.Println("lease ended after ms:", now.Sub(resumed).Milliseconds())
			return
		}
	}
}

// A leader that is paused and then resumed must not expire a lease that was renewed elsewhere, or
// acknowledge a renewal under its old leadership.
func TestPausedLeaderEndsNoLease(t *testing.T) {
	markSlow(t)
	for _, length := range []time.Duration{300 * time.Millisecond, time.Second, 6 * time.Second} {
		t.Run(length.String(), func(t *testing.T) {
			t.Parallel()
			r := newProcessCluster(t)
			a, b, c := r.start("a"), r.start("b"), r.startProcess("c")
			waitUntil(t, "the child leads", func() bool {
				_ = a.TransferLeadership(t.Context(), "c")
				name, _ := a.Leader()
				return name == "c"
			})
			grantLease(t, b.Node, 1, 3)
			done, stop := startCancelable(t.Context(), func(ctx context.Context) { keepRenewing(ctx, t, b.Node) })
			c.signal(t, syscall.SIGSTOP)
			time.Sleep(length)
			c.signal(t, syscall.SIGCONT)
			time.Sleep(3500 * time.Millisecond) // An expiry from the old leadership would show within a TTL.
			stop()
			<-done
		})
	}
}

// markSlow skips a test that waits for seconds in short mode, and otherwise runs it in parallel.
func markSlow(t *testing.T) {
	if testing.Short() {
		t.Skip("stops processes for seconds")
	}
	t.Parallel()
}

// keepRenewing renews lease 1 until renewing ends, and fails the test if the lease is ever gone.
func keepRenewing(renewing context.Context, t *testing.T, n *Node) {
	for retry.Sleep(renewing, 200*time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		ttl, err := n.KeepAlive(ctx, 1)
		cancel()
		if err == nil && ttl == 0 {
			t.Error("the lease is gone although it was renewed all the time")
			return
		}
	}
}

// processCluster is a cluster whose witnesses may be child processes, each with its log on disk.
type processCluster struct {
	*testCluster
	children map[string]*child
}

func newProcessCluster(t *testing.T) *processCluster {
	c := &processCluster{testCluster: newRealCluster(t, nil), children: map[string]*child{}}
	for _, name := range abc {
		c.peers[name] = ports.Addr(t)
	}
	return c
}

// startProcess starts a witness in a child process, and waits until it has opened its node.
func (c *processCluster) startProcess(name string) *child {
	c.t.Helper()
	arg := must.Get(json.Marshal(childConfig{Name: name, Dir: c.dir, Peers: c.peers}))(c.t)
	c.children[name] = startChild(c.t, "TestChildWitness", "crew "+string(arg))
	c.children[name].awaitLine(c.t, "node is open")
	return c.children[name]
}

// runCommand sends a command to a child, and waits for its response.
func (c *processCluster) runCommand(name, command string) string {
	c.t.Helper()
	c.sendCommand(name, command)
	return c.children[name].awaitLine(c.t, command+":")
}

// sendCommand sends a command to a child without waiting for the response.
func (c *processCluster) sendCommand(name, command string) {
	c.t.Helper()
	must.Get(fmt.Fprintln(c.children[name].in, command))(c.t)
}

// leader waits until a witness knows the leader, and returns its name. On a busy machine, there may
// be none for a while.
func (c *processCluster) leader() (lead string) {
	c.t.Helper()
	waitUntil(c.t, "there is a leader", func() bool {
		for name := range c.children {
			if lead = c.runCommand(name, "leader"); lead != "" {
				break
			}
		}
		return lead != ""
	})
	return lead
}

// measureLeaderReplacement sends a signal to the leader, and returns the time until a surviving
// witness has committed a write.
func (c *processCluster) measureLeaderReplacement(lead string, fault syscall.Signal) time.Duration {
	c.t.Helper()
	began := time.Now()
	c.children[lead].signal(c.t, fault)
	var first time.Time
	for name := range c.children {
		if name != lead {
			c.sendCommand(name, "write")
		}
	}
	for name := range c.children {
		if name == lead {
			continue
		}
		var ns int64
		must.Get(fmt.Sscan(c.children[name].awaitLine(c.t, "write:"), &ns))(c.t)
		if at := time.Unix(0, ns); first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first.Sub(began)
}

type childConfig struct {
	Name  string
	Dir   string
	Peers map[string]string
}

// TestChildWitness is the child process for one witness of a processCluster. It executes the
// commands on its standard input.
func TestChildWitness(t *testing.T) {
	arg, ok := strings.CutPrefix(os.Getenv(childEnv), "crew ")
	if !ok {
		t.Skip("runs as a child of another test")
	}
	var o childConfig
	must.NoError(t, json.Unmarshal([]byte(arg), &o))
	r := newRealCluster(t, nil)
	r.dir, r.peers = o.Dir, o.Peers
	n := r.start(o.Name)
	fmt.Println("node is open")
	for {
		var command string
		if _, err := fmt.Scanln(&command); err != nil {
			return // The parent process is gone.
		}
		fmt.Printf("%s: %s\n", command, n.executeCommand(t.Context(), command))
	}
}

// executeCommand executes a command from the parent process, and returns the response. "leader" and
// "term" return those values. "write" retries a write, and returns the time of its success in Unix
// nanoseconds.
func (r *runningNode) executeCommand(ctx context.Context, command string) string {
	switch command {
	case "leader":
		if r.Barrier(ctx) != nil {
			return ""
		}
		name, _ := r.Leader()
		return name
	case "term":
		return fmt.Sprint(r.Term())
	case "write":
		for {
			if _, err := r.Propose(ctx, putCmd("/k", "v", 0)); err == nil {
				return fmt.Sprint(time.Now().UnixNano())
			}
		}
	}
	return "unknown order"
}

// startProcessCluster starts three witnesses in child processes, and waits for a leader.
func startProcessCluster(t *testing.T) *processCluster {
	c := newProcessCluster(t)
	for name := range c.peers {
		c.startProcess(name)
	}
	c.leader()
	return c
}

// benchmarkLeaderReplacement repeatedly sends a signal to the leader and repairs it, and logs how
// long each replacement took. Set QUORATE_ROUNDS to a higher number of rounds for a measurement.
func benchmarkLeaderReplacement(t *testing.T, fault syscall.Signal, repair func(c *processCluster, name string)) {
	markSlow(t)
	c := startProcessCluster(t)
	var took []time.Duration
	for range must.Get(strconv.Atoi(cmp.Or(os.Getenv("QUORATE_ROUNDS"), "3")))(t) {
		lead := c.leader()
		took = append(took, c.measureLeaderReplacement(lead, fault))
		repair(c, lead)
		c.runCommand(lead, "write") // Wait until the repaired witness follows the new leader.
		time.Sleep(time.Second)
	}
	slices.Sort(took)
	load, _ := os.ReadFile("/proc/loadavg")
	p50 := took[len(took)/2].Round(time.Millisecond)
	p90 := took[len(took)*9/10].Round(time.Millisecond)
	longest := took[len(took)-1].Round(time.Millisecond)
	t.Logf("leader %s to first write: n=%d p50=%s p90=%s max=%s, load %.14s; all %v", fault, len(took),
		p50, p90, longest, load, took)
}

// A killed leader is replaced, and its process restarts from its disk.
func TestKilledLeaderIsReplaced(t *testing.T) {
	benchmarkLeaderReplacement(t, syscall.SIGKILL, func(c *processCluster, name string) {
		_ = c.children[name].cmd.Wait()
		c.startProcess(name)
	})
}

// A stopped leader refuses no connections, so the followers must notice its missing heartbeats.
func TestStoppedLeaderIsReplaced(t *testing.T) {
	benchmarkLeaderReplacement(t, syscall.SIGSTOP, func(c *processCluster, name string) {
		c.children[name].signal(t, syscall.SIGCONT)
	})
}

// The leader of a cluster of processes must not change under CPU load. The test only runs if
// QUORATE_DURATION is set, for example to 60s.
func TestSoakNoElectionUnderLoad(t *testing.T) {
	d, err := time.ParseDuration(os.Getenv("QUORATE_DURATION"))
	if err != nil {
		t.Skip("a soak target: set QUORATE_DURATION to a duration")
	}
	c := startProcessCluster(t)
	time.Sleep(2 * time.Second)
	before := c.runCommand("a", "term")
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for range 4 { // These busy loops compete with the witnesses for the CPU.
		go func() {
			for ctx.Err() == nil {
				_ = strings.Repeat("x", 1<<16)
			}
		}()
	}
	<-ctx.Done()
	load, _ := os.ReadFile("/proc/loadavg")
	c.runCommand("a", "write")
	if after := c.runCommand("a", "term"); after != before {
		t.Errorf("term %s became %s in %s, load %s", before, after, d, load)
	} else {
		t.Logf("term %s for %s, load %s", after, d, load)
	}
}
