package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/internal/connlimit"
)

func TestUndecidedCallIsRefused(t *testing.T) {
	const method = "/etcdserverpb.KV/New"
	_, err := new(api).unary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, nil)
	if err == nil || new(api).stream(nil, nil, &grpc.StreamServerInfo{FullMethod: method}, nil) == nil {
		t.Error("it is let through")
	}
	methods, _ := Endpoints()
	if len(methods) != len(calls) {
		t.Errorf("of %d calls, %d are decided", len(methods), len(calls))
	}
}

func TestStrangersDoNotKeepPatroniFromComingBack(t *testing.T) {
	a := &api{authority: &authority{directory: enabledDirectory{}}, strangers: connlimit.RateLimiter{Rate: 0.001, Burst: 1}, denied: func(_, _, _ string) {}}
	for i, req := range []any{&pb.StatusRequest{}, &pb.MemberListRequest{Linearizable: true}, &pb.MemberListRequest{}, &pb.AuthenticateRequest{}} {
		if err := a.paceStranger(t.Context(), req); (err != nil) != (i == 1) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// The rights of a user are ranges of keys; a request must lie in one of them whole.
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
		{"/service/a", "/service/c", true}, // the two prefixes touch
		{"/service/a", "/service/c\x00", false},
		{"/service/a", "\x00", false},
		{"/service/a", "a", false},
		{"/service/a5", "/service/a1", true}, // an empty range inside
		{"/service/x", "/service/a", false},  // and outside
		{"\xff\xff", "\x00", true},           // nothing comes after it
		{"", "\x00", false},
	} {
		if got := acc.read.cover([]byte(c.key), []byte(c.end)); got != c.want {
			t.Errorf("read %q to %q: %v", c.key, c.end, got)
		}
	}
	if acc.write.cover([]byte("/service/b"), nil) || !acc.write.cover([]byte("/service/a"), nil) {
		t.Error("write rights are not those of the rules")
	}
	all := newAccount("root", User{Admin: true})
	if !all.write.cover([]byte("a"), []byte("\x00")) || !all.read.cover([]byte{0}, []byte{0}) {
		t.Error("an administrator cannot reach everything")
	}
}

// enabledDirectory reports that access control is on.
type enabledDirectory struct{ Authenticator }

func (enabledDirectory) Enabled() bool { return true }
