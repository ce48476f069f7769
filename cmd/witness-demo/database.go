package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/retry"
)

// These are the settings of the simulated clusters, with Patroni's names.
const (
	ttl           = 20 // ttl is in seconds.
	loopWait      = 2 * time.Second
	retryTimeout  = 3 * time.Second
	slowPromotion = 2 * time.Second
	apiPort       = "8008"
	dbPort        = "5432"
)

// member simulates Patroni on one host. Unlike Patroni, it does not step down when it loses the
// witnesses. That is the worst case, in which only synchronous replication prevents split-brain.
type member struct {
	name      string
	scope     string   // scope is the prefix of the cluster's etcd keys.
	addr      string   // addr is the loopback address of the member's host.
	endpoints []string // endpoints are the etcd URLs of the witnesses, in the order in which they are tried.
	storage   storage

	// peers are the other members that can be the primary. Only their names and addresses are used.
	// A primary has exactly one peer, which is its synchronous standby.
	peers []*member
	// isReadReplica is true for a member with Patroni's tags nofailover and nosync. Such a member
	// replicates asynchronously, and never becomes the primary.
	isReadReplica bool

	isCutOff   atomic.Bool   // isCutOff is true while the member's site has no network.
	isSlow     atomic.Bool   // isSlow delays the next promotion, so that the user can watch the failover.
	isHeld     atomic.Bool   // isHeld prevents a promotion until the user allows it.
	lastPulled atomic.Int64  // lastPulled is when the standby last requested rows, in Unix nanoseconds.
	wakeUp     chan struct{} // wakeUp starts the next loop early.
	lease      clientv3.LeaseID
}

// run runs the database, replication and Patroni's loop until ctx ends, which simulates a
// power-off. After a failed request, it switches to the next witness.
func (m *member) run(ctx context.Context) error {
	m.lease = 0 // A new process does not know the old lease.
	stop, err := m.serve(ctx)
	if err != nil {
		return err
	}
	defer stop()
	defer m.storage.demote()
	var replication sync.WaitGroup
	defer replication.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replication.Go(func() { m.replicate(ctx) })
	for i := 0; ctx.Err() == nil; i++ {
		if err := m.useWitness(ctx, m.endpoints[i%len(m.endpoints)]); err != nil {
			return err
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
	return nil
}

// dial connects from the address of the member's host. It fails while the site is cut off.
func (m *member) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if m.isCutOff.Load() {
		return nil, errors.New("the site has no network")
	}
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(m.addr)}}).DialContext(ctx, network, addr)
}

