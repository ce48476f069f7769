//go:build integration

package etcd

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/quorate/quorate/test/lab"
)

const (
	// killEvery is the time between two kills of the leader.
	killEvery = 10 * time.Second
	kills     = 4
	lockTTL   = 20 // lockTTL is in seconds. A session must survive an election under load.
)

// counterPrefix is the prefix of the counter keys. A counter is incremented by a read and a
// separate write, so only mutual exclusion prevents a lost increment.
const counterPrefix = "/count"

// TestLocksWhileLeadersDie runs clientv3's own Mutex, Election and STM, and Debian's `etcdctl
// lock`, while the leader is killed repeatedly. A lock must never have two holders, and each
// workload must make progress.
func TestLocksWhileLeadersDie(t *testing.T) {
	c := startWitnesses(t, lab.Open(t), lab.WitnessOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	users := map[string]func(context.Context, *lockUser) error{
		"mutex":    useMutex,
		"election": useElection,
		"stm":      useSTM,
	}
	workloads := map[string]*lockWorkload{}
	var work sync.WaitGroup
	for name, use := range users {
		workload := &lockWorkload{c: c, name: name}
		workloads[name] = workload
		for i := range 3 {
			work.Go(func() {
				for ctx.Err() == nil {
					// Each user prefers a different node, and can fall back to the others.
					endpoints := slices.Concat(c.Nodes[i:], c.Nodes[:i])
					workload.runSession(ctx, endpoints, func(u *lockUser) error { return use(ctx, u) })
				}
			})
		}
	}
	shell := &lockWorkload{c: c, name: "etcdctl lock"}
	workloads[shell.name] = shell
	for range 2 {
		work.Go(func() { shell.runEtcdctlLock(ctx) })
	}
	before := map[string]int64{}
	for i := range max(kills, kills*soakRounds()) {
		c.sleep(killEvery / 2)
		c.killLeader(killEvery / 2)
		for name, workload := range workloads {
			now := workload.done.Load()
			if now == before[name] {
				t.Logf("%s: no progress around kill %d", name, i)
			}
			before[name] = now
		}
	}
	c.waitLeader()
	for name, workload := range workloads {
		doneBefore := workload.done.Load()
		lab.WaitFor(t, lab.DefaultTimeout, "progress of "+name+" after the last kill", func() bool {
			return workload.done.Load() != doneBefore
		})
	}
	cancel()
	work.Wait()
	for name, workload := range workloads {
		t.Logf("%s: %d times, %d failures", name, workload.done.Load(), workload.failures.Load())
		if err := workload.lastFailure.Load(); err != nil {
			t.Logf("%s: the last failure: %.300s", name, *err)
		}
	}
	c.checkCounter(workloads)
}

// checkCounter compares the counters with the number of acknowledged increments. An increment whose
// response was lost may also have taken effect.
func (c *cluster) checkCounter(all map[string]*lockWorkload) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cli := c.dial(c.Nodes...)
	for _, name := range []string{"mutex", "stm"} {
		resp, err := cli.Get(ctx, counterPrefix+"/"+name)
		if err != nil {
			c.t.Error(err)
			continue
		}
		n := parseCounter(resp)
		l := all[name]
		if least, most := l.done.Load(), l.done.Load()+l.unknown.Load(); n < least || n > most {
			c.t.Errorf("%s: the counter is %d, but %d steps were acknowledged and %d are of unknown outcome",
				name, n, least, l.unknown.Load())
		}
	}
}

// parseCounter returns the value of a counter key, or 0 if the key does not exist.
func parseCounter(resp *clientv3.GetResponse) int64 {
	if len(resp.Kvs) == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(string(resp.Kvs[0].Value), 10, 64) // The test itself wrote this number.
	return n
}

// lockWorkload holds the shared statistics of all users of one kind of lock.
type lockWorkload struct {
	c    *cluster
	name string

	// done counts the acknowledged steps under the lock, and unknown those without a response.
	done, unknown atomic.Int64
	holders       atomic.Int32
	failures      atomic.Int64
	lastFailure   atomic.Pointer[error] // lastFailure is only logged.
}

// lockUser is one client that uses a lock within an etcd session.
type lockUser struct {
	*lockWorkload
	cli     *clientv3.Client
	session *concurrency.Session
}

// runSession opens an etcd session on the nodes in order, and calls use repeatedly until the
// session expires or ctx is canceled. It counts the errors of use as failures.
func (l *lockWorkload) runSession(ctx context.Context, order []*lab.Node, use func(*lockUser) error) {
	cli := l.c.dial(order...)
	defer cli.Close()
	s, err := concurrency.NewSession(cli, concurrency.WithTTL(lockTTL), concurrency.WithContext(ctx))
	if err != nil {
		l.c.sleep(200 * time.Millisecond)
		return
	}
	u := &lockUser{lockWorkload: l, cli: cli, session: s}
	for ctx.Err() == nil {
		select {
		case <-s.Done():
			return
		default:
		}
		if err := use(u); err != nil && ctx.Err() == nil {
			l.failures.Add(1)
			l.lastFailure.Store(&err)
			l.c.sleep(100 * time.Millisecond)
		}
	}
	_ = s.Close() // If this fails, the lease expires automatically.
}

