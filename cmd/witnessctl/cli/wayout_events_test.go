package cli

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/hw"
	"quorate/witness"
	"quorate/witness/cluster/corosync/vote"
	"quorate/witness/drift"
	"quorate/witness/httpapi"
	"quorate/witness/member/enrol"
	"quorate/witness/member/pki"
)

// reports are what the witnesses of a trio say of themselves, compared as they are by
// a real one.
type reports struct{ all []drift.Heard }

func (r *reports) Found() []drift.Difference { return drift.Compare(r.all, time.Now()) }

func (r *reports) Look(context.Context) ([]drift.Self, []drift.Difference) {
	var out []drift.Self
	for i := range r.all {
		out = append(out, r.all[i].Self)
	}
	return out, r.Found()
}

// of is the report of one witness.
func (r *reports) of(name string) *drift.Self {
	return &r.all[slices.IndexFunc(r.all, func(h drift.Heard) bool { return h.Node == name })].Self
}

// signer signs certificates as a witness does, with the authority in the log.
type signer struct {
	*httpapi.Memory
	unasked
}

type unasked struct{ witness.Node }

func (signer) Name() string   { return "w1" }
func (signer) IsLeader() bool { return true }

func (signer) SealText(_, plain string) (string, error) {
	return witness.SealedPrefix + "1:" + plain, nil
}

func (signer) OpenText(_, text string) (string, error) {
	return strings.TrimPrefix(text, witness.SealedPrefix+"1:"), nil
}

// issuer lets nobody join.
type issuer struct{ *enrol.Keeper }

func (issuer) Join(context.Context, httpapi.JoinOrder, string) (httpapi.JoinAnswer, error) {
	return httpapi.JoinAnswer{}, witness.ErrNoQuorum
}

// newWalker has witnesses that compare themselves, and sign.
func newWalker(t *testing.T) *walker {
	w := &walker{nodes: map[uint32]uint64{}}
	for i := range 3 {
		w.reports.all = append(w.reports.all, drift.Heard{Self: drift.Self{Node: fmt.Sprintf("w%d", i+1), Version: "0.2.0", Wall: time.Now().UnixMilli()}})
	}
	w.trio = newTrio(t, func(tr *trio, o *httpapi.Options) {
		o.Drift = &w.reports
		o.Identity = issuer{&enrol.Keeper{Node: signer{Memory: tr.mem}, Sealer: signer{}, Log: slog.New(slog.DiscardHandler)}}
	})
	return w
}

