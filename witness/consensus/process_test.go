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

// The tests of this file stop and kill real processes: in a bubble nobody can be paused.

const childEnv = "QUORATE_NODE_TEST_CHILD"

// child runs one test of this binary in a process of its own.
type child struct {
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Scanner
}

func startChild(t *testing.T, test, arg string) *child {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+test+"$", "-test.v")
	cmd.Env = append(os.Environ(), childEnv+"="+arg, "TMPDIR="+t.TempDir()) // what it leaves when it is killed goes with us
	cmd.Stderr = os.Stderr
	in, out := must.Get(cmd.StdinPipe())(t), must.Get(cmd.StdoutPipe())(t)
	must.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &child{cmd: cmd, in: in, out: bufio.NewScanner(out)}
}

// line waits for a line of the child that begins with prefix.
func (c *child) line(t *testing.T, prefix string) string {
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

// A whole cluster that is frozen for longer than a TTL, as when its host is
// suspended, has to give the lease its full time again: its renewals were
// frozen, too. With one node no election gets in between, and only the watch
// of the lease loop over itself saves the lease.
func TestFrozenClusterExpiresNothing(t *testing.T) {
	slow(t)
	for _, nodes := range []string{"a", "a b c"} {
		t.Run(nodes, func(t *testing.T) {
			t.Parallel() // it waits
			c := startChild(t, "TestChildFrozenCluster", "cluster "+nodes)
			c.line(t, "lease is granted")
			c.signal(t, syscall.SIGSTOP)
			time.Sleep(5 * time.Second) // longer than the TTL of 3 s; not a bound on anything
			c.signal(t, syscall.SIGCONT)
			var ms int
			must.Get(fmt.Sscan(c.line(t, "lease ended after ms:"), &ms))(t)
			if ms < 2900 { // the child sees its own resumption up to one look late
				t.Errorf("lease of 3 s ended %d ms after the cluster was resumed", ms)
			}
		})
	}
}

// TestChildFrozenCluster is the process that is frozen.
func TestChildFrozenCluster(t *testing.T) {
	names, ok := strings.CutPrefix(os.Getenv(childEnv), "cluster ")
	if !ok {
		t.Skip("runs as a child of another test")
	}
	r := newReal(t, nil, strings.Fields(names)...)
	grant(t, r.leader().Node, 1, 3)
	if err := r.live["a"].Barrier(t.Context()); err != nil { // or it may not show the lease yet
		t.Fatal(err)
	}
	if ttl, err := r.live["a"].KeepAlive(t.Context(), 1); ttl != 3 || err != nil { // so that it has a deadline
		t.Fatal(ttl, err)
	}
	last, resumed := time.Now(), time.Time{}
	fmt.Println("lease is granted") // the pause may begin here
	for {
		time.Sleep(5 * time.Millisecond)
		now := time.Now()
		if resumed.IsZero() && now.Sub(last) > 4*time.Second {
			resumed = now
		}
		last = now
		if !r.live["a"].hasLease(1) {
			if resumed.IsZero() {
				t.Fatal("the lease ended before the pause was over")
			}
			fmt.Println("lease ended after ms:", now.Sub(resumed).Milliseconds())
			return
		}
	}
}

// A leader that is stopped and comes back must not end a lease that was renewed
// elsewhere, nor answer a renewal from its old life.
func TestPausedLeaderEndsNoLease(t *testing.T) {
	slow(t)
	for _, length := range []time.Duration{300 * time.Millisecond, time.Second, 6 * time.Second} {
		t.Run(length.String(), func(t *testing.T) {
			t.Parallel()
			r := newCrew(t)
			a, b, c := r.start("a"), r.start("b"), r.spawn("c")
			until(t, "the child leads", func() bool {
				_ = a.TransferLeadership(t.Context(), "c")
				name, _ := a.Leader()
				return name == "c"
			})
			grant(t, b.Node, 1, 3)
			done, stop := background(t.Context(), func(ctx context.Context) { keepRenewing(ctx, t, b.Node) })
			c.signal(t, syscall.SIGSTOP)
			time.Sleep(length)
			c.signal(t, syscall.SIGCONT)
			time.Sleep(3500 * time.Millisecond) // an expiry from its old life would show within a TTL
			stop()
			<-done
		})
	}
}

// slow marks a test that waits for seconds.
func slow(t *testing.T) {
	if testing.Short() {
		t.Skip("stops processes for seconds")
	}
	t.Parallel()
}

// keepRenewing keeps lease 1 alive and reports if it is ever gone.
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

// crew is a cluster whose witnesses may be child processes, each with its log on the disk.
type crew struct {
	*lab
	children map[string]*child
}

func newCrew(t *testing.T) *crew {
	c := &crew{lab: newReal(t, nil), children: map[string]*child{}}
	for _, name := range abc {
		c.peers[name] = ports.Addr(t)
	}
	return c
}

// spawn starts a witness in a process of its own.
func (c *crew) spawn(name string) *child {
	c.t.Helper()
	arg := must.Get(json.Marshal(crewOrders{Name: name, Dir: c.dir, Peers: c.peers}))(c.t)
	c.children[name] = startChild(c.t, "TestChildCrewman", "crew "+string(arg))
	c.children[name].line(c.t, "node is open")
	return c.children[name]
}

// tell sends an order and waits for the answer.
func (c *crew) tell(name, order string) string {
	c.t.Helper()
	c.order(name, order)
	return c.children[name].line(c.t, order+":")
}

func (c *crew) order(name, order string) {
	c.t.Helper()
	must.Get(fmt.Fprintln(c.children[name].in, order))(c.t)
}

// leader waits until a witness knows who leads: on a busy machine there may be nobody for a while.
func (c *crew) leader() (lead string) {
	c.t.Helper()
	until(c.t, "there is a leader", func() bool {
		for name := range c.children {
			if lead = c.tell(name, "leader"); lead != "" {
				break
			}
		}
		return lead != ""
	})
	return lead
}

// replaced breaks the leader and returns how long it took until a survivor had a
// write confirmed.
func (c *crew) replaced(lead string, fault syscall.Signal) time.Duration {
	c.t.Helper()
	began := time.Now()
	c.children[lead].signal(c.t, fault)
	var first time.Time
	for name := range c.children {
		if name != lead {
			c.order(name, "write")
		}
	}
	for name := range c.children {
		if name == lead {
			continue
		}
		var ns int64
		must.Get(fmt.Sscan(c.children[name].line(c.t, "write:"), &ns))(c.t)
		if at := time.Unix(0, ns); first.IsZero() || at.Before(first) {
			first = at
		}
	}
	return first.Sub(began)
}

type crewOrders struct {
	Name  string
	Dir   string
	Peers map[string]string
}

// TestChildCrewman is one witness; it does what it is told on its standard input.
func TestChildCrewman(t *testing.T) {
	arg, ok := strings.CutPrefix(os.Getenv(childEnv), "crew ")
	if !ok {
		t.Skip("runs as a child of another test")
	}
	var o crewOrders
	must.NoError(t, json.Unmarshal([]byte(arg), &o))
	r := newReal(t, nil)
	r.dir, r.peers = o.Dir, o.Peers
	n := r.start(o.Name)
	fmt.Println("node is open")
	for {
		var order string
		if _, err := fmt.Scanln(&order); err != nil {
			return // the parent is gone
		}
		fmt.Printf("%s: %s\n", order, n.obey(t.Context(), order))
	}
}

func (r *running) obey(ctx context.Context, order string) string {
	switch order {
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

func settledCrew(t *testing.T) *crew {
	c := newCrew(t)
	for name := range c.peers {
		c.spawn(name)
	}
	c.leader()
	return c
}

// replaces breaks the leader and mends it some times, QUORATE_ROUNDS for a measurement.
func replaces(t *testing.T, fault syscall.Signal, mend func(c *crew, name string)) {
	slow(t)
	c := settledCrew(t)
	var took []time.Duration
	for range must.Get(strconv.Atoi(cmp.Or(os.Getenv("QUORATE_ROUNDS"), "3")))(t) {
		lead := c.leader()
		took = append(took, c.replaced(lead, fault))
		mend(c, lead)
		c.tell(lead, "write") // it follows again
		time.Sleep(time.Second)
	}
	slices.Sort(took)
	load, _ := os.ReadFile("/proc/loadavg")
	t.Logf("leader %s to first write: n=%d p50=%s p90=%s max=%s, load %.14s; all %v", fault, len(took),
		took[len(took)/2].Round(time.Millisecond), took[len(took)*9/10].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), load, took)
}

// A killed leader is replaced, and its process comes back from its disk.
func TestKilledLeaderIsReplaced(t *testing.T) {
	replaces(t, syscall.SIGKILL, func(c *crew, name string) {
		_ = c.children[name].cmd.Wait()
		c.spawn(name)
	})
}

// A stopped leader refuses nothing: its silence has to be noticed.
func TestStoppedLeaderIsReplaced(t *testing.T) {
	replaces(t, syscall.SIGSTOP, func(c *crew, name string) { c.children[name].signal(t, syscall.SIGCONT) })
}

// QUORATE_DURATION=60s keeps a cluster of processes under processor load for that
// long: nothing may change leaders.
func TestSoakNoElectionUnderLoad(t *testing.T) {
	d, err := time.ParseDuration(os.Getenv("QUORATE_DURATION"))
	if err != nil {
		t.Skip("a soak target: set QUORATE_DURATION to a duration")
	}
	c := settledCrew(t)
	time.Sleep(2 * time.Second)
	before := c.tell("a", "term")
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for range 4 { // burners share the processors with the witnesses
		go func() {
			for ctx.Err() == nil {
				_ = strings.Repeat("x", 1<<16)
			}
		}()
	}
	<-ctx.Done()
	load, _ := os.ReadFile("/proc/loadavg")
	c.tell("a", "write")
	if after := c.tell("a", "term"); after != before {
		t.Errorf("term %s became %s in %s, load %s", before, after, d, load)
	} else {
		t.Logf("term %s for %s, load %s", after, d, load)
	}
}
