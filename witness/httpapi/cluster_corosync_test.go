package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// A corosync cluster appears in the quorum device status, the cluster view and the role checks.
func TestQuorumDevice(t *testing.T) {
	d := newDemo(t)
	d.mustApply(witness.Configure{ConfirmedLosses: []string{"demo", "db.example.org"}, Config: witness.Config{
		Hosts: []host.Host{
			{Name: "h1", Addresses: []string{"10.0.0.1"}},
			{Name: "h2", Addresses: []string{"10.0.0.2"}},
		},
		Clusters: []cluster.ClusterSpec{{
			Name: "files",
			Kind: corosync.Name,
			Members: []cluster.MemberSpec{
				{Name: "n1", Host: "h1", NodeID: 1}, {Name: "n2", Host: "h2", NodeID: 2},
			},
			CorosyncSpec: cluster.CorosyncSpec{CorosyncClusterName: "labcluster"},
		}},
	}})
	for i, op := range []corosync.QnetdOp{
		{
			Kind:       corosync.QnetdInit,
			Algorithm:  vote.FFSplit,
			Heartbeat:  8000,
			TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
			Addr:       "10.0.0.1:4000",
			TLS:        true,
			Verified:   true,
		},
		{Kind: corosync.QnetdOption, KeepActive: true},
		{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true},
		{Kind: corosync.QnetdMembership, Nodes: []uint32{1}, Ring: vote.Ring{Node: 1, Seq: 9}},
	} {
		op.Cluster = "files"
		op.Node = 1
		op.Conn = 1
		op.Number = uint64(i)
		d.mustApply(corosync.QnetdCmd{Owner: "w2", Boot: 1, Ops: []corosync.QnetdOp{op}})
	}
	for _, name := range []string{"files", "labcluster"} {
		b := getJSON[api.QnetdBody](d, "/v1/qnetd?cluster="+name)
		if len(b.Clusters) != 1 || b.Clients != 1 || b.ActiveClusters != 1 {
			t.Fatalf("asked for %s: %+v", name, b)
		}
		c := b.Clusters[0]
		n := c.Nodes[0]
		isClusterOK := c.Name == "labcluster" && c.Partition == "n1" && c.KeepActivePartition
		isVoteOK := n.Witness == "w2" && n.Vote == "ACK" && n.Ring == "1.9"
		isConnectionOK := n.Address == "::ffff:10.0.0.1:4000" && n.CertificateVerified
		if !isClusterOK || !isVoteOK || !isConnectionOK {
			t.Errorf("%+v", c)
		}
	}
	if none := getJSON[api.QnetdBody](d, "/v1/qnetd?cluster=nosuch"); len(none.Clusters) != 0 {
		t.Errorf("asked for no such cluster: %+v", none.Clusters)
	}
	v := getJSON[adminapi.ClusterBody](d, "/v1/clusters/files").Cluster
	if v.Health.Cause != health.CauseNoVote || v.Members[0].Role != api.RolePrimary ||
		v.Members[1].Role != api.RoleAbsent {
		t.Errorf("%+v", v)
	}

	expectJSON[adminapi.RoleCheckResponse](d, http.StatusOK, "GET", "/v1/clusters/files/role/primary/n1", "")
	expectJSON[adminapi.RoleCheckResponse](d, http.StatusServiceUnavailable, "GET",
		"/v1/clusters/files/role/primary/n2", "")
}

func TestUnconfiguredCorosyncNodeIsReported(t *testing.T) {
	for name, tc := range map[string]struct{ connected, members []uint32 }{
		"connected":             {connected: []uint32{1, 2, 3}, members: []uint32{1, 2, 3}},
		"without a qdevice":     {connected: []uint32{1, 2}, members: []uint32{1, 2, 3}},
		"only in corosync.conf": {connected: []uint32{1, 2}, members: []uint32{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDemo(t)
			configure := func(nodes uint32) {
				cfg := witness.Config{Clusters: []cluster.ClusterSpec{{Name: "files", Kind: corosync.Name}}}
				for id := uint32(1); id <= nodes; id++ {
					h := host.Host{Name: fmt.Sprint("h", id), Addresses: []string{fmt.Sprint("10.0.0.", id)}}
					cfg.Hosts = append(cfg.Hosts, h)
					member := cluster.MemberSpec{Name: h.Name, Host: h.Name, NodeID: id}
					cfg.Clusters[0].Members = append(cfg.Clusters[0].Members, member)
				}
				d.mustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo", "db.example.org"}})
			}
			configure(2)
			for i, op := range []corosync.QnetdOp{
				{
					Kind:       corosync.QnetdInit,
					Algorithm:  vote.FFSplit,
					Heartbeat:  8000,
					TieBreaker: vote.TieBreaker{Mode: vote.TieLowest},
				},
				{Kind: corosync.QnetdConfig, Nodes: []uint32{1, 2, 3}, Initial: true},
				{Kind: corosync.QnetdMembership, Nodes: tc.members, Ring: vote.Ring{Node: 1, Seq: 9}},
			} {
				for _, id := range tc.connected {
					op.Cluster = "files"
					op.Node = id
					op.Conn = uint64(id)
					op.Number = uint64(i)
					op.Addr = fmt.Sprintf("10.0.0.%d:4000", id)
					d.mustApply(corosync.QnetdCmd{Owner: "w2", Boot: 1, Ops: []corosync.QnetdOp{op}})
				}
			}
			assertContains(t, d.expectStatus(200, "GET", "/v1/clusters/files", ""), `"status":"unprotected"`,
				`"cause":"unconfigured-node"`)
			for _, path := range []string{"/v1/status", "/v1/conditions"} {
				assertContains(t, d.expectStatus(200, "GET", path, ""),
					"are missing from the Quorate configuration: node 3",
					"node_id: 3}")
			}
			configure(3)
			body := d.expectStatus(200, "GET", "/v1/conditions", "")
			if strings.Contains(body, "are missing from the Quorate configuration") ||
				strings.Contains(body, "node_id: 3}") {
				t.Errorf("the node is still reported: %s", body)
			}
		})
	}
}
