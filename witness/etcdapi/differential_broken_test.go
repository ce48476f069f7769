//go:build integration

package etcdapi_test

import (
	"context"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// brokenRules simulates bugs that a server might have. Each function is called before a request is
// sent, with a nil res, and again with the response. It modifies the request or the response.
var brokenRules = map[string]func(req, res any){
	"the header of a range shows the revision that was asked for": func(req, res any) {
		if r, ok := req.(*pb.RangeRequest); ok && res != nil && r.Revision > 0 {
			res.(*pb.RangeResponse).Header.Revision = r.Revision
		}
	},
	"a limit also cuts the count": func(_, res any) {
		if r, ok := res.(*pb.RangeResponse); ok && len(r.Kvs) > 0 {
			r.Count = int64(len(r.Kvs))
		}
	},
	"a put keeps the lease of its key": func(req, res any) {
		r, ok := req.(*pb.PutRequest)
		if !ok || res != nil {
			return
		}
		if r.Lease == 0 && r.Key != nil && string(r.Key) != string(marker) {
			r.IgnoreLease = true
		}
	},
	"a compaction goes one revision too far": func(req, res any) {
		if r, ok := req.(*pb.CompactionRequest); ok && res == nil {
			r.Revision++
		}
	},
	"an unknown lease is renewed": func(_, res any) {
		if r, ok := res.(*pb.LeaseKeepAliveResponse); ok {
			r.TTL = max(r.TTL, 1)
		}
	},
	"a watch loses deletions": func(_, res any) {
		if r, ok := res.(*pb.WatchResponse); ok {
			r.Events = slices.DeleteFunc(r.Events, func(ev *mvccpb.Event) bool {
				return ev.Type == mvccpb.Event_DELETE && string(ev.Kv.Key) != string(marker)
			})
		}
	},
	"a watch shows two revisions in the wrong order": func(_, res any) {
		if r, ok := res.(*pb.WatchResponse); ok && len(r.Events) > 2 {
			r.Events[0], r.Events[1] = r.Events[1], r.Events[0]
		}
	},
}

// dialWithBrokenRule connects to our server through interceptors that apply one of the brokenRules.
func dialWithBrokenRule(t *testing.T, addr string, broken func(req, res any)) *grpc.ClientConn {
	return dial(t, addr,
		grpc.WithUnaryInterceptor(func(
			ctx context.Context,
			method string,
			req, res any,
			cc *grpc.ClientConn,
			next grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			// The original request also goes to etcd, and must not be modified.
			req = proto.Clone(req.(proto.Message))
			broken(req, nil)
			err := next(ctx, method, req, res, cc, opts...)
			if err == nil {
				broken(req, res)
			}
			return err
		}),
		grpc.WithStreamInterceptor(func(
			ctx context.Context,
			d *grpc.StreamDesc,
			cc *grpc.ClientConn,
			method string,
			next grpc.Streamer,
			opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			s, err := next(ctx, d, cc, method, opts...)
			return &brokenStream{s, broken}, err
		}))
}

// brokenStream applies a broken rule to every received message.
type brokenStream struct {
	grpc.ClientStream
	broken func(req, res any)
}

func (b *brokenStream) RecvMsg(m any) error {
	err := b.ClientStream.RecvMsg(m)
	if err == nil {
		b.broken(nil, m)
	}
	return err
}
