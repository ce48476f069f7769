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

// The memory that a call occupies on this witness counts against the memory limit of its client;
// see [connlimit.Conn.TryReserveBytes].
const (
	// streamBytes is the memory cost of an open call, including a request and a response of up to
	// smallBytes each.
	streamBytes = 12 << 10
	smallBytes  = 2 << 10
	// jsonFactor is how many times more memory a response needs while it is written as JSON.
	jsonFactor = 3
)

// reservedResponse is a response for which memory is reserved in the client's limit. Until the
// response is encoded, it only points into the store.
type reservedResponse struct {
	proto.Message
	conn        *connlimit.Conn
	size        int
	releaseOnce sync.Once
}

// reserveResponse reserves the client's memory for a response, and returns the response wrapped in
// a *reservedResponse. A small response needs no reservation and is returned unchanged. ok is false
// if the memory did not become available within maxWait.
func (a *api) reserveResponse(ctx context.Context, res any, maxWait time.Duration) (_ any, ok bool) {
	m, _ := res.(proto.Message)
	size := proto.Size(m)
	if size <= smallBytes {
		return res, true
	}
	if isFromGateway(ctx) {
		size *= jsonFactor
	}
	reserved := &reservedResponse{Message: m, conn: a.connLimiter.Lookup(remoteAddrOf(ctx)), size: size}
	return reserved, reserved.conn.ReserveBytes(ctx, size, maxWait)
}

// reserveUnaryResponse is an interceptor that executes a unary call and reserves the client's
// memory for the response. It returns an error if the response is too large or no memory is
// available.
func (a *api) reserveUnaryResponse(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	res, err := next(ctx, req)
	if err != nil {
		return nil, err
	}
	// A transaction can read the same keys many times over.
	if txn, is := res.(*pb.TxnResponse); is && int64(proto.Size(txn)) > a.maxTxnResponseBytes(accountOf(ctx)) {
		return nil, errResponseTooLarge
	}
	if res, ok := a.reserveResponse(ctx, res, maxThrottleWait); ok {
		return res, nil
	}
	if _, reads := req.(*pb.RangeRequest); reads {
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	}
	// A write may have taken effect, and a timeout tells clients that the outcome is unknown.
	return nil, rpctypes.ErrGRPCTimeout
}

// maxTxnResponseBytes returns the size of the largest transaction response that the account may
// receive. For an account with a quota of its own, the size depends on that quota.
func (a *api) maxTxnResponseBytes(acc *account) int64 {
	if acc != nil && acc.quotaShares > 0 {
		return min(2*int64(acc.quotaShares)*connlimit.BytesPerShare, DefaultQuota)
	}
	return max(a.limits.QuotaBytes, DefaultQuota)
}

// Get implements mem.BufferPool.
func (h *reservedResponse) Get(n int) *[]byte { return new(make([]byte, n)) }

// Put implements mem.BufferPool. It releases the reserved memory, at most once. gRPC calls it when
// the response is written or dropped, which can be long after the call has ended.
func (h *reservedResponse) Put(*[]byte) { h.releaseOnce.Do(func() { h.conn.AddBytes(-h.size) }) }

// reservationCodec extends the standard protobuf codec to encode a *reservedResponse.
type reservationCodec struct{ encoding.CodecV2 }

// Marshal encodes a message. For a *reservedResponse, the reserved memory is released when gRPC
// frees the returned buffer.
func (c reservationCodec) Marshal(v any) (mem.BufferSlice, error) {
	reserved, ok := v.(*reservedResponse)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	raw, err := proto.Marshal(reserved.Message)
	if err != nil {
		reserved.Put(nil)
		return nil, err
	}
	// gRPC does not free a response that is still queued when its stream ends, so garbage
	// collection must release the memory too.
	runtime.AddCleanup(&raw, reserved.Put, nil)
	return mem.BufferSlice{mem.NewBuffer(&raw, reserved)}, nil
}

// identifyConn returns the connection limiter's entry for the connection of a call. It
// authenticates the connection before the request body is read, so that the limits of its owner
// apply. An authentication error is ignored here, because the call itself returns it later.
func (a *api) identifyConn(ctx context.Context) *connlimit.Conn {
	conn := a.connLimiter.Lookup(remoteAddrOf(ctx))
	if !conn.IsIdentified() {
		ctx, cancel := a.withRequestTimeout(ctx)
		defer cancel()
		_, _ = a.authenticateCaller(ctx)
	}
	return conn
}

var errResponseTooLarge = status.Error(codes.OutOfRange,
	"quorate: the transaction was executed, but its response is too large to send. Read fewer keys at once")
