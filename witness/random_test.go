package witness_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
)

var seedFlag = flag.Uint64("seed", 0, "play this seed only of TestRandomEntries or TestHostileEntries")

// TestRandomEntries applies entries that are well formed and make no sense:
// anybody who may write to the log can produce them. None may panic or break
// an invariant, and a witness that was restored on the way must end alike.
func TestRandomEntries(t *testing.T) {
	last := uint64(400)
	if testing.Short() {
		last = 50
	}
	memlog.RunSeeds(t, *seedFlag, last, func(seed uint64) {
		const entries = 150
		w := &twins{t, witness.New(), witness.New()}
		g := &nonsense{rng: rand.New(rand.NewPCG(seed, 1)), twins: w}
		cut := g.rng.IntN(entries)
		for i := range entries {
			if i == cut {
				w.restart()
			}
			w.apply(entry.Entry{Index: uint64(i + 1), Term: 1 + uint64(i)/50, Stamp: g.stamp(), Cmd: memlog.RoundTripCommand(t, g.command())})
		}
		w.end()
	})
}

// nonsense makes random commands from a small vocabulary.
type nonsense struct {
	*twins
	rng *rand.Rand
	now entry.Time
}

func pick[T any](g *nonsense, of ...T) T { return of[g.rng.IntN(len(of))] }

func (g *nonsense) stamp() entry.Stamp {
	g.now = g.now.Add(time.Duration(g.rng.IntN(8000)) * time.Millisecond)
	return entry.Stamp{Time: g.now, Wall: g.now.Sub(0).Milliseconds()}
}

func (g *nonsense) lease() int64 { return int64(g.rng.IntN(7)) }

func (g *nonsense) member() string { return pick(g, "pg1", "pg2", "pg3", "z1", "z2", "", "\xff") }

func (g *nonsense) host() string { return pick(g, "h1", "h2", "h3", "h4", "h5", "h6", "h7", "h9") }

func (g *nonsense) cluster() string { return pick(g, "pg", "pg", "zz", "gone", "") }

func (g *nonsense) command() entry.Command {
	switch g.rng.IntN(28) {
	case 20, 21, 22, 23, 24, 25, 26:
		return g.qnetd()
	case 27:
		return g.qnetdExpire()
	case 0:
		return witness.Configure{Config: g.config()}
	case 1, 2, 3:
		return cluster.LeaseGrant{ID: g.lease(), TTL: int64(g.rng.IntN(60))}
	case 4:
		return cluster.LeaseRevoke{ID: g.lease()}
	case 5, 6:
		return cluster.LeaseExpire{IDs: []int64{g.lease(), g.lease()}, Term: 1 + uint64(g.rng.IntN(4))}
	case 15, 16:
		id := g.lease()
		lease, _ := g.s.KV.Lease(id)
		rest := cluster.RemainingTTL{ID: id, Epoch: uint64(g.rng.IntN(9)), RemainingMS: int64(g.rng.IntN(70000)) - 9000}
		if lease != nil && g.rng.IntN(4) > 0 {
			rest.Epoch = lease.Epoch
		}
		return cluster.LeaseCheckpoint{Remaining: []cluster.RemainingTTL{rest, {ID: g.lease(), Epoch: 1}}, Term: 1 + uint64(g.rng.IntN(4))}
	case 7:
		return host.Observe{Witness: pick(g, "w1", "w2", "w3"), Items: []host.Observation{{
			Host: g.host(), Cluster: g.cluster(), Kind: pick(g, "reach", "session", "renewal", "fence"), Down: g.rng.IntN(3) > 0,
			Device: pick(g, "dh1", "dh2", "dh4", "no"),
		}}}
	case 18:
		return pick[entry.Command](g,
			membership.NodeKey{Node: pick(g, "w1", "w2", ""), PublicKey: pick(g, "p1", "p2")},
			secret.DataKey{Version: uint64(g.rng.IntN(4)), Wrapped: []secret.WrappedKey{{Node: pick(g, "w1", "w2"), Key: "b"}}},
			secret.AddWrappedKey{Version: uint64(g.rng.IntN(4)), Node: pick(g, "w1", "w2"), PublicKey: pick(g, "p1", "p2"), Key: "b"},
			secret.Reseal{BaseVersion: g.s.ConfigVersion, Settings: []secret.ResealedItem{{Device: "dh1", Setting: "password", Value: fmt.Sprintf("sealed:v%d:x", g.rng.IntN(4))}}})
	case 17:
		return cluster.Approve{Request: g.request(), By: pick(g, "x", "z", ""), Reason: "w", Deny: g.rng.IntN(4) == 0}
	case 8, 9:
		return cluster.RequestCmd{Request: cluster.Request{
			Kind: pick(g, "fence-off", "fence-on", "confirm-off", "switchover", "reboot"), Requester: pick(g, "", "", "", g.host(), "pg1"),
			Timeout: time.Duration(g.rng.IntN(3)) * 20 * time.Second, Host: g.host(), Cluster: g.cluster(), To: g.member(),
			By: "x", Reason: "y", IdempotencyKey: pick(g, "", "", "k1", "k2"), Override: pick(g, nil, []string{"fence.primary", "fence.blast-radius", "fence.rate"}),
		}}
	case 10, 11:
		if p := witness.Decide(witness.View{State: g.s, Presence: host.Presence{Now: g.now, Voters: []string{"w1", "w2", "w3"}, Alive: []string{"w1"}}}); p != nil {
			return cluster.DecisionCmd{Decision: *p}
		}
		return cluster.DecisionCmd{Decision: g.plan()}
	case 12:
		return cluster.DecisionCmd{Decision: g.plan()}
	case 13, 14:
		return g.finished()
	}
	return cluster.Txn{Req: g.txn()}
}

