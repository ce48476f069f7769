package etcdapi

import (
	"context"
	"runtime"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/internal/connlimit"
)

// What a call makes this node hold counts against the memory of its client, see [connlimit.Conn.TryReserveBytes].
const (
	// streamBytes is what an open call costs, with a request and an answer of up to smallBytes.
	streamBytes = 12 << 10
	smallBytes  = 2 << 10
	// jsonFactor is how much more an answer takes while it is written as JSON.
	jsonFactor = 3
)

// held is an answer for which room was taken. Until it is encoded it only points into the store.
type held struct {
	proto.Message
	guest *connlimit.Conn
	size  int
	back  sync.Once
}

// hold returns an answer as it is if it is small, else a *held; ok is false if there was no room in time.
func (a *api) hold(ctx context.Context, res any, patience time.Duration) (_ any, ok bool) {
	m, _ := res.(proto.Message)
	size := proto.Size(m)
	if size <= smallBytes {
		return res, true
	}
	if fromGateway(ctx) {
		size *= jsonFactor
	}
	h := &held{Message: m, guest: a.lobby.Lookup(connOf(ctx)), size: size}
	return h, h.guest.ReserveBytes(ctx, size, patience)
}

// holdUnary takes room for the answer of a call.
func (a *api) holdUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	res, err := next(ctx, req)
	if err != nil {
		return nil, err
	}
	// A transaction can read the same keys many times over.
	if txn, is := res.(*pb.TxnResponse); is && int64(proto.Size(txn)) > a.largestTxn(accountOf(ctx)) {
		return nil, errLargeAnswer
	}
	if res, ok := a.hold(ctx, res, shareWait); ok {
		return res, nil
	}
	if _, reads := req.(*pb.RangeRequest); reads {
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil, rpctypes.ErrGRPCTimeout // to clients: it may have happened
}

func (a *api) largestTxn(acc *account) int64 {
	if acc != nil && acc.shares > 0 {
		return min(2*int64(acc.shares)*connlimit.BytesPerShare, DefaultQuota)
	}
	return max(a.limits.QuotaBytes, DefaultQuota)
}

// Get implements mem.BufferPool.
func (h *held) Get(n int) *[]byte { return new(make([]byte, n)) }

// Put implements mem.BufferPool: gRPC calls it when the answer is written or dropped, which can be long after the call's end.
func (h *held) Put(*[]byte) { h.back.Do(func() { h.guest.AddBytes(-h.size) }) }

// holdingCodec is the usual one, which also knows a *held.
type holdingCodec struct{ encoding.CodecV2 }

func (c holdingCodec) Marshal(v any) (mem.BufferSlice, error) {
	h, ok := v.(*held)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	raw, err := proto.Marshal(h.Message)
	if err != nil {
		h.Put(nil)
		return nil, err
	}
	runtime.AddCleanup(&raw, h.Put, nil) // gRPC forgets an answer that meets the end of its stream
	return mem.BufferSlice{mem.NewBuffer(&raw, h)}, nil
}

// welcome returns the connection of a call, and finds out whose it is before anything is read of the request. Who is
// nobody hears that from the call.
func (a *api) welcome(ctx context.Context) *connlimit.Conn {
	g := a.lobby.Lookup(connOf(ctx))
	if !g.IsIdentified() {
		ctx, cancel := a.limit(ctx)
		defer cancel()
		_, _ = a.recognise(ctx)
	}
	return g
}

var errLargeAnswer = status.Error(codes.OutOfRange, "quorate: the transaction was executed, but its response is too large to send. Read fewer keys at once")
