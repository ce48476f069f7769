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

// local is how the JSON gateway calls the services: through the same interceptors, without a wire. On one, each answer
// would be copied twice, and lie in buffers that belong to no client.
type local struct {
	api     *api
	calls   map[string]func(context.Context, func(any) error) (any, error)
	streams map[string]func(grpc.ServerStream) error
}

// RegisterService implements grpc.ServiceRegistrar.
func (l *local) RegisterService(desc *grpc.ServiceDesc, srv any) {
	for _, m := range desc.Methods {
		l.calls["/"+desc.ServiceName+"/"+m.MethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
			return m.Handler(srv, ctx, decode, l.api.aroundCall)
		}
	}
	for _, s := range desc.Streams {
		info := &grpc.StreamServerInfo{FullMethod: "/" + desc.ServiceName + "/" + s.StreamName}
		l.streams[info.FullMethod] = func(ss grpc.ServerStream) error { return l.api.aroundStream(srv, ss, info, s.Handler) }
	}
}

var gatewayPeer = &peer.Peer{Addr: &net.UnixAddr{Net: gatewayNetwork}}

func incoming(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	return peer.NewContext(metadata.NewIncomingContext(ctx, md), gatewayPeer)
}

// Invoke implements grpc.ClientConnInterface.
func (l *local) Invoke(ctx context.Context, method string, req, reply any, _ ...grpc.CallOption) error {
	res, err := l.calls[method](incoming(ctx), func(to any) error { return pass(ctx, to, req) })
	if err != nil {
		return err
	}
	return pass(ctx, reply, res)
}

// NewStream implements grpc.ClientConnInterface.
func (l *local) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	up, down := &pipe{messages: make(chan any, 1)}, &pipe{messages: make(chan any)}
	serving, end := context.WithCancel(incoming(ctx))
	l.api.readers.Go(func() {
		defer end()
		if down.err = l.streams[method](&localStream{ctx: serving, in: up, out: down}); down.err != nil && ctx.Err() != nil {
			down.err = toStatus(ctx.Err())
		}
		close(down.messages)
	})
	return &localStream{ctx: ctx, in: down, out: up, writing: ctx.Value(writingKey{}).(*writing)}, nil
}

// pipe is one direction of a stream; err is set before it is closed.
type pipe struct {
	messages chan any
	err      error
}

// localStream is either end of a stream.
type localStream struct {
	grpc.ServerStream // headers and trailers, which no service sets

	ctx     context.Context
	in, out *pipe
	writing *writing // at the gateway's end
}

func (s *localStream) Context() context.Context     { return s.ctx }
func (s *localStream) Header() (metadata.MD, error) { return nil, nil }
func (s *localStream) Trailer() metadata.MD         { return nil }
func (s *localStream) CloseSend() error             { close(s.out.messages); return nil }

func (s *localStream) SendMsg(m any) error {
	select {
	case s.out.messages <- m:
		return nil
	case <-s.ctx.Done():
		if h, ok := m.(*held); ok {
			h.Put(nil)
		}
		return toStatus(s.ctx.Err())
	}
}

func (s *localStream) RecvMsg(to any) error {
	s.writing.done() // who asks for the next one has written the last
	select {
	case m, open := <-s.in.messages:
		if !open {
			return cmp.Or(s.in.err, io.EOF)
		}
		return pass(s.ctx, to, m)
	case <-s.ctx.Done():
		return toStatus(s.ctx.Err())
	}
}

// writing is the answer that the handler of a JSON request writes at the moment; it is in the request's context.
type (
	writing    struct{ *held }
	writingKey struct{}
)

func (w *writing) done() {
	if w != nil && w.held != nil {
		w.Put(nil)
		w.held = nil
	}
}

// pass gives an empty message the fields of another, without copying them.
func pass(ctx context.Context, to, from any) error {
	if h, ok := from.(*held); ok {
		ctx.Value(writingKey{}).(*writing).held = h
	}
	dst := to.(proto.Message).ProtoReflect()
	from.(proto.Message).ProtoReflect().Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		dst.Set(field, v)
		return true
	})
	return nil
}