func (g *nonsense) config() witness.Config {
	var cfg witness.Config
	for i := 1; i <= 7; i++ {
		h := fmt.Sprintf("h%d", i)
		cfg.Devices = append(cfg.Devices, host.Device{Name: "d" + h, Driver: "x", Settings: map[string]string{"password": pick(g, "clear", "sealed:v1:y")}})
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: h, Addresses: []string{"10.0.0." + h[1:]}, Fence: []host.FenceStep{{Level: 1, Device: "d" + h}}})
	}
	spec := cluster.ClusterSpec{
		Name: "pg", Kind: patroni.Name, Fencing: pick(g, "", "", "none"),
		OnUnconfirmedFencing: pick(g, "block", "lease-expiry"), Approval: pick(g, "", "", "overrides", "two-person"), FenceLimit: g.rng.IntN(4), SelfFencingMargin: entry.Duration(20 * time.Second),
		Members: []cluster.MemberSpec{{Name: "pg1", Host: "h1"}, {Name: "pg2", Host: pick(g, "h2", "h3")}},
	}
	if witness.AllKinds.Of(&spec).ProtectsLeaderKey(&spec) {
		spec.FastFailover = pick(g, "on", "observe", "off")
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	if g.rng.IntN(4) > 0 {
		cfg.Clusters = append(cfg.Clusters, g.corosync())
	}
	if g.rng.IntN(3) > 0 {
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name: "zz", Kind: patroni.Name, Fencing: pick(g, "", "none"),
			Members: []cluster.MemberSpec{{Name: "z1", Host: "h4"}, {Name: "z2", Host: "h5"}},
		})
	}
	return cfg
}

func (g *nonsense) plan() cluster.Decision {
	p := cluster.Decision{Cluster: g.cluster(), Rule: "x", Reason: "y", Refuse: g.rng.IntN(9) == 0, AwaitApproval: g.rng.IntN(9) == 0}
	if c := g.s.Cluster(p.Cluster); c != nil {
		p.ClusterVersion, p.Epoch = c.Version, c.Epoch
	}
	for id, r := range g.s.Requests() {
		if r.Status == cluster.StatusPending && g.rng.IntN(2) == 0 {
			p.Request = id
		}
	}
	pending := g.s.PendingActions()
	for range g.rng.IntN(3) {
		item := cluster.PlannedAction{
			Kind: pick(g, "fence-off", "fence-on", "release", "switchover", "fence-off"), Host: g.host(), Member: g.member(), To: g.member(),
			RevokeLease: g.rng.IntN(3) == 0,
		}
		if len(pending) > 0 && g.rng.IntN(2) == 0 {
			item.Replaces, item.Host = pending[0].ID, pending[0].Host
		}
		p.Actions = append(p.Actions, item)
	}
	if len(pending) > 0 && g.rng.IntN(8) == 0 {
		p.JoinAction = pending[0].ID
	}
	return p
}

func (g *nonsense) finished() cluster.ActionResult {
	f := cluster.ActionResult{
		Action: "nosuch", Executor: "w1", Outcome: pick(g, cluster.OutcomeConfirmed, cluster.OutcomeConfirmed, cluster.OutcomeRefused, cluster.OutcomeUnknown),
		EvidenceKind: pick(g, host.EvidenceObservedOff, host.EvidenceObservedOff, host.EvidenceUnknown, host.EvidenceFeedsOff, host.EvidenceSelfFenced, host.EvidenceOperator), Evidence: json.RawMessage(`{"power": "Off"}`),
	}
	if pending := g.s.PendingActions(); len(pending) > 0 {
		f.Action = pick(g, pending...).ID
	}
	return f
}

// request returns the number of a request that waits for approval, if any does.
func (g *nonsense) request() uint64 {
	for id, r := range g.s.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			return id
		}
	}
	return uint64(g.rng.IntN(20))
}

func (g *nonsense) key() []byte {
	return []byte("/service/" + pick(g, "pg", "pg", "zz") + "/" + pick(g, "leader", "leader", "leader", "members/"+g.member(), "failover", "config", "status", "optime/leader"))
}

