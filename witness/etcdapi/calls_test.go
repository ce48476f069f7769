package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/connlimit"
)

func TestUnlistedMethodIsRefused(t *testing.T) {
	const method = "/etcdserverpb.KV/New"
	_, err := new(api).authorizeUnary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, nil)
	if err == nil || new(api).authorizeStream(nil, nil, &grpc.StreamServerInfo{FullMethod: method}, nil) == nil {
		t.Error("it is let through")
	}
	methods, _ := Endpoints()
	if len(methods) != len(accessByMethod) {
		t.Errorf("of %d calls, %d are decided", len(methods), len(accessByMethod))
	}
}

func TestPublicRateLimitExemptsPatroniReconnect(t *testing.T) {
	a := &api{
		accounts:            &accountResolver{authenticator: enabledAuthenticator{}},
		unauthenticatedRate: connlimit.RateLimiter{Rate: 0.001, Burst: 1},
		onDenied:            func(_, _, _ string) {},
	}
	for i, req := range []any{
		&pb.StatusRequest{},
		&pb.MemberListRequest{Linearizable: true},
		&pb.MemberListRequest{},
		&pb.AuthenticateRequest{},
	} {
		if err := a.throttlePublicCall(t.Context(), req); (err != nil) != (i == 1) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// The permissions of a user are key ranges, and a request must lie entirely within one of them.
func TestRightsCoverWholeRequestsOnly(t *testing.T) {
	acc := newAccount("x", User{Permissions: []KeyPermission{
		{Prefix: "/service/a", Read: true, Write: true},
		{Prefix: "/service/b", Read: true},
		{Prefix: "\xff\xff", Read: true},
		{Prefix: "/service/a/b", Read: true},
	}})
	for _, c := range []struct {
		key, end string
		want     bool
	}{
		{"/service/a", "", true},
		{"/service/a/leader", "", true},
		{"/service/", "", false},
		{"/service/c", "", false},
		{"/service/a", "/service/b", true},
		{"/service/a", "/service/c", true}, // The two prefixes are adjacent.
		{"/service/a", "/service/c\x00", false},
		{"/service/a", "\x00", false},
		{"/service/a", "a", false},
		{"/service/a5", "/service/a1", true}, // This empty range starts at a permitted key.
		{"/service/x", "/service/a", false},  // This empty range starts at a forbidden key.
		{"\xff\xff", "\x00", true},           // This prefix has no upper bound.
		{"", "\x00", false},
	} {
		if got := acc.readable.coversRange([]byte(c.key), []byte(c.end)); got != c.want {
			t.Errorf("read %q to %q: %v", c.key, c.end, got)
		}
	}
	if acc.writable.coversRange([]byte("/service/b"), nil) || !acc.writable.coversRange([]byte("/service/a"), nil) {
		t.Error("write rights are not those of the rules")
	}
	all := newAccount("root", User{Admin: true})
	if !all.writable.coversRange([]byte("a"), []byte("\x00")) || !all.readable.coversRange([]byte{0}, []byte{0}) {
		t.Error("an administrator cannot reach everything")
	}
}

// enabledAuthenticator reports that access control is on.
type enabledAuthenticator struct{ Authenticator }

func (enabledAuthenticator) Enabled() bool { return true }
