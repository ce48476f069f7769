//go:build integration

package etcdapi_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/kv"
)

// patroni is a Python process that runs Patroni's own etcd client and executes commands from the
// test.
type patroni struct {
	*testing.T
	in  io.Writer
	out *bufio.Scanner
}

// outcome is the result of one command, or the exception that the command raised.
type outcome struct {
	Result     any     `json:"result"`
	Raised     string  `json:"raised"`
	IsDCSError bool    `json:"is_dcs_error"`
	Seconds    float64 `json:"seconds"`
}

func startPatroni(t *testing.T, name, hosts string, retryTimeout int, login ...string) *patroni {
	t.Helper()
	if _, err := os.Stat("/usr/lib/python3/dist-packages/patroni"); err != nil {
		t.Fatal("Patroni is not installed; run test/install.sh")
	}
	cmd := exec.Command("/usr/bin/python3",
		append([]string{"testdata/patroni_dcs.py", name, hosts, fmt.Sprint(retryTimeout)}, login...)...)
	cmd.Stderr = os.Stderr
	in := must.Get(cmd.StdinPipe())(t)
	out := must.Get(cmd.StdoutPipe())(t)
	startProcess(t, cmd)
	p := &patroni{t, in, bufio.NewScanner(out)}
	p.readOutcome()
	return p
}

func (p *patroni) readOutcome() (o outcome) {
	p.Helper()
	if !p.out.Scan() {
		p.Fatalf("Patroni's process has ended: %v", p.out.Err())
	}
	if err := json.Unmarshal(p.out.Bytes(), &o); err != nil {
		p.Fatalf("%v: %s", err, p.out.Bytes())
	}
	return o
}

func (p *patroni) runCommand(command string) outcome {
	p.Helper()
	must.Get(io.WriteString(p.in, command+"\n"))(p)
	o := p.readOutcome()
	p.Logf("%s: %+v", command, o)
	return o
}

func (p *patroni) wantResult(command string, result any) {
	p.Helper()
	if o := p.runCommand(command); o.Result != result || o.Raised != "" {
		p.Fatalf("%s: %+v, want %v", command, o, result)
	}
}

// wantLeader waits until Patroni's cache, which a watch updates, shows the given leader.
func (p *patroni) wantLeader(name string) {
	p.Helper()
	eventually(p.T, "Patroni sees "+name, func() bool { return p.runCommand("leader").Result == name })
}

// startPrimary starts the Patroni client of pg1, and lets it acquire the leader key.
func startPrimary(t *testing.T, s *server, retryTimeout int, login ...string) *patroni {
	t.Helper()
	p := startPatroni(t, "pg1", s.addr, retryTimeout, login...)
	p.wantResult("acquire", true)
	p.wantLeader("pg1")
	return p
}

const leaderKey = "/service/demo/leader"

// leaderLease returns the lease ID of the leader key, or 0 if the key does not exist.
func leaderLease(s *server) int64 {
	if k := s.backend.Store().Get(leaderKey); k != nil {
		return k.Lease
	}
	return 0
}

func TestPatroniTakesAndRenewsLeadership(t *testing.T) {
	s := startServer(t)
	p := startPrimary(t, s, 10)
	rev := s.backend.Store().Get(leaderKey).ModRevision
	p.wantResult("update", true)
	p.wantResult("touch", true)
	if s.backend.Store().Get(leaderKey).ModRevision != rev {
		t.Fatal("a renewal has rewritten the leader key")
	}
	other := startPatroni(t, "pg2", s.addr, 10)
	other.wantResult("acquire", false) // The response has no `succeeded` field.
}