func (g *nonsense) txn() kv.TxnRequest {
	key := g.key()
	value := pick(g, g.member(), g.member(), `{"state":"running","role":"replica"}`, `{"pause":true}`, `{"optime":7}`, "7")
	put := kv.Op{Put: &kv.PutRequest{Key: key, Value: []byte(value), Lease: g.lease(), IgnoreLease: g.rng.IntN(12) == 0}}
	if put.Put.IgnoreLease {
		put.Put.Lease = 0
	}
	del := kv.Op{Delete: &kv.DeleteRequest{Key: key}}
	if g.rng.IntN(10) == 0 {
		del.Delete.RangeEnd = []byte(kv.PrefixEnd("/service/"))
	}
	req := kv.TxnRequest{Success: []kv.Op{pick(g, put, put, del)}}
	if g.rng.IntN(2) == 0 {
		req.Compare = []kv.Compare{{Key: key, Target: kv.CompareTarget(g.rng.IntN(5)), Result: kv.CompareResult(g.rng.IntN(4)), Value: []byte(g.member()), Number: int64(g.rng.IntN(4))}}
		req.Failure = []kv.Op{pick(g, put, del)}
	}
	return req
}

// corosync declares a cluster whose policy changes from one time to the next.
func (g *nonsense) corosync() cluster.ClusterSpec {
	return cluster.ClusterSpec{
		Name:         "cs",
		Kind:         corosync.Name,
		Fencing:      pick(g, "", "off", "proactive", "proactive"),
		Members:      []cluster.MemberSpec{{Name: "n1", Host: "h6", NodeID: 1}, {Name: "n2", Host: "h7", NodeID: pick(g, uint32(2), 2, 3)}},
		CorosyncSpec: cluster.CorosyncSpec{WaitForAll: pick(g, "", "yes", "no", "no"), StrictLMS: pick(g, "", "", "yes")},
	}
}

func (g *nonsense) ids() []uint32 {
	return pick(g, []uint32{1, 2}, []uint32{1}, []uint32{2}, []uint32{1, 2, 3}, nil, []uint32{3, 0})
}

func (g *nonsense) ring() vote.Ring {
	return vote.Ring{Node: uint32(g.rng.IntN(3)), Seq: uint64(g.rng.IntN(4))}
}

// qnetd makes messages of sessions that mostly exist.
func (g *nonsense) qnetd() entry.Command {
	cmd := corosync.QnetdCmd{Owner: pick(g, "w1", "w2"), Boot: pick(g, uint64(1), 1, 1, 2)}
	for range 1 + g.rng.IntN(3) {
		op := corosync.QnetdOp{
			Kind:    pick(g, "init", "init", "option", "config", "config", "membership", "membership", "membership", "quorum", "heuristics", "ask", "answered", "answered", "down", "timer", "nonsense"),
			Cluster: pick(g, "cs", "cs", "cs", "cs", "cs", "pg", "gone"), Node: uint32(g.rng.IntN(4)), Conn: uint64(g.rng.IntN(40)), Number: uint64(g.rng.IntN(12)),
			Algorithm: pick(g, vote.FFSplit, vote.FFSplit, vote.LMS, vote.TwoNodeLMS, vote.Test, 9), Heartbeat: uint32(g.rng.IntN(9000)),
			TieBreaker: vote.TieBreaker{Mode: uint8(g.rng.IntN(4)), Node: uint32(g.rng.IntN(3))}, Addr: pick(g, "10.0.0.1:1", "10.0.0.2:1", "x"),
			Verified: g.rng.IntN(2) == 0, KeepsVote: g.rng.IntN(4) == 0, Ring: g.ring(), Nodes: g.ids(), Leaving: g.ids(), Initial: g.rng.IntN(2) == 0,
			Heuristics: vote.Heuristics(g.rng.IntN(5)), KeepActive: g.rng.IntN(2) == 0, Quorate: g.rng.IntN(2) == 0,
			VoteSeq: uint32(g.rng.IntN(6)), Cause: pick(g, "closed", "broken", "dropped", "expired", "power", "x"),
		}
		if c := g.s.Cluster("cs"); c != nil && corosync.QuorumOf(c) != nil {
			if n := corosync.QuorumOf(c).Node(op.Node); n != nil && n.Session != nil && g.rng.IntN(4) > 0 { // a message that fits
				cmd.Owner, cmd.Boot, op.Conn, op.Number, op.VoteSeq = n.Session.Owner, n.Session.Boot, n.Session.Conn, n.Session.LastOp+1, n.Session.VoteSeq
			}
		}
		cmd.Ops = append(cmd.Ops, op)
	}
	return cmd
}

func (g *nonsense) qnetdExpire() entry.Command {
	ref := corosync.SessionRef{Cluster: pick(g, "cs", "cs", "pg", ""), Node: uint32(g.rng.IntN(4)), Index: uint64(g.rng.IntN(150))}
	if c := g.s.Cluster(ref.Cluster); c != nil && corosync.QuorumOf(c) != nil && g.rng.IntN(4) > 0 {
		ref.Index = cmp.Or(scenario.SessionRef(g.s, ref.Cluster, ref.Node).Index, ref.Index)
	}
	return corosync.QnetdExpire{Items: []corosync.SessionRef{ref}, Term: g.s.Term + uint64(g.rng.IntN(2))}
}