// useWitness runs Patroni's loop against one witness until a request fails. A change of the leader
// key or the failover key starts the next iteration early.
func (m *member) useWitness(ctx context.Context, endpoint string) error {
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return m.dial(ctx, "tcp", addr) }
	cli, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint},
		Logger:      zap.NewNop(),
		Context:     ctx,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	if err != nil {
		return fmt.Errorf("the simulated database %s is down, because it cannot connect to the witnesses: %w",
			m.name, err)
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	defer func() { _ = cli.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, key := range []string{"leader", "failover"} {
		watch.Go(func() {
			for range cli.Watch(ctx, m.scope+key) {
				m.wakeLoop()
			}
		})
	}
	for ctx.Err() == nil && m.runLoop(ctx, cli) == nil {
		select {
		case <-ctx.Done():
		case <-m.wakeUp:
		case <-time.After(loopWait):
		}
	}
	return nil
}

// wakeLoop starts the next iteration of Patroni's loop early. It never blocks.
func (m *member) wakeLoop() {
	select {
	case m.wakeUp <- struct{}{}:
	default:
	}
}

// clusterKeys is what a member reads from the witnesses at the start of a loop.
type clusterKeys struct {
	scope            string
	byName           map[string]*mvccpb.KeyValue
	sync             syncKey
	switchoverTarget string // switchoverTarget is the member that a pending switchover should promote.
}

// syncKey is the value of Patroni's /sync key.
type syncKey struct {
	Leader  string `json:"leader"`
	Standby string `json:"sync_standby"`
}

// loadKeys reads all etcd keys of the cluster, and decodes the /failover and /sync keys.
func (m *member) loadKeys(ctx context.Context, cli *clientv3.Client) (*clusterKeys, error) {
	res, err := cli.Get(ctx, m.scope, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	keys := &clusterKeys{scope: m.scope, byName: map[string]*mvccpb.KeyValue{}}
	for _, kv := range res.Kvs {
		keys.byName[strings.TrimPrefix(string(kv.Key), m.scope)] = kv
	}
	var failover struct {
		Member string `json:"member"`
	}
	// A missing key leaves the zero value.
	_ = json.Unmarshal([]byte(keys.value("failover")), &failover)
	_ = json.Unmarshal([]byte(keys.value("sync")), &keys.sync)
	keys.switchoverTarget = failover.Member
	return keys, nil
}

// value returns the value of a key, or "" if the key does not exist.
func (k *clusterKeys) value(name string) string {
	if kv := k.byName[name]; kv != nil {
		return string(kv.Value)
	}
	return ""
}

// compareAndSwap runs op if the named key has not changed since it was read, and reports whether op
// was run.
func (k *clusterKeys) compareAndSwap(ctx context.Context, cli *clientv3.Client, name string, op clientv3.Op) bool {
	var revision int64
	if kv := k.byName[name]; kv != nil {
		revision = kv.ModRevision
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(k.scope+name), "=", revision)
	res, err := cli.Txn(ctx).If(unchanged).Then(op).Commit()
	return err == nil && res.Succeeded
}

// runLoop runs one iteration of Patroni's loop. The member that holds the leader key acts as the
// primary, unless a switchover names another member. Any other member is a standby, and takes a
// free leader key only if /sync shows that it has all acknowledged commits. runLoop returns an
// error if the witness does not respond.
func (m *member) runLoop(ctx context.Context, cli *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	if err := m.renewLease(ctx, cli); err != nil {
		return err
	}
	keys, err := m.loadKeys(ctx, cli)
	if err != nil {
		return err
	}
	isWanted := keys.switchoverTarget == "" || keys.switchoverTarget == m.name
	leader := keys.value("leader")
	// The target can leave /sync just as the switchover is requested. It could not take over then, so
	// the primary keeps its role until the target is the synchronous standby again.
	canHandOver := !isWanted && keys.sync.Standby == keys.switchoverTarget
	if leader == m.name && !canHandOver {
		m.actAsLeader(ctx, cli, keys)
		return m.reportStatus(ctx, cli)
	}
	m.storage.demote()
	if err := m.reportStatus(ctx, cli); err != nil {
		return err
	}
	hasAllCommits := keys.sync.Leader == "" || keys.sync.Leader == m.name || keys.sync.Standby == m.name
	switch {
	case m.isReadReplica:
	case leader == m.name:
		keys.compareAndSwap(ctx, cli, "leader", clientv3.OpDelete(m.scope+"leader"))
	case keys.byName["initialize"] == nil: // An empty key announces a new database.
		keys.compareAndSwap(ctx, cli, "initialize", clientv3.OpPut(m.scope+"initialize", ""))
		m.wakeLoop()
	case leader == "" && isWanted && hasAllCommits:
		if m.isHeld.Load() {
			return nil
		}
		if m.isSlow.Swap(false) {
			retry.Sleep(ctx, slowPromotion)
		}
		if keys.compareAndSwap(ctx, cli, "leader",
			clientv3.OpPut(m.scope+"leader", m.name, clientv3.WithLease(m.lease))) {
			m.wakeLoop()
		}
	}
	return nil
}

// actAsLeader does the work of the member that holds the leader key. It initializes the cluster,
// promotes the database, and keeps the /sync key consistent with the synchronous standby.
//
// Commits must always wait for the standby that /sync names, or a failover to that standby could
// lose them. A standby is therefore added to the database before it is added to the key, and
// removed from the key before it is removed from the database.
func (m *member) actAsLeader(ctx context.Context, cli *clientv3.Client, keys *clusterKeys) {
	writeSync := func(standby string) bool {
		value := map[string]any{"leader": m.name, "sync_standby": nil}
		if standby != "" {
			value["sync_standby"] = standby
		}
		raw, err := json.Marshal(value)
		return err == nil && keys.compareAndSwap(ctx, cli, "sync", clientv3.OpPut(m.scope+"sync", string(raw)))
	}
	if keys.value("config") == "" {
		const settings = `{"ttl":%d,"loop_wait":%.0f,"retry_timeout":%.0f,"synchronous_mode":true}`
		_, _ = cli.Put(ctx, m.scope+"initialize", "1") // This is the system identifier of the database.
		config := fmt.Sprintf(settings, ttl, loopWait.Seconds(), retryTimeout.Seconds())
		_, _ = cli.Put(ctx, m.scope+"config", config)
	}
	if keys.switchoverTarget == m.name {
		keys.compareAndSwap(ctx, cli, "failover", clientv3.OpDelete(m.scope+"failover")) // The switchover is complete.
	}
	_, isPrimary, _ := m.storage.state()
	isStreaming := time.Since(time.Unix(0, m.lastPulled.Load())) < loopWait
	switch {
	case keys.sync.Leader != m.name:
		if writeSync("") {
			m.lastPulled.Store(0)
			m.storage.promote("")
		}
	case !isPrimary:
		m.storage.promote(keys.sync.Standby)
	case isStreaming && keys.sync.Standby == "":
		m.storage.setSyncStandby(m.peers[0].name)
		if m.storage.awaitStandby(ctx) == nil {
			writeSync(m.peers[0].name)
		}
	case !isStreaming && (keys.sync.Standby == "" || writeSync("")):
		m.storage.setSyncStandby("")
	}
}

// renewLease renews the member's etcd lease, or obtains a new one. If the old lease has expired,
// the member demotes its database first.
func (m *member) renewLease(ctx context.Context, cli *clientv3.Client) error {
	if m.lease != 0 {
		// Only a lease that has really ended is replaced, because the leader key is attached to it.
		if _, err := cli.KeepAliveOnce(ctx, m.lease); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return err
		}
		m.storage.demote()
	}
	grant, err := cli.Grant(ctx, ttl)
	if err != nil {
		return err
	}
	m.lease = grant.ID
	return nil
}

// roleName returns Patroni's name for the role.
func roleName(isPrimary bool) string {
	if isPrimary {
		return "master"
	}
	return "replica"
}

// reportStatus writes the member key. The primary also writes its log position to the /status key.
func (m *member) reportStatus(ctx context.Context, cli *clientv3.Client) error {
	end, isPrimary, _ := m.storage.state()
	if isPrimary {
		_, _ = cli.Put(ctx, m.scope+"status", fmt.Sprintf(`{"optime":%d}`, end.Length))
	}
	doc, err := json.Marshal(map[string]any{
		"role":          roleName(isPrimary),
		"state":         "running",
		"version":       "3.0.2",
		"timeline":      1,
		"xlog_location": end.Length,
		"tags":          map[string]bool{"nofailover": m.isReadReplica, "nosync": m.isReadReplica},
		"api_url":       "http://" + net.JoinHostPort(m.addr, apiPort) + "/patroni",
		"conn_url":      "postgres://" + net.JoinHostPort(m.addr, dbPort) + "/postgres",
	})
	if err != nil {
		return err
	}
	_, err = cli.Put(ctx, m.scope+"members/"+m.name, string(doc), clientv3.WithLease(m.lease))
	return err
}
