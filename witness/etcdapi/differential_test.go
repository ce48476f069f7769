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
	differentialOps    = 200_000 // of all shards; -ops overrides it
	differentialShards = 6
)

// TestDifferential sends the same random requests to a real etcd and to ours, over
// the wire, and compares every field of every reply, and the events of watches that
// are open meanwhile. Each shard has an etcd process of its own.
//
// What is left out on purpose, because etcd leaves it open or is wrong: the order of
// keys that are equal in what is sorted by (more than twelve elements), a delete from
// a key on that meets a put in one transaction, deletions at the compacted revision
// (etcd#18089), unknown sort orders (refused since 3.5 only), and progress on request (etcd 3.4 sends it too early).
func TestDifferential(t *testing.T) {
	ops := *operations
	n := cmp.Or(*seed, rand.Uint64())
	t.Logf("to repeat: -seed %d", n)
	var pairs []*pair
	for shard := range differentialShards {
		pairs = append(pairs, newPair(t, n, uint64(shard), start(t).dial()))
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
		requests, refused, events = requests+p.step, refused+p.refused, events+p.events
	}
	t.Logf("%d requests compared, %d of them refused by both, and %d events of watches", requests, refused, events)
}

// TestDifferentialSeesABrokenRule is the negative control: a server of ours that
// breaks one rule of etcd must be found out.
func TestDifferentialSeesABrokenRule(t *testing.T) {
	for name, broken := range brokenRules {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, 1, 0, bend(t, start(t).addr, broken))
			err := p.run(20_000)
			if err == nil {
				t.Fatalf("not noticed in %d requests", p.step)
			}
			t.Logf("noticed at request %d: %.120s", p.step, err)
		})
	}
}

// peer is one of the two servers.
type peer struct {
	kv     pb.KVClient
	lease  pb.LeaseClient
	watch  pb.WatchClient
	renew  pb.Lease_LeaseKeepAliveClient
	follow *follower
}

func newPeer(t *testing.T, conn *grpc.ClientConn) *peer {
	p := &peer{kv: pb.NewKVClient(conn), lease: pb.NewLeaseClient(conn), watch: pb.NewWatchClient(conn)}
	p.renew = must.Get(p.lease.LeaseKeepAlive(t.Context()))(t)
	return p
}

// pair is the two servers that are given the same requests.
type pair struct {
	*testing.T
	r          *rand.Rand
	etcd, ours *peer

	rev, compacted int64 // from the replies
	step           int   // requests so far
	refused        int   // with the same error
	events         int   // of watches
}

func newPair(t *testing.T, seed, shard uint64, ours *grpc.ClientConn) *pair {
	return &pair{T: t, r: rand.New(rand.NewPCG(seed, shard)), etcd: newPeer(t, startEtcd(t)), ours: newPeer(t, ours), rev: 1}
}

// run sends requests until one is answered differently.
func (p *pair) run(requests int) error {
	for p.step < requests {
		if err := p.one(); err != nil {
			return fmt.Errorf("request %d: %w", p.step, err)
		}
	}
	return p.compareEvents()
}

func (p *pair) one() error {
	switch n := p.r.IntN(1000); {
	case n < 330:
		return both(p, p.txn(2), p.etcd.kv.Txn, p.ours.kv.Txn)
	case n < 560:
		return both(p, p.rangeRequest(), p.etcd.kv.Range, p.ours.kv.Range)
	case n < 660:
		return both(p, p.put(), p.etcd.kv.Put, p.ours.kv.Put)
	case n < 720:
		return both(p, p.delete(), p.etcd.kv.DeleteRange, p.ours.kv.DeleteRange)
	case n < 780:
		return both(p, p.grant(), p.etcd.lease.LeaseGrant, p.ours.lease.LeaseGrant)
	case n < 820:
		return both(p, &pb.LeaseRevokeRequest{ID: p.leaseID()}, p.etcd.lease.LeaseRevoke, p.ours.lease.LeaseRevoke)
	case n < 860:
		r := &pb.LeaseTimeToLiveRequest{ID: p.leaseID(), Keys: p.r.IntN(2) == 0}
		return both(p, r, p.etcd.lease.LeaseTimeToLive, p.ours.lease.LeaseTimeToLive)
	case n < 880:
		return both(p, &pb.LeaseLeasesRequest{}, p.etcd.lease.LeaseLeases, p.ours.lease.LeaseLeases)
	case n < 960:
		return both(p, &pb.LeaseKeepAliveRequest{ID: p.leaseID()}, p.etcd.keepAlive, p.ours.keepAlive)
	case n < 990:
		return both(p, &pb.TxnRequest{Success: []*pb.RequestOp{p.write()}}, p.etcd.kv.Txn, p.ours.kv.Txn)
	}
	if err := p.compareEvents(); err != nil { // what is about to be forgotten
		return err
	}
	if err := p.compareCompact(); err != nil {
		return err
	}
	return p.goOn()
}

