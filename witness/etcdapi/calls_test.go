package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"quorate/witness/lobby"
)

func TestUndecidedCallIsRefused(t *testing.T) {
	const method = "/etcdserverpb.KV/New"
	_, err := new(api).unary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, nil)
	if err == nil || new(api).stream(nil, nil, &grpc.StreamServerInfo{FullMethod: method}, nil) == nil {
		t.Error("it is let through")
	}
	methods, _ := Calls()
	if len(methods) != len(calls) {
		t.Errorf("of %d calls, %d are decided", len(methods), len(calls))
	}
}

func TestStrangersDoNotKeepPatroniFromComingBack(t *testing.T) {
	a := &api{authority: &authority{users: map[string]*account{}}, strangers: lobby.Pace{Rate: 0.001, Burst: 1}, denied: func(_, _, _ string) {}}
	for i, req := range []any{&pb.StatusRequest{}, &pb.MemberListRequest{Linearizable: true}, &pb.MemberListRequest{}, &pb.AuthenticateRequest{}} {
		if err := a.paceStranger(t.Context(), req); (err != nil) != (i == 1) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