// The lease of the primary has expired, and its keys are kept until it is fenced. The primary must
// treat that as lost leadership at once, without changing the leader key.
func TestPatroniGivesUpOnADeadLease(t *testing.T) {
	s := startServer(t)
	p := startPrimary(t, s, 10)
	before := s.backend.Store().Get(leaderKey)
	s.backend.markLeaseDead(t, before.Lease)
	// Patroni's loop writes the member key first. The failure of that write must not make Patroni
	// drop its lease.
	lease := p.runCommand("lease").Result
	p.wantResult("touch", false)
	p.wantResult("lease", lease)
	if o := p.runCommand("update"); o.Result != false || o.Raised != "" || o.Seconds > 5 {
		t.Fatalf("update_leader: %+v, want false without retries", o)
	}
	if now := s.backend.Store().Get(leaderKey); now != before {
		t.Fatalf("the leader key has changed: %+v", now)
	}
}

// A primary that returns while it is not being fenced must be able to continue. This happens if the
// fence device is unreachable, or if the failover was blocked through no fault of the primary. The
// primary creates a new lease and puts its own leader key.
func TestPatroniPrimaryResumesDuringABlockedFailover(t *testing.T) {
	s := startServer(t)
	p := startPrimary(t, s, 10)
	before := s.backend.Store().Get(leaderKey)
	s.backend.markLeaseDead(t, before.Lease)
	p.wantResult("update", false) // The fake backend still reports that fencing is in progress.
	s.backend.notFencing.Store(true)
	p.wantResult("update", true)
	if now := s.backend.Store().Get(leaderKey); string(now.Value) != "pg1" || now.Lease == before.Lease {
		t.Fatalf("the leader key is %+v, want pg1 with a new lease", now)
	}
	p.wantResult("touch", true)
}

// A Patroni that was restarted on a host that is being fenced has a new lease, and puts `leader`
// without a compare. It must see the rejection as a failure of the DCS (its configuration store).
// NotFound is the negative control: Patroni 3.x swallows that error and believes that it is the
// leader.
func TestPatroniAndTheRefusedPut(t *testing.T) {
	for _, c := range []struct {
		refusal error // Nil selects the API's response to ErrLeaderKeyProtected.
		lost    bool
	}{{nil, true}, {kv.ErrLeaseNotFound, false}} {
		s := startServer(t)
		startPrimary(t, s, 3)
		lease := leaderLease(s)

		again := startPatroni(t, "pg1", s.addr, 3)
		again.wantLeader("pg1")
		key := leaderKey
		s.backend.refusal = c.refusal
		s.backend.protectedKey.Store(&key)
		o := again.runCommand("update")
		if lost := o.Raised != "" && o.IsDCSError; lost != c.lost {
			t.Fatalf("refused with %v: update_leader: %+v", c.refusal, o)
		}
		if swallowed := again.runCommand("major").Result.(float64) < 4; !c.lost && o.Result != swallowed {
			t.Fatalf("negative control: %+v", o)
		}
		if leaderLease(s) != lease {
			t.Fatal("the put was not refused")
		}
	}
}

// A broken connection makes Patroni 3.0.2 try the next server within its retry timeout.
func TestPatroniLeavesALeaderlessNode(t *testing.T) {
	s1, s2 := startServer(t), startServer(t)
	p := startPatroni(t, "pg1", s1.addr+","+s2.addr, 10)
	p.wantResult("touch", true)
	first, second := s1, s2
	if s1.backend.Store().Len() == 0 {
		first, second = s2, s1
	}
	first.backend.leaderless.Store(true)
	// Two attempts fail first: one times out at the first server, and one uses a lease that the
	// second server does not know.
	eventually(t, "Patroni writes to the other node", func() bool { return p.runCommand("touch").Result == true })
	if second.backend.Store().Len() == 0 {
		t.Fatal("nothing was written to the other node")
	}
}

// Patroni detects that it needs a token, and can then use only the keys of its own cluster.
func TestPatroniWithPassword(t *testing.T) {
	s := startServer(t, withTestUsers())
	p := startPrimary(t, s, 10, "patroni", "secret")
	p.wantResult("update", true)
	p.wantResult("touch", true)
	if o := startPatroni(t, "pg1", s.addr, 10, "other", "secret2").runCommand("acquire"); o.Result == true {
		t.Errorf("the user of another cluster: %+v", o)
	}
}
