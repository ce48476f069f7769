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

// The settings of the simulated cluster, with Patroni's names.
const (
	scopePrefix   = "/service/demo/"
	ttl           = 20 // seconds
	loopWait      = 2 * time.Second
	retryTimeout  = 3 * time.Second
	slowPromotion = 2 * time.Second
	apiPort       = "8008"
	dbPort        = "5432"
)

// member plays the part of Patroni on one host. Unlike Patroni, it does not step down when it loses
// the witnesses. That is the worst case, in which only synchronous replication prevents split-brain.
type member struct {
	name      string
	addr      string   // loopback address of its host
	peer      *member  // the other member of the pair; only its name and address are used
	endpoints []string // etcd URLs of the witnesses, in the order in which they are tried
	storage   storage

	isCutOff   atomic.Bool   // its site has no network
	isSlow     atomic.Bool   // it waits before it takes the leader key, so that a failover can be watched
	lastPulled atomic.Int64  // when the standby last asked for rows, in Unix nanoseconds
	wakeUp     chan struct{} // starts the next loop early
	lease      clientv3.LeaseID
}

// run runs everything on the host until ctx ends, which is a power-off.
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

func (m *member) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if m.isCutOff.Load() {
		return nil, errors.New("the site has no network")
	}
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(m.addr)}}).DialContext(ctx, network, addr)
}