// found gives the witnesses an authority, which signs from then on.
func (w *walker) found() {
	w.t.Helper()
	ca, err := pki.NewAuthority("demo", 24*time.Hour, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	key, err := ca.KeyPEM()
	if err != nil {
		w.t.Fatal(err)
	}
	sealed, _ := signer{}.SealText("", string(key))
	w.apply(witness.Authority{Cert: string(ca.PEM()), Key: sealed, By: "anna"})
}

// warn does what a witness does all the time: it looks which certificates end.
func (w *walker) warn() {
	s := w.mem.State()
	for _, c := range s.Certificates() {
		next := *c
		if next.Left = s.Warning(c, time.Now().Unix()); next.Left != c.Left {
			w.apply(next)
		}
	}
}

// membership does to the members what the command that was typed orders.
func (w *walker) membership(args []string) {
	w.mem.Describe(func(n *httpapi.NodeInfo) {
		switch args[1] {
		case "remove":
			n.Members = slices.DeleteFunc(n.Members, func(m httpapi.NodeMember) bool { return m.Name == args[2] })
		case "promote":
			n.Members[slices.IndexFunc(n.Members, func(m httpapi.NodeMember) bool { return m.Name == args[2] })].Voter = true
		}
	})
}

// connects is the start of corosync-qdevice on a node: it and all that are there tell the
// witnesses whom they see.
func (w *walker) connects(host string) {
	w.t.Helper()
	node := uint32(host[1] - '0')
	all := append(slices.Collect(maps.Keys(w.nodes)), node)
	slices.Sort(all)
	op := func(node uint32, op witness.QnetdOp) {
		op.Cluster, op.Node, op.Conn, op.Op = "files", node, uint64(node), w.nodes[node]
		w.nodes[node]++
		w.apply(witness.QnetdCmd{Owner: "w2", Boot: 1, Ops: []witness.QnetdOp{op}})
	}
	w.nodes[node] = 0
	op(node, witness.QnetdOp{Kind: witness.QnetdInit, Algorithm: vote.FFSplit, Heartbeat: 8000, TieBreaker: vote.TieBreaker{Mode: vote.TieLowest}, Addr: fmt.Sprintf("10.3.0.%d:4000", node), TLS: true, Verified: true})
	op(node, witness.QnetdOp{Kind: witness.QnetdConfig, Nodes: []uint32{1, 2}, Initial: true})
	for _, n := range all {
		op(n, witness.QnetdOp{Kind: witness.QnetdMembership, Nodes: all, Ring: vote.Ring{Node: 1, Seq: uint64(10 * len(all))}})
	}
}

// fails makes happen what no transcript needs; false for what it does not know.
func (w *walker) fails(what string) bool {
	w.t.Helper()
	switch what {
	case "anna's certificate ends":
		w.found()
		c := witness.Certificate{Serial: "01", Kind: "principal", Name: "anna", From: time.Now().Add(-9000 * time.Hour).Unix(), Until: time.Now().Add(-time.Hour).Unix(), Left: -1}
		w.apply(c)
	case "a corosync cluster without its nodes":
		cfg := *w.mem.State().Config
		cfg.Hosts = append(slices.Clone(cfg.Hosts), witness.Host{Name: "n1", Addresses: []string{"10.3.0.1"}}, witness.Host{Name: "n2", Addresses: []string{"10.3.0.2"}})
		cfg.Clusters = append(slices.Clone(cfg.Clusters), witness.ClusterSpec{Name: "files", Kind: witness.KindCorosync, Fencing: witness.FencingOff, Members: []witness.MemberSpec{
			{Name: "n1", Host: "n1", Node: 1}, {Name: "n2", Host: "n2", Node: 2},
		}})
		w.apply(witness.Configure{Config: cfg, By: "anna"})
	case "n1 connects":
		w.connects("n1")
	case "w4 is removed, and stays":
		w.mem.Describe(func(n *httpapi.NodeInfo) {
			n.Members = append(n.Members, httpapi.NodeMember{Name: "w4", Peer: "10.1.0.4:7400", Alive: true})
		})
		w.apply(witness.MemberCmd{Op: witness.MemberRemove, Name: "w4", By: "anna", Reason: "it is old"})
	case "w3 has no vote":
		w.mem.Describe(func(n *httpapi.NodeInfo) { n.Members[2].Voter = false })
	case "w3 is older":
		w.reports.of("w3").Version = "0.1.0"
	case "the disk of w2 fills":
		w.reports.of("w2").Troubles = []hw.Trouble{{Grave: true, Text: "only 150 MB are free for its data", Do: "remove what nobody needs; this shows what is largest:", Run: "du -xh / | sort -h | tail -20"}}
	default:
		return false
	}
	return true
}

// onWitness runs a command that was printed for the machine of a witness; false for
// what nobody could run there.
func (w *walker) onWitness(host, command string) bool {
	switch command {
	case "systemctl restart witnessd":
		w.reports.of(host).Version = "0.2.0" // whoever was told to install it has
		w.mem.Describe(func(n *httpapi.NodeInfo) {
			for i := range n.Members {
				n.Members[i].Alive = n.Members[i].Alive || n.Members[i].Name == host
			}
		})
	case "du -xh / | sort -h | tail -20":
		w.reports.of(host).Troubles = nil
	default:
		return false
	}
	return true
}
