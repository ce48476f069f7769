package etcdapi_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"quorate/witness/etcdapi"
)

// Every call of etcd's own lists, by everybody, about a key of patroni and its lease without keys. A call that a newer
// etcd brings fails here until somebody has decided.
func TestWhoMayCall(t *testing.T) {
	const all, known, readers, owner = "nobody viewer other patroni root", "viewer other patroni root", "viewer patroni root", "patroni root"
	key := []byte("/service/demo/k")
	type row struct {
		may string
		req any
	}
	table := map[string]row{
		"Range": {readers, &pb.RangeRequest{Key: key}}, "Put": {owner, &pb.PutRequest{Key: key}}, "DeleteRange": {owner, &pb.DeleteRangeRequest{Key: key}},
		"Txn":        {owner, &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}}}},
		"Watch":      {readers, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}}},
		"LeaseGrant": {"other " + owner, &pb.LeaseGrantRequest{TTL: 600}}, "LeaseRevoke": {owner, &pb.LeaseRevokeRequest{ID: 7}},
		"LeaseKeepAlive": {owner, &pb.LeaseKeepAliveRequest{ID: 7}}, "LeaseTimeToLive": {owner, &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}},
	}
	for may, calls := range map[string]string{
		all: "Authenticate AuthStatus Status MemberList", known: "LeaseLeases Alarm",
		"root": `Compact RangeStream MemberAdd MemberRemove MemberUpdate MemberPromote Defragment Hash HashKV Snapshot MoveLeader Downgrade AuthEnable AuthDisable UserAdd UserGet
			UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission`,
	} {
		for call := range strings.FieldsSeq(calls) {
			table[call] = row{may, &emptypb.Empty{}}
		}
	}
	s := start(t, withAccess(guarded(t)))
	conn := s.client().ActiveConnection()
	tokens := map[string]string{"viewer": s.token("viewer", "look"), "other": s.token("other", "secret2"), "patroni": s.token("patroni", "secret"), "root": s.token("root", "toor")}
	try := func(service, call string) {
		r, decided := table[call]
		if !decided {
			t.Errorf("nobody has decided who may call %s", call)
			return
		}
		for who := range strings.FieldsSeq(all) {
			s.call(tokens["patroni"], "/v3/lease/grant", `{"ID":7,"TTL":600}`)
			stream, err := conn.NewStream(metadata.AppendToOutgoingContext(ctxOf(t), "token", tokens[who]), &grpc.StreamDesc{ServerStreams: true}, "/"+service+"/"+call)
			if err != nil {
				t.Fatal(err)
			}
			var answer emptypb.Empty
			err = errors.Join(stream.SendMsg(r.req), stream.RecvMsg(&answer))
			said := string(answer.ProtoReflect().GetUnknown()) // a watch is refused in a message
			if err != nil {
				said = err.Error()
			}
			if refused := strings.Contains(said, "permission denied") || strings.Contains(said, "user name is empty"); refused == slices.Contains(strings.Fields(r.may), who) {
				t.Errorf("%s by %s: %q; it is for %s", call, who, said, r.may)
			}
		}
	}
	for _, d := range []grpc.ServiceDesc{pb.KV_ServiceDesc, pb.Watch_ServiceDesc, pb.Lease_ServiceDesc, pb.Cluster_ServiceDesc, pb.Maintenance_ServiceDesc, pb.Auth_ServiceDesc} {
		for _, m := range d.Methods {
			try(d.ServiceName, m.MethodName)
		}
		for _, m := range d.Streams {
			try(d.ServiceName, m.StreamName)
		}
	}
}

func TestOwnerAtItsLimit(t *testing.T) {
	b := &book{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	for _, name := range []string{"wild", "calm"} {
		u := keysOf(name)
		u.Shares = 1
		b.tokens[name], b.users[name] = name, u
	}
	s, ctx := start(t, limits(etcdapi.Limits{Watches: 10}), func(s *etcdapi.Server) { s.Directory = b }), ctxOf(t)
	clients := map[string]*clientv3.Client{"wild": s.client(as("wild", "wild")), "calm": s.client(as("calm", "calm"))}
	for _, c := range []struct {
		refusal string
		do      func(name string) error
	}{
		{rpctypes.ErrNoSpace.Error(), func(name string) error { _, err := clients[name].Grant(ctx, 600); return err }},
		{"too many watches", func(name string) error {
			r := <-clients[name].Watch(ctx, "/service/"+name+"/k", clientv3.WithCreatedNotify())
			return r.Err()
		}},
		{rpctypes.ErrTooManyRequests.Error(), func(name string) error {
			_, err := clients[name].Put(ctx, "/service/"+name+"/large", strings.Repeat("x", 1<<20))
			return err
		}},
	} {
		var err error
		for i := 0; i < 300 && err == nil; i++ {
			err = c.do("wild")
		}
		if other := c.do("calm"); err == nil || !strings.Contains(err.Error(), c.refusal) || other != nil {
			t.Errorf("%v, want %s; its neighbour: %v", err, c.refusal, other)
		}
	}
	if list, err := clients["calm"].Leases(ctx); err != nil || len(list.Leases) != 1 {
		t.Errorf("the leases that the neighbour sees: %v, %v", list, err)
	}
	long := `{"key":"` + b64("/service/calm/k") + `","value":"` + strings.Repeat("A", 8000)
	if code, text := s.call("wrong", "/v3/kv/put", long); code != 401 {
		t.Errorf("the long body of a stranger was looked at: %d %s", code, text)
	}
	if code, text := s.call("calm", "/v3/kv/put", long+`"}`); code != 200 {
		t.Errorf("a long body: %d %s", code, text)
	}
	for range 3 { // deep into debt
		_, _ = clients["calm"].Get(ctx, "/service/calm/large")
	}
	if _, err := clients["calm"].Put(ctx, "/service/calm/leader", "pg2"); err != nil {
		t.Errorf("the leader key of an owner that reads too much: %v", err)
	}
}