// runAsHolder runs f while this user believes that it alone holds the lock. It fails the test if
// another user is inside at the same time. A user whose session has expired knows that it holds
// nothing, so two holders with live sessions are a violation.
func (u *lockUser) runAsHolder(f func()) {
	if n := u.holders.Add(1); n != 1 {
		u.c.t.Errorf("%s: %d holders at once", u.name, n)
	}
	f()
	u.holders.Add(-1)
}

// incrementCounter adds one to the counter by a read and a separate write. The write is conditional
// on owner, which proves that the lock is still held, as a fencing token would.
func (u *lockUser) incrementCounter(ctx context.Context, owner clientv3.Cmp) {
	key := counterPrefix + "/" + u.name
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	resp, err := u.cli.Get(ctx, key)
	if err != nil {
		return
	}
	txn, err := u.cli.Txn(ctx).If(owner).Then(clientv3.OpPut(key, strconv.FormatInt(parseCounter(resp)+1, 10))).Commit()
	switch {
	case err != nil:
		u.unknown.Add(1)
	case txn.Succeeded:
		u.done.Add(1)
	}
}

// useMutex acquires the mutex, increments its counter and releases the mutex.
func useMutex(ctx context.Context, u *lockUser) error {
	m := concurrency.NewMutex(u.session, "/mutex")
	if err := m.Lock(ctx); err != nil {
		return err
	}
	u.runAsHolder(func() { u.incrementCounter(context.WithoutCancel(ctx), m.IsOwner()) })
	return releaseWithRetries(ctx, m.Unlock)
}

// useElection campaigns until the user is elected, checks that the store reports it as the leader,
// and resigns.
func useElection(ctx context.Context, u *lockUser) error {
	e := concurrency.NewElection(u.session, "/election")
	if err := e.Campaign(ctx, strconv.FormatInt(int64(u.session.Lease()), 16)); err != nil {
		return err
	}
	u.runAsHolder(func() {
		call, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		resp, err := e.Leader(call)
		switch {
		case err != nil:
		case string(resp.Kvs[0].Value) != strconv.FormatInt(int64(u.session.Lease()), 16):
			u.c.t.Errorf("election: %x was elected, but the leader is %s", u.session.Lease(), resp.Kvs[0].Value)
		default:
			u.done.Add(1)
		}
	})
	return releaseWithRetries(ctx, e.Resign)
}

// useSTM moves an amount between two accounts in one STM transaction, and increments a counter. The
// sum of the accounts must stay zero.
func useSTM(ctx context.Context, u *lockUser) error {
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	key := counterPrefix + "/stm"
	_, err := concurrency.NewSTM(u.cli, func(s concurrency.STM) error {
		a, _ := strconv.Atoi(s.Get("/account/a")) // A missing key counts as 0.
		b, _ := strconv.Atoi(s.Get("/account/b"))
		if a+b != 0 {
			u.c.t.Errorf("stm: the accounts are %d and %d", a, b)
		}
		n, _ := strconv.Atoi(s.Get(key))
		s.Put("/account/a", strconv.Itoa(a+n))
		s.Put("/account/b", strconv.Itoa(b-n))
		s.Put(key, strconv.Itoa(n+1))
		return nil
	}, concurrency.WithIsolation(concurrency.SerializableSnapshot), concurrency.WithAbortContext(call))
	if err != nil {
		u.unknown.Add(1)
		return err
	}
	u.done.Add(1)
	u.c.sleep(5 * time.Millisecond)
	return nil
}

// releaseWithRetries calls release until it succeeds or ctx is canceled. A lock whose release was
// lost would stay held until the session expires.
func releaseWithRetries(ctx context.Context, release func(context.Context) error) error {
	for {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		err := release(call)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// runEtcdctlLock repeatedly takes a lock with Debian's etcdctl, until ctx is canceled. Under the
// lock, it creates and removes a directory. If the directory already exists, another process holds
// the lock too.
func (l *lockWorkload) runEtcdctlLock(ctx context.Context) {
	dir := filepath.Join(l.c.Lab.DataDir(), "locked")
	for ctx.Err() == nil {
		out, err := l.c.Client.Exec(ctx, lab.Command{
			Env: []string{"ETCDCTL_API=3"},
			Argv: []string{
				"/usr/bin/etcdctl",
				"--endpoints",
				strings.Join(l.c.Addrs(lab.EtcdPort), ","),
				"lock",
				"--ttl",
				strconv.Itoa(lockTTL),
				"--",
				"shell",
				"sh",
				"-c",
				"mkdir " + dir + " || { echo BROKEN; exit; }; sleep 0.1; rmdir " + dir + "; echo HELD",
			},
		})
		switch {
		case strings.Contains(out, "BROKEN"):
			l.c.t.Errorf("etcdctl lock: two holders at once: %s", out)
		case strings.Contains(out, "HELD"):
			l.done.Add(1)
		case ctx.Err() == nil:
			l.failures.Add(1)
			l.lastFailure.Store(&err)
			l.c.sleep(200 * time.Millisecond)
		}
	}
}
