//go:build integration

package api

import (
	"context"
	"errors"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
)

// held is a Patroni cluster of pg1 and pg2 that has its keys, on leases of an hour, and takes no turns.
type held struct {
	keys      *clientv3.Client
	name      string
	addresses [2]string
	leases    [2]clientv3.LeaseID
}

var heldMembers = [2]string{"pg1", "pg2"}

// keys is the admin's client of the etcd API of one witness.
func (r *rig) keys(n *lab.Node) *clientv3.Client {
	return etcdclient.NewTLS(r.t, r.Client, r.Admin.TLS(), n.Addr(lab.EtcdPort))
}

// begin makes pg1 the primary.
func (h *held) begin(ctx context.Context) error {
	for i := range h.leases {
		lease, err := h.keys.Grant(ctx, 3600)
		if err != nil {
			return err
		}
		h.leases[i] = lease.ID
	}
	_, err := h.keys.Put(ctx, h.key("config"), `{"ttl":3600,"loop_wait":1200}`)
	return errors.Join(err, h.lead(ctx, 0))
}

// handOver is a switchover as Patroni makes it.
func (h *held) handOver(ctx context.Context, to int) error {
	_, err := h.keys.Txn(ctx).If(clientv3.Compare(clientv3.Value(h.key("leader")), "=", heldMembers[1-to])).Then(clientv3.OpDelete(h.key("leader"))).Commit()
	return errors.Join(err, h.lead(ctx, to))
}

func (h *held) lead(ctx context.Context, i int) error {
	for j, role := range map[int]string{i: "primary", 1 - i: "replica"} {
		if _, err := h.keys.Put(ctx, h.key("members/"+heldMembers[j]), fakepatroni.MemberJSON(h.addresses[j], 8008, role, 1), clientv3.WithLease(h.leases[j])); err != nil {
			return err
		}
	}
	_, err := h.keys.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(h.key("leader")), "=", 0)).
		Then(clientv3.OpPut(h.key("leader"), heldMembers[i], clientv3.WithLease(h.leases[i]))).Commit()
	return err
}

func (h *held) key(rest string) string { return "/service/" + h.name + "/" + rest }

// manifest has the entries of its hosts, and its own. Their fence device is "hand".
func (h *held) manifest() (hosts, cluster string) {
	fill := strings.NewReplacer("$C", h.name, "$1", h.addresses[0], "$2", h.addresses[1]).Replace
	return fill("- {name: $C-1, addresses: [$1], fence: [{level: 1, device: hand}]}\n- {name: $C-2, addresses: [$2], fence: [{level: 1, device: hand}]}\n"),
		fill("- {name: $C, kind: patroni, members: [{name: pg1, host: $C-1}, {name: pg2, host: $C-2}]}\n")
}

// declareHeld declares clusters, with a person as the fence device of all.
func (r *rig) declareHeld(all ...*held) {
	r.t.Helper()
	var hosts, clusters strings.Builder
	for _, h := range all {
		own, cluster := h.manifest()
		hosts.WriteString(own)
		clusters.WriteString(cluster)
	}
	r.declare("devices: [{name: hand, driver: manual, settings: {instructions: pull it}}]\nhosts:\n" + hosts.String() + "clusters:\n" + clusters.String())
}

// demo is the cluster of the pages. Its keys are written at the last witness.
func (r *rig) demo() *held {
	r.t.Helper()
	h := &held{keys: r.keys(r.Nodes[2]), name: "demo", addresses: [2]string{"10.0.1.21", "10.0.2.21"}}
	r.declareHeld(h)
	must.NoError(r.t, h.begin(r.t.Context()))
	r.WaitUpToDate(r.t)
	return h
}
