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
	// idleTimeout ends connections without a request; longer than Patroni's loop_wait.
	idleTimeout = 5 * time.Minute
	// openingTime is how long a client may take to send the headers of a request.
	openingTime = 5 * time.Second
	// maxFrame is the largest HTTP/2 frame that a client may send (RFC 9113, 4.2).
	maxFrame = 16 << 10
	// receiveWindow bounds the unread request data of one HTTP/2 stream.
	receiveWindow = 64 << 10
)

// newRPC returns a gRPC server with all services.
func newRPC(a *api, s *sessions) *grpc.Server {
	rpc := grpc.NewServer(
		grpc.MaxRecvMsgSize(recvBytes),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.ForceServerCodecV2(holdingCodec{encoding.GetCodecV2(grpcproto.Name)}),
		grpc.UnaryInterceptor(a.aroundCall),
		grpc.ChainStreamInterceptor(s.watchingRPC, a.aroundStream),
	)
	a.register(rpc)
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
func (a *api) mustRefuse(ctx context.Context) bool {
	if a.inService != nil && !a.inService() {
		return true
	}
	return required(ctx) && !a.backend.Status().HasLeader
}

// aroundCall is what every call goes through, of gRPC or JSON.
func (a *api) aroundCall(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (_ any, err error) {
	defer recoverCall(&err)
	if a.mustRefuse(ctx) {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	res, err := a.unary(ctx, req, info, func(ctx context.Context, req any) (any, error) { return a.holdUnary(ctx, req, info, next) })
	if _, puts := req.(*pb.PutRequest); puts && status.Code(err) == codes.ResourceExhausted && fromGateway(ctx) && strings.HasSuffix(keyOf(req), "/leader") {
		return nil, guardStatus(err) // or Patroni 3.0.2 takes it for a success
	}
	return res, err
}

// aroundStream is the same for streams; they look out for the loss of the leader themselves afterwards.
func (a *api) aroundStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer recoverCall(&err)
	if a.mustRefuse(ss.Context()) {
		return rpctypes.ErrGRPCNoLeader
	}
	if body, ok := ss.Context().Value(demandKey{}).(*onDemand); ok {
		ss = demanding{ss, body}
	}
	return a.stream(srv, ss, info, next)
}

func (a *api) register(rpc grpc.ServiceRegistrar) {
	pb.RegisterKVServer(rpc, &keyspace{api: a})
	pb.RegisterWatchServer(rpc, &watches{api: a})
	pb.RegisterLeaseServer(rpc, &leases{api: a})
	pb.RegisterClusterServer(rpc, &members{api: a})
	pb.RegisterMaintenanceServer(rpc, &maintenance{api: a})
	pb.RegisterAuthServer(rpc, &authentication{api: a})
}

// watchingRPC counts a watch stream of its host while it runs. Those of JSON clients
// are counted before the gateway.
func (s *sessions) watchingRPC(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if info.FullMethod != pb.Watch_Watch_FullMethodName || fromGateway(ss.Context()) {
		return next(srv, ss)
	}
	p, _ := peer.FromContext(ss.Context()) // set by the transport
	host := remoteHost(p.Addr.String())
	s.add(host, 0, 1)
	defer s.add(host, 0, -1)
	return next(srv, ss)
}
