package httpapi_test

import (
	"net/http"
	"testing"

	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/cluster/corosync"
	"quorate/witness/cluster/corosync/vote"
	"quorate/witness/host"
	"quorate/witness/httpapi"
)

// TestQuorumDevice: a corosync cluster in the views of the API.
func TestQuorumDevice(t *testing.T) {
	d := newDemo(t)
	d.apply(witness.Configure{Config: witness.Config{
		Hosts: []host.Host{{Name: "h1", Addresses: []string{"10.0.0.1"}}, {Name: "h2", Addresses: []string{"10.0.0.2"}}},
		Clusters: []cluster.ClusterSpec{{Name: "files", Kind: corosync.Name, Qnetd: "labcluster", Members: []cluster.MemberSpec{
			{Name: "n1", Host: "h1", Node: 1}, {Name: "n2", Host: "h2", Node: 2},
		}}},
	}})
	for i, op := range []corosync.QnetdOp{
		{Kind: corosync.QnetdInit, Algorithm: vote.FFSplit, Heartbeat: 8000, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Addr: "10.0.0.1:4000", TLS: true, Verified: true},
		{Kind: corosync.QnetdOption, KeepActive: true},
		{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true},
		{Kind: corosync.QnetdMembership, Nodes: []uint32{1}, Ring: vote.Ring{Node: 1, Seq: 9}},
	} {
		op.Cluster, op.Node, op.Conn, op.Op = "files", 1, 1, uint64(i)
		d.apply(corosync.QnetdCmd{Owner: "w2", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
	for _, name := range []string{"files", "labcluster"} {
		b := call[httpapi.QnetdBody](d, "/v1/qnetd?cluster="+name)
		if len(b.Clusters) != 1 || b.Clients != 1 || b.Active != 1 {
			t.Fatalf("asked for %s: %+v", name, b)
		}
		c := b.Clusters[0]
		n := c.Nodes[0]
		if c.Name != "labcluster" || c.Holder != "n1" || !c.KeepActive || n.Owner != "w2" || n.Vote != "ACK" || n.Ring != "1.9" || n.Address != "::ffff:10.0.0.1:4000" || !n.Verified {
			t.Errorf("%+v", c)
		}
	}
	if none := call[httpapi.QnetdBody](d, "/v1/qnetd?cluster=nosuch"); len(none.Clusters) != 0 {
		t.Errorf("asked for no such cluster: %+v", none.Clusters)
	}
	if v := call[httpapi.ClusterBody](d, "/v1/clusters/files").Cluster; v.State != httpapi.StateOK || v.Protection != httpapi.ProtectionNoCandidate || v.Members[0].Role != httpapi.RolePrimary || v.Members[1].Role != httpapi.RoleAbsent {
		t.Errorf("%+v", v)
	}

	want[httpapi.RoleAnswer](d, http.StatusOK, "GET", "/v1/clusters/files/role/primary/n1", "")
	want[httpapi.RoleAnswer](d, http.StatusServiceUnavailable, "GET", "/v1/clusters/files/role/primary/n2", "")
}
