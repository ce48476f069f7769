package etcdapi

import (
	"cmp"
	"context"
	"io"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// inProcessConn is the gRPC client connection through which the JSON gateway calls the services.
// Calls pass the same interceptors as those of gRPC clients, but are not serialized. Over a real
// connection, each response would be copied twice, and would sit in buffers that count against no
// client's memory limit.
type inProcessConn struct {
	api     *api
	calls   map[string]func(context.Context, func(any) error) (any, error)
	streams map[string]func(grpc.ServerStream) error
}

// RegisterService implements grpc.ServiceRegistrar. It stores the handlers of a service by their
// full method names, wrapped in the interceptors.
func (l *inProcessConn) RegisterService(desc *grpc.ServiceDesc, srv any) {
	for _, m := range desc.Methods {
		l.calls["/"+desc.ServiceName+"/"+m.MethodName] = func(
			ctx context.Context, decode func(any) error,
		) (any, error) {
			return m.Handler(srv, ctx, decode, l.api.interceptUnary)
		}
	}
	for _, s := range desc.Streams {
		info := &grpc.StreamServerInfo{FullMethod: "/" + desc.ServiceName + "/" + s.StreamName}
		l.streams[info.FullMethod] = func(ss grpc.ServerStream) error {
			return l.api.interceptStream(srv, ss, info, s.Handler)
		}
	}
}

// gatewayPeer is the gRPC peer that marks a call as coming from the JSON gateway.
var gatewayPeer = &peer.Peer{Addr: &net.UnixAddr{Net: gatewayNetwork}}

// toIncomingContext turns the gateway's client context into a server context, as a gRPC transport
// would. The outgoing metadata becomes incoming metadata, and the peer is gatewayPeer.
func toIncomingContext(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	return peer.NewContext(metadata.NewIncomingContext(ctx, md), gatewayPeer)
}

// Invoke implements grpc.ClientConnInterface. It calls the handler of a unary method directly.
func (l *inProcessConn) Invoke(ctx context.Context, method string, req, reply any, _ ...grpc.CallOption) error {
	res, err := l.calls[method](toIncomingContext(ctx), func(to any) error { return shareFields(ctx, to, req) })
	if err != nil {
		return err
	}
	return shareFields(ctx, reply, res)
}

// NewStream implements grpc.ClientConnInterface. It runs the handler of a streaming method in a
// goroutine, and returns the client's end of the stream.
func (l *inProcessConn) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	requests := &pipe{messages: make(chan any, 1)}
	responses := &pipe{messages: make(chan any)}
	serverCtx, cancel := context.WithCancel(toIncomingContext(ctx))
	l.api.readers.Go(func() {
		defer cancel()
		responses.err = l.streams[method](&inProcessStream{ctx: serverCtx, in: requests, out: responses})
		if responses.err != nil && ctx.Err() != nil {
			responses.err = toStatus(ctx.Err())
		}
		close(responses.messages)
	})
	return &inProcessStream{
		ctx:     ctx,
		in:      responses,
		out:     requests,
		pending: ctx.Value(pendingResponseKey{}).(*pendingResponse),
	}, nil
}

// pipe is one direction of an in-process stream. The sender sets err before it closes messages.
type pipe struct {
	messages chan any
	err      error
}

// inProcessStream is the client's or the server's end of an in-process stream.
type inProcessStream struct {
	// The embedded interface is nil. It supplies the methods for headers and trailers, which no
	// service calls.
	grpc.ServerStream

	ctx     context.Context
	in, out *pipe
	pending *pendingResponse // pending is set only at the gateway's end.
}

func (s *inProcessStream) Context() context.Context     { return s.ctx }
func (s *inProcessStream) Header() (metadata.MD, error) { return nil, nil }
func (s *inProcessStream) Trailer() metadata.MD         { return nil }
func (s *inProcessStream) CloseSend() error             { close(s.out.messages); return nil }

// SendMsg passes a message to the other end. If the stream ends first, it releases the memory that
// was reserved for the message.
func (s *inProcessStream) SendMsg(m any) error {
	select {
	case s.out.messages <- m:
		return nil
	case <-s.ctx.Done():
		// A reservedResponse counts against the client's memory limit until Put is called.
		if h, ok := m.(*reservedResponse); ok {
			h.Put(nil)
		}
		return toStatus(s.ctx.Err())
	}
}

// RecvMsg waits for the next message and stores it in the argument. After the last message, it
// returns the sender's error or io.EOF.
func (s *inProcessStream) RecvMsg(to any) error {
	// The gateway receives the next message only after it has written the previous one.
	s.pending.releaseMemory()
	select {
	case m, open := <-s.in.messages:
		if !open {
			return cmp.Or(s.in.err, io.EOF)
		}
		return shareFields(s.ctx, to, m)
	case <-s.ctx.Done():
		return toStatus(s.ctx.Err())
	}
}

// pendingResponse is the response that the handler of a JSON request is currently writing, if
// memory is reserved for that response.
type pendingResponse struct{ *reservedResponse }

// pendingResponseKey is the key of the *pendingResponse in the context of a JSON request.
type pendingResponseKey struct{}

// releaseMemory returns the memory of a written response to the client's limit. It does nothing if
// w is nil or holds no response.
func (w *pendingResponse) releaseMemory() {
	if w != nil && w.reservedResponse != nil {
		w.Put(nil)
		w.reservedResponse = nil
	}
}

// shareFields gives the empty message "to" the fields of the message "from", without copying their
// contents. If from has reserved memory, it becomes the pending response of the request, so that
// the memory is released after the response is written.
func shareFields(ctx context.Context, to, from any) error {
	if h, ok := from.(*reservedResponse); ok {
		ctx.Value(pendingResponseKey{}).(*pendingResponse).reservedResponse = h
	}
	dst := to.(proto.Message).ProtoReflect()
	from.(proto.Message).ProtoReflect().Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		dst.Set(field, v)
		return true
	})
	return nil
}
