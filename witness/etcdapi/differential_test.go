//go:build integration

package etcdapi_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

var seed = flag.Uint64("seed", 0, "seed of TestDifferential; 0 picks one and prints it")

const (
	differentialOps    = 200_000 // differentialOps is the total for all shards. The flag -ops overrides it.
	differentialShards = 6
)

// TestDifferential sends the same random requests to a real etcd and to our server over the
// network. It compares every field of every response, and the events of open watches. Each shard
// has its own etcd process.
//
// These cases are excluded, because etcd's behavior is unspecified or wrong:
//
//   - the order of keys with equal sort values, for more than twelve elements
//   - an open-ended delete that overlaps a put in the same transaction
//   - deletions at the compacted revision (etcd#18089)
//   - unknown sort orders, which etcd rejects only since 3.5
//   - progress requests, to which etcd 3.4 responds too early
func TestDifferential(t *testing.T) {
	ops := *operations
	if os.Getenv("QUORATE_SAMPLE") != "" {
		ops /= 10 // The CI sample has a time limit.
	}
	n := *seed
	if n == 0 {
		n = rand.Uint64()
	}
	t.Logf("to repeat: -seed %d", n)
	var pairs []*serverPair
	for shard := range differentialShards {
		pairs = append(pairs, newPair(t, n, uint64(shard), startServer(t).dialGRPC()))
	}
	var g errgroup.Group
	for shard, p := range pairs {
		g.Go(func() error {
			if err := p.run(ops / differentialShards); err != nil {
				return fmt.Errorf("seed %d, shard %d: %w", n, shard, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
	var requests, refused, events int
	for _, p := range pairs {
		requests += p.step
		refused += p.refused
		events += p.events
	}
	t.Logf("%d requests compared, %d of them refused by both, and %d events of watches", requests, refused, events)
}

// TestDifferentialSeesABrokenRule is the negative control. The comparison must detect a server that
// breaks one rule of etcd.
func TestDifferentialSeesABrokenRule(t *testing.T) {
	for name, broken := range brokenRules {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, 1, 0, dialWithBrokenRule(t, startServer(t).addr, broken))
			err := p.run(20_000)
			if err == nil {
				t.Fatalf("not noticed in %d requests", p.step)
			}
			t.Logf("noticed at request %d: %.120s", p.step, err)
		})
	}
}

// peer holds the clients for one of the two compared servers.
type peer struct {
	kv       pb.KVClient
	lease    pb.LeaseClient
	watch    pb.WatchClient
	renew    pb.Lease_LeaseKeepAliveClient
	recorder *watchRecorder
}

func newPeer(t *testing.T, conn *grpc.ClientConn) *peer {
	p := &peer{kv: pb.NewKVClient(conn), lease: pb.NewLeaseClient(conn), watch: pb.NewWatchClient(conn)}
	p.renew = must.Get(p.lease.LeaseKeepAlive(t.Context()))(t)
	return p
}

// serverPair is a real etcd and our server, which receive the same requests.
type serverPair struct {
	*testing.T
	random     *rand.Rand
	etcd, ours *peer

	rev, compacted int64 // rev and compacted are the current and the compacted revision.
	step           int   // step counts the requests.
	refused        int   // refused counts the requests that both servers rejected with the same error.
	events         int   // events counts the compared watch events.
}

func newPair(t *testing.T, seed, shard uint64, ours *grpc.ClientConn) *serverPair {
	return &serverPair{
		T:      t,
		random: rand.New(rand.NewPCG(seed, shard)),
		etcd:   newPeer(t, startEtcd(t)),
		ours:   newPeer(t, ours),
		rev:    1,
	}
}

// run sends the given number of random requests, and returns an error at the first difference
// between the servers.
func (p *serverPair) run(requests int) error {
	for p.step < requests {
		if err := p.compareRandomRequest(); err != nil {
			return fmt.Errorf("request %d: %w", p.step, err)
		}
	}
	return p.compareEvents()
}

// compareRandomRequest sends one random request to both servers and compares the responses. In 1%
// of the calls, it compares the watch events and compacts both servers instead.
func (p *serverPair) compareRandomRequest() error {
	switch n := p.random.IntN(1000); {
	case n < 330:
		return compareCall(p, p.randomTxn(2), p.etcd.kv.Txn, p.ours.kv.Txn)
	case n < 560:
		return compareCall(p, p.randomRange(), p.etcd.kv.Range, p.ours.kv.Range)
	case n < 660:
		return compareCall(p, p.randomPut(), p.etcd.kv.Put, p.ours.kv.Put)
	case n < 720:
		return compareCall(p, p.randomDelete(), p.etcd.kv.DeleteRange, p.ours.kv.DeleteRange)
	case n < 780:
		return compareCall(p, p.randomGrant(), p.etcd.lease.LeaseGrant, p.ours.lease.LeaseGrant)
	case n < 820:
		return compareCall(p, &pb.LeaseRevokeRequest{ID: p.randomLeaseID()}, p.etcd.lease.LeaseRevoke,
			p.ours.lease.LeaseRevoke)
	case n < 860:
		r := &pb.LeaseTimeToLiveRequest{ID: p.randomLeaseID(), Keys: p.random.IntN(2) == 0}
		return compareCall(p, r, p.etcd.lease.LeaseTimeToLive, p.ours.lease.LeaseTimeToLive)
	case n < 880:
		return compareCall(p, &pb.LeaseLeasesRequest{}, p.etcd.lease.LeaseLeases, p.ours.lease.LeaseLeases)
	case n < 960:
		return compareCall(p, &pb.LeaseKeepAliveRequest{ID: p.randomLeaseID()}, p.etcd.keepAlive, p.ours.keepAlive)
	case n < 990:
		return compareCall(p, &pb.TxnRequest{Success: []*pb.RequestOp{p.randomWriteOp()}}, p.etcd.kv.Txn, p.ours.kv.Txn)
	}
	if err := p.compareEvents(); err != nil { // Compare the events before the compaction discards them.
		return err
	}
	if err := p.compareCompact(); err != nil {
		return err
	}
	return p.continueOrReopenWatches()
}

// compareCall sends a request to both servers concurrently. It returns an error if the responses
// differ, or if the errors differ in code or text.
func compareCall[Req proto.Message, Res responseWithHeader](
	p *serverPair, req Req, askEtcd, askOurs func(context.Context, Req, ...grpc.CallOption) (Res, error),
) error {
	p.step++
	var etcd Res
	var asking errgroup.Group
	asking.Go(func() (err error) {
		etcd, err = askEtcd(p.Context(), req)
		return err
	})
	ours, err := askOurs(p.Context(), req)
	etcdStatus := status.Convert(asking.Wait())
	ourStatus := status.Convert(err)
	if etcdStatus.Code() != ourStatus.Code() || etcdStatus.Message() != ourStatus.Message() {
		request := formatMessage(req)
		return fmt.Errorf("etcd returned %q %s, but Quorate returned %q %s for\n%s",
			etcdStatus.Message(), etcdStatus.Code(), ourStatus.Message(), ourStatus.Code(), request)
	}
	if err != nil {
		p.refused++
		return nil
	}
	return p.compareResponses(req, etcd, ours)
}

// responseWithHeader is any etcd response.
type responseWithHeader interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// compareResponses returns an error if two responses differ. It ignores the IDs of the servers, the
// Raft term, the elapsed part of a TTL, and the order of leases and of their keys.
func (p *serverPair) compareResponses(req proto.Message, etcd, ours responseWithHeader) error {
	for _, m := range [...]responseWithHeader{etcd, ours} {
		h := m.GetHeader()
		if h.GetClusterId() == 0 || h.MemberId == 0 || h.RaftTerm == 0 { // GetClusterId returns 0 for a nil header.
			return fmt.Errorf("no header in\n%s", formatMessage(m))
		}
		h.ClusterId = 0
		h.MemberId = 0
		h.RaftTerm = 0
		if res, is := m.(*pb.LeaseTimeToLiveResponse); is {
			slices.SortFunc(res.Keys, bytes.Compare) // etcd returns the keys in no fixed order.
			if res.TTL > 0 && res.TTL <= res.GrantedTTL {
				res.TTL = res.GrantedTTL // The elapsed time differs between the servers.
			}
		}
	}
	if res, is := etcd.(*pb.LeaseLeasesResponse); is {
		// etcd sorts the leases by expiry.
		slices.SortFunc(res.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	if !proto.Equal(etcd, ours) {
		return fmt.Errorf("for\n%s\netcd returned\n%s\nbut Quorate returned\n%s",
			formatMessage(req), formatMessage(etcd), formatMessage(ours))
	}
	p.rev = max(p.rev, ours.GetHeader().Revision)
	return nil
}

// keepAlive performs one renewal on the shared stream, with the signature of a unary call.
func (s *peer) keepAlive(
	_ context.Context, r *pb.LeaseKeepAliveRequest, _ ...grpc.CallOption,
) (*pb.LeaseKeepAliveResponse, error) {
	if err := s.renew.Send(r); err != nil {
		return nil, err
	}
	return s.renew.Recv()
}

// compareCompact compacts both servers at a random revision near the current one, and records that
// revision if they accept it.
func (p *serverPair) compareCompact() error {
	r, refused := &pb.CompactionRequest{Revision: 1 + max(0, p.rev-20) + p.random.Int64N(24)}, p.refused
	err := compareCall(p, r, p.etcd.kv.Compact, p.ours.kv.Compact)
	if p.refused == refused {
		p.compacted = r.Revision
	}
	return err
}

// startEtcd runs a real etcd on loopback until the test ends.
func startEtcd(t *testing.T) *grpc.ClientConn {
	t.Helper()
	bin, err := exec.LookPath("etcd")
	if err != nil {
		t.Fatal("etcd is not installed; run test/install.sh")
	}
	client, peer := ports.Addr(t), ports.Addr(t)
	dir := t.TempDir()
	out := must.Get(os.Create(filepath.Join(dir, "log")))(t)
	cmd := exec.Command(bin, "--name", "e1", "--data-dir", filepath.Join(dir, "data"), "--unsafe-no-fsync",
		"--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client,
		"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer,
		"--initial-cluster", "e1=http://"+peer, "--log-level", "error")
	cmd.Stdout, cmd.Stderr = out, out
	t.Cleanup(func() { _ = out.Close() })
	startProcess(t, cmd)
	conn := dial(t, client)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("x")}, grpc.WaitForReady(true)); err !=
		nil {
		log, _ := os.ReadFile(out.Name())
		t.Fatalf("etcd does not answer: %v\n%s", err, log)
	}
	return conn
}

func formatMessage(m proto.Message) string {
	return prototext.MarshalOptions{Multiline: true, Indent: " "}.Format(m)
}

var operations = flag.Int("ops", differentialOps, "the number of operations in the differential test")