// useWitness runs the loop with one witness until a request fails.
func (m *member) useWitness(ctx context.Context, endpoint string) error {
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return m.dial(ctx, "tcp", addr) }
	cli, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint},
		Logger:      zap.NewNop(),
		Context:     ctx,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	if err != nil {
		return fmt.Errorf("%s cannot connect to the witnesses: %w", m.name, err)
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	defer func() { _ = cli.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, key := range []string{"leader", "failover"} {
		watch.Go(func() {
			for range cli.Watch(ctx, scopePrefix+key) {
				m.wake()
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

func (m *member) wake() {
	select {
	case m.wakeUp <- struct{}{}:
	default:
	}
}

// clusterKeys is what a member reads from the witnesses at the start of a loop.
type clusterKeys struct {
	byName map[string]*mvccpb.KeyValue
	sync   syncKey
	wanted string // the member that a switchover asks for
}

// syncKey is the value of Patroni's /sync key.
type syncKey struct {
	Leader  string `json:"leader"`
	Standby string `json:"sync_standby"`
}

func loadKeys(ctx context.Context, cli *clientv3.Client) (*clusterKeys, error) {
	res, err := cli.Get(ctx, scopePrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	keys := &clusterKeys{byName: map[string]*mvccpb.KeyValue{}}
	for _, kv := range res.Kvs {
		keys.byName[strings.TrimPrefix(string(kv.Key), scopePrefix)] = kv
	}
	var failover struct {
		Member string `json:"member"`
	}
	// A missing key leaves the zero value.
	_ = json.Unmarshal([]byte(keys.value("failover")), &failover)
	_ = json.Unmarshal([]byte(keys.value("sync")), &keys.sync)
	keys.wanted = failover.Member
	return keys, nil
}

func (k *clusterKeys) value(name string) string {
	if kv := k.byName[name]; kv != nil {
		return string(kv.Value)
	}
	return ""
}

// swap runs an operation if a key has not changed since it was read.
func (k *clusterKeys) swap(ctx context.Context, cli *clientv3.Client, name string, op clientv3.Op) bool {
	var revision int64
	if kv := k.byName[name]; kv != nil {
		revision = kv.ModRevision
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(scopePrefix+name), "=", revision)
	res, err := cli.Txn(ctx).If(unchanged).Then(op).Commit()
	return err == nil && res.Succeeded
}

// runLoop is one turn of Patroni's loop. It returns an error if the witness does not respond.
func (m *member) runLoop(ctx context.Context, cli *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	if err := m.renew(ctx, cli); err != nil {
		return err
	}
	keys, err := loadKeys(ctx, cli)
	if err != nil {
		return err
	}
	isWanted := keys.wanted == "" || keys.wanted == m.name
	leader := keys.value("leader")
	if leader == m.name && isWanted {
		m.lead(ctx, cli, keys)
		return m.report(ctx, cli)
	}
	m.storage.demote()
	if err := m.report(ctx, cli); err != nil {
		return err
	}
	hasAllCommits := keys.sync.Leader == "" || keys.sync.Leader == m.name || keys.sync.Standby == m.name
	switch {
	case leader == m.name:
		keys.swap(ctx, cli, "leader", clientv3.OpDelete(scopePrefix+"leader"))
	case keys.byName["initialize"] == nil: // An empty key announces a new database.
		keys.swap(ctx, cli, "initialize", clientv3.OpPut(scopePrefix+"initialize", ""))
		m.wake()
	case leader == "" && isWanted && hasAllCommits:
		if m.isSlow.Swap(false) {
			retry.Sleep(ctx, slowPromotion)
		}
		if keys.swap(ctx, cli, "leader", clientv3.OpPut(scopePrefix+"leader", m.name, clientv3.WithLease(m.lease))) {
			m.wake()
		}
	}
	return nil
}

// lead does the work of the member that has the leader key.
//
// Commits must always wait for the standby that /sync names. So a standby is added to the database
// before it is added to the key, and removed from the key before it is removed from the database.
func (m *member) lead(ctx context.Context, cli *clientv3.Client, keys *clusterKeys) {
	writeSync := func(standby string) bool {
		value := map[string]any{"leader": m.name, "sync_standby": nil}
		if standby != "" {
			value["sync_standby"] = standby
		}
		raw, err := json.Marshal(value)
		return err == nil && keys.swap(ctx, cli, "sync", clientv3.OpPut(scopePrefix+"sync", string(raw)))
	}
	if keys.value("config") == "" {
		const settings = `{"ttl":%d,"loop_wait":%.0f,"retry_timeout":%.0f,"synchronous_mode":true}`
		_, _ = cli.Put(ctx, scopePrefix+"initialize", "1") // This is the system identifier of the database.
		_, _ = cli.Put(ctx, scopePrefix+"config", fmt.Sprintf(settings, ttl, loopWait.Seconds(), retryTimeout.Seconds()))
	}
	if keys.wanted == m.name {
		_, _ = cli.Delete(ctx, scopePrefix+"failover") // The switchover is complete.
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
		m.storage.setSyncStandby(m.peer.name)
		if m.storage.awaitStandby(ctx) == nil {
			writeSync(m.peer.name)
		}
	case !isStreaming && (keys.sync.Standby == "" || writeSync("")):
		m.storage.setSyncStandby("")
	}
}

func (m *member) renew(ctx context.Context, cli *clientv3.Client) error {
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

func role(isPrimary bool) string {
	if isPrimary {
		return "master"
	}
	return "replica"
}

// report writes the member key. The primary also writes its position.
func (m *member) report(ctx context.Context, cli *clientv3.Client) error {
	end, isPrimary, _ := m.storage.state()
	if isPrimary {
		_, _ = cli.Put(ctx, scopePrefix+"status", fmt.Sprintf(`{"optime":%d}`, end.Length))
	}
	doc, err := json.Marshal(map[string]any{
		"role":          role(isPrimary),
		"state":         "running",
		"version":       "3.0.2",
		"timeline":      1,
		"xlog_location": end.Length,
		"api_url":       "http://" + net.JoinHostPort(m.addr, apiPort) + "/patroni",
		"conn_url":      "postgres://" + net.JoinHostPort(m.addr, dbPort) + "/postgres",
	})
	if err != nil {
		return err
	}
	_, err = cli.Put(ctx, scopePrefix+"members/"+m.name, string(doc), clientv3.WithLease(m.lease))
	return err
}
