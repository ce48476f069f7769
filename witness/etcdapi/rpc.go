package etcdapi

import (
	"context"
	"math"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/internal/panics"
)

const (
	// maxHeaderBytes bounds the headers of a request.
	maxHeaderBytes = 16 << 10
	// idleTimeout closes connections without a request. It is longer than Patroni's loop_wait.
	idleTimeout = 5 * time.Minute
	// readHeaderTimeout is how long a client may take to send the headers of a request.
	readHeaderTimeout = 5 * time.Second
	// maxFrame is the largest HTTP/2 frame that a client may send (RFC 9113, 4.2).
	maxFrame = 16 << 10
	// receiveWindow bounds the unread request data of one HTTP/2 stream.
	receiveWindow = 64 << 10
)

// newGRPCServer returns a gRPC server with all etcd services and their interceptors.
func newGRPCServer(a *api, s *sessions) *grpc.Server {
	rpc := grpc.NewServer(
		grpc.MaxRecvMsgSize(maxRecvBytes),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.ForceServerCodecV2(reservationCodec{encoding.GetCodecV2(grpcproto.Name)}),
		grpc.UnaryInterceptor(a.interceptUnary),
		grpc.ChainStreamInterceptor(s.countGRPCWatches, a.interceptStream),
	)
	a.registerServices(rpc)
	return rpc
}

// recoverCall turns a panic into an error for the client, because grpc-go does not recover. The
// code Unavailable makes etcd clients try another witness. It must be called by defer.
func recoverCall(err *error) {
	if value := recover(); value != nil {
		*err = status.Error(codes.Unavailable, panics.Report(value).Error())
	}
}

// mustRefuse reports whether a call is refused at once, so that its client tries another witness.
// That is the case if this witness is out of service, or if the client requires a Raft leader and
// there is none.
func (a *api) mustRefuse(ctx context.Context) bool {
	if a.inService != nil && !a.inService() {
		return true
	}
	return requiresLeader(ctx) && !a.backend.Status().HasLeader
}

// interceptUnary wraps every unary call, from both gRPC and JSON clients. It recovers panics,
// refuses calls that this witness cannot serve, applies access control, and reserves memory for the
// response.
func (a *api) interceptUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (_ any, err error) {
	defer recoverCall(&err)
	if a.mustRefuse(ctx) {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	res, err := a.authorizeUnary(ctx, req, info, func(ctx context.Context, req any) (any, error) {
		return a.reserveUnaryResponse(ctx, req, info, next)
	})
	_, isPut := req.(*pb.PutRequest)
	isPutOverQuota := isPut && status.Code(err) == codes.ResourceExhausted
	if isPutOverQuota && isFromGateway(ctx) && strings.HasSuffix(firstKeyOf(req), "/leader") {
		// Patroni 3.0.2 would treat ResourceExhausted for its leader key as a success, and stay
		// primary.
		return nil, leaderKeyRejection(err)
	}
	return res, err
}

// interceptStream wraps every streaming call. It recovers panics, refuses calls that this witness
// cannot serve, makes the stream read its messages on demand, and applies access control. The
// handlers themselves detect a later loss of the Raft leader.
func (a *api) interceptStream(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
) (err error) {
	defer recoverCall(&err)
	if a.mustRefuse(ss.Context()) {
		return rpctypes.ErrGRPCNoLeader
	}
	if body, ok := ss.Context().Value(onDemandBodyKey{}).(*onDemandBody); ok {
		ss = onDemandStream{ss, body}
	}
	return a.authorizeStream(srv, ss, info, next)
}

func (a *api) registerServices(rpc grpc.ServiceRegistrar) {
	pb.RegisterKVServer(rpc, &kvService{api: a})
	pb.RegisterWatchServer(rpc, &watchService{api: a})
	pb.RegisterLeaseServer(rpc, &leaseService{api: a})
	pb.RegisterClusterServer(rpc, &clusterService{api: a})
	pb.RegisterMaintenanceServer(rpc, &maintenanceService{api: a})
	pb.RegisterAuthServer(rpc, &authService{api: a})
}

// countGRPCWatches is an interceptor that counts a watch stream for the client's host while the
// stream runs. The streams of JSON clients are counted by countJSONWatches instead.
func (s *sessions) countGRPCWatches(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler,
) error {
	if info.FullMethod != pb.Watch_Watch_FullMethodName || isFromGateway(ss.Context()) {
		return next(srv, ss)
	}
	p, _ := peer.FromContext(ss.Context()) // The transport always sets the peer.
	host := remoteHost(p.Addr.String())
	s.addCounts(host, 0, 1)
	defer s.addCounts(host, 0, -1)
	return next(srv, ss)
}