// both sends a request to the two servers at once, and compares the replies, or the errors by
// code and text.
func both[Req proto.Message, Res headed](p *pair, req Req, askEtcd, askOurs func(context.Context, Req, ...grpc.CallOption) (Res, error)) error {
	p.step++
	var etcd Res
	var asking errgroup.Group
	asking.Go(func() (err error) {
		etcd, err = askEtcd(p.Context(), req)
		return err
	})
	ours, err := askOurs(p.Context(), req)
	a, b := status.Convert(asking.Wait()), status.Convert(err)
	if a.Code() != b.Code() || a.Message() != b.Message() {
		return fmt.Errorf("etcd says %q %s, we say %q %s to\n%s", a.Message(), a.Code(), b.Message(), b.Code(), show(req))
	}
	if err != nil {
		p.refused++
		return nil
	}
	return p.same(req, etcd, ours)
}

// headed is a reply with a header.
type headed interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// same compares two replies, but for who sent them and in which term.
func (p *pair) same(req proto.Message, etcd, ours headed) error {
	for _, m := range [...]headed{etcd, ours} {
		h := m.GetHeader()
		if h == nil || h.ClusterId == 0 || h.MemberId == 0 || h.RaftTerm == 0 {
			return fmt.Errorf("no header in\n%s", show(m))
		}
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
		if res, is := m.(*pb.LeaseTimeToLiveResponse); is {
			slices.SortFunc(res.Keys, bytes.Compare) // etcd has no order
			if res.TTL > 0 && res.TTL <= res.GrantedTTL {
				res.TTL = res.GrantedTTL // some of it has passed
			}
		}
	}
	if res, is := etcd.(*pb.LeaseLeasesResponse); is {
		slices.SortFunc(res.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) }) // by expiry
	}
	if !proto.Equal(etcd, ours) {
		return fmt.Errorf("to\n%s\netcd says\n%s\nwe say\n%s", show(req), show(etcd), show(ours))
	}
	p.rev = max(p.rev, ours.GetHeader().Revision)
	return nil
}

func (s *peer) keepAlive(_ context.Context, r *pb.LeaseKeepAliveRequest, _ ...grpc.CallOption) (*pb.LeaseKeepAliveResponse, error) {
	if err := s.renew.Send(r); err != nil {
		return nil, err
	}
	return s.renew.Recv()
}

func (p *pair) compareCompact() error {
	r, refused := &pb.CompactionRequest{Revision: 1 + max(0, p.rev-20) + p.r.Int64N(24)}, p.refused
	err := both(p, r, p.etcd.kv.Compact, p.ours.kv.Compact)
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
	spawn(t, cmd)
	conn := dial(t, client)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("x")}, grpc.WaitForReady(true)); err != nil {
		log, _ := os.ReadFile(out.Name())
		t.Fatalf("etcd does not answer: %v\n%s", err, log)
	}
	return conn
}

func show(m proto.Message) string {
	return prototext.MarshalOptions{Multiline: true, Indent: " "}.Format(m)
}

var operations = flag.Int("ops", differentialOps, "the number of operations in the differential test")
