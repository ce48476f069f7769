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
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/secret"
)

var seedFlag = flag.Uint64("seed", 0, "play this seed only of TestRandomEntries or TestHostileEntries")

// TestRandomEntries applies well-formed but meaningless entries, which anyone with write access to
// the Raft log could produce. No entry may panic or break an invariant, and a witness that restarts
// from a snapshot must end in the same state.
func TestRandomEntries(t *testing.T) {
	last := uint64(400)
	if testing.Short() {
		last = 50
	}
	memlog.RunSeeds(t, *seedFlag, last, func(seed uint64) {
		const entries = 150
		w := &statePair{t, witness.New(), witness.New()}
		g := &commandGenerator{rng: rand.New(rand.NewPCG(seed, 1)), statePair: w}
		cut := g.rng.IntN(entries)
		for i := range entries {
			if i == cut {
				w.restartFromSnapshot()
			}
			stamp := g.nextStamp()
			cmd := memlog.RoundTripCommand(t, g.randomCommand())
			w.applyToBoth(entry.Entry{Index: uint64(i + 1), Term: 1 + uint64(i)/50, Stamp: stamp, Cmd: cmd})
		}
		w.checkSameHash()
	})
}

// commandGenerator generates random commands from a small set of names and values.
type commandGenerator struct {
	*statePair
	rng *rand.Rand
	now entry.Time
}

func pickOne[T any](g *commandGenerator, of ...T) T { return of[g.rng.IntN(len(of))] }

// nextStamp advances the time by up to 8 s and returns it as a stamp.
func (g *commandGenerator) nextStamp() entry.Stamp {
	g.now = g.now.Add(time.Duration(g.rng.IntN(8000)) * time.Millisecond)
	return entry.Stamp{Time: g.now, Wall: g.now.Sub(0).Milliseconds()}
}

func (g *commandGenerator) randomLeaseID() int64 { return int64(g.rng.IntN(7)) }

func (g *commandGenerator) randomMember() string {
	return pickOne(g, "pg1", "pg2", "pg3", "z1", "z2", "", "\xff")
}

func (g *commandGenerator) randomHost() string {
	return pickOne(g, "h1", "h2", "h3", "h4", "h5", "h6", "h7", "h9")
}

func (g *commandGenerator) randomCluster() string { return pickOne(g, "pg", "pg", "zz", "gone", "") }

// randomCommand returns a command of a random kind. Some commands are derived from the current
// state, so that they have a chance of being accepted.
func (g *commandGenerator) randomCommand() entry.Command {
	switch g.rng.IntN(28) {
	case 20, 21, 22, 23, 24, 25, 26:
		return g.randomQnetdCommand()
	case 27:
		return g.randomQnetdExpire()
	case 0:
		return witness.Configure{Config: g.randomConfig()}
	case 1, 2, 3:
		return cluster.LeaseGrant{ID: g.randomLeaseID(), TTL: int64(g.rng.IntN(60))}
	case 4:
		return cluster.LeaseRevoke{ID: g.randomLeaseID()}
	case 5, 6:
		return cluster.LeaseExpire{IDs: []int64{g.randomLeaseID(), g.randomLeaseID()}, Term: 1 + uint64(g.rng.IntN(4))}
	case 15, 16:
		id := g.randomLeaseID()
		lease, _ := g.state.KV.Lease(id)
		rest := cluster.RemainingTTL{ID: id, Epoch: uint64(g.rng.IntN(9)), RemainingMS: int64(g.rng.IntN(70000)) - 9000}
		if lease != nil && g.rng.IntN(4) > 0 {
			rest.Epoch = lease.Epoch
		}
		return cluster.LeaseCheckpoint{
			Remaining: []cluster.RemainingTTL{rest, {ID: g.randomLeaseID(), Epoch: 1}},
			Term:      1 + uint64(g.rng.IntN(4)),
		}
	case 7:
		return host.Observe{Witness: pickOne(g, "w1", "w2", "w3"), Items: []host.Observation{{
			Host:    g.randomHost(),
			Cluster: g.randomCluster(),
			Kind:    pickOne(g, "reach", "session", "renewal", "fence"),
			Down:    g.rng.IntN(3) > 0,
			Device:  pickOne(g, "dh1", "dh2", "dh4", "no"),
		}}}
	case 18:
		return pickOne[entry.Command](g,
			membership.NodeKey{Node: pickOne(g, "w1", "w2", ""), PublicKey: pickOne(g, "p1", "p2")},
			secret.DataKey{
				Version: uint64(g.rng.IntN(4)),
				Wrapped: []secret.WrappedKey{{Node: pickOne(g, "w1", "w2"), Key: "b"}},
			},
			secret.AddWrappedKey{
				Version:   uint64(g.rng.IntN(4)),
				Node:      pickOne(g, "w1", "w2"),
				PublicKey: pickOne(g, "p1", "p2"),
				Key:       "b",
			},
			secret.Reseal{
				BaseVersion: g.state.ConfigVersion,
				Settings: []secret.ResealedItem{
					{Device: "dh1", Setting: "password", Value: fmt.Sprintf("sealed:v%d:x", g.rng.IntN(4))},
				},
			})
	case 17:
		return cluster.Approve{
			Request: g.randomRequestID(),
			By:      pickOne(g, "x", "z", ""),
			Reason:  "w",
			Deny:    g.rng.IntN(4) == 0,
		}
	case 8, 9:
		return cluster.RequestCmd{Request: cluster.Request{
			Kind:           pickOne(g, "fence-off", "fence-on", "confirm-off", "switchover", "reboot"),
			Requester:      pickOne(g, "", "", "", g.randomHost(), "pg1"),
			Timeout:        time.Duration(g.rng.IntN(3)) * 20 * time.Second,
			Host:           g.randomHost(),
			Cluster:        g.randomCluster(),
			To:             g.randomMember(),
			By:             "x",
			Reason:         "y",
			IdempotencyKey: pickOne(g, "", "", "k1", "k2"),
			Override:       pickOne(g, nil, []string{"fence.primary", "fence.blast-radius", "fence.rate"}),
		}}
	case 10, 11:
		presence := host.Presence{Now: g.now, Voters: []string{"w1", "w2", "w3"}, Alive: []string{"w1"}}
		if p := witness.Decide(witness.View{State: g.state, Presence: presence}); p != nil {
			return cluster.DecisionCmd{Decision: *p}
		}
		return cluster.DecisionCmd{Decision: g.randomDecision()}
	case 12:
		return cluster.DecisionCmd{Decision: g.randomDecision()}
	case 13, 14:
		return g.randomActionResult()
	}
	return cluster.Txn{Req: g.randomTxn()}
}

func (g *commandGenerator) randomConfig() witness.Config {
	var cfg witness.Config
	for i := 1; i <= 7; i++ {
		h := fmt.Sprintf("h%d", i)
		cfg.Devices = append(cfg.Devices, host.Device{
			Name:     "d" + h,
			Driver:   "x",
			Settings: map[string]string{"password": pickOne(g, "clear", "sealed:v1:y")},
		})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h,
			Addresses: []string{"10.0.0." + h[1:]},
			Fence:     []host.FenceStep{{Level: 1, Device: "d" + h}},
		})
	}
	spec := cluster.ClusterSpec{
		Name:                 "pg",
		Kind:                 patroni.Name,
		Fencing:              pickOne(g, "", "", "none"),
		OnUnconfirmedFencing: pickOne(g, "block", "lease-expiry"),
		Approval:             pickOne(g, "", "", "overrides", "two-person"),
		FenceLimit:           g.rng.IntN(4),
		SelfFencingMargin:    entry.Duration(20 * time.Second),
		Members: []cluster.MemberSpec{
			{Name: "pg1", Host: "h1"},
			{Name: "pg2", Host: pickOne(g, "h2", "h3")},
		},
	}
	if witness.AllKinds.Of(&spec).ProtectsLeaderKey(&spec) {
		spec.FastFailover = pickOne(g, "on", "observe", "off")
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	if g.rng.IntN(4) > 0 {
		cfg.Clusters = append(cfg.Clusters, g.randomCorosyncSpec())
	}
	if g.rng.IntN(3) > 0 {
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name: "zz", Kind: patroni.Name, Fencing: pickOne(g, "", "none"),
			Members: []cluster.MemberSpec{{Name: "z1", Host: "h4"}, {Name: "z2", Host: "h5"}},
		})
	}
	cfg.BGP.LocalAS = 65001
	cfg.Routers = []routing.RouterSpec{{Name: "r1", AS: 65000, Addresses: []string{"10.0.1.1"}}}
	for i := range cfg.Clusters {
		if spec := &cfg.Clusters[i]; spec.Kind == patroni.Name {
			address := fmt.Sprint("192.0.2.", spec.Name[0])
			spec.ServiceAddresses = []cluster.ServiceAddress{{Address: address, Method: cluster.MethodBGP}}
		}
	}
	return cfg
}

// randomDecision returns a decision with random actions. It uses the cluster's current version and
// epoch, so that it is not refused as outdated.
func (g *commandGenerator) randomDecision() cluster.Decision {
	p := cluster.Decision{
		Cluster:       g.randomCluster(),
		Rule:          "x",
		Reason:        "y",
		Refuse:        g.rng.IntN(9) == 0,
		AwaitApproval: g.rng.IntN(9) == 0,
	}
	if c := g.state.Cluster(p.Cluster); c != nil {
		p.ClusterVersion, p.Epoch = c.Version, c.Epoch
	}
	for id, r := range g.state.Requests() {
		if r.Status == cluster.StatusPending && g.rng.IntN(2) == 0 {
			p.Request = id
		}
	}
	pending := g.state.PendingActions()
	for range g.rng.IntN(3) {
		item := cluster.PlannedAction{
			Kind:        pickOne(g, "fence-off", "fence-on", "release", "switchover", "fence-off"),
			Host:        g.randomHost(),
			Member:      g.randomMember(),
			To:          g.randomMember(),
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

func (g *commandGenerator) randomActionResult() cluster.ActionResult {
	f := cluster.ActionResult{
		Action:   "nosuch",
		Executor: "w1",
		Outcome: pickOne(g, cluster.OutcomeConfirmed, cluster.OutcomeConfirmed, cluster.OutcomeRefused,
			cluster.OutcomeUnknown),
		EvidenceKind: pickOne(g, host.EvidenceObservedOff, host.EvidenceObservedOff, host.EvidenceUnknown,
			host.EvidenceFeedsOff, host.EvidenceSelfFenced, host.EvidenceOperator),
		Evidence: json.RawMessage(`{"power": "Off"}`),
	}
	if pending := g.state.PendingActions(); len(pending) > 0 {
		f.Action = pickOne(g, pending...).ID
	}
	return f
}

// randomRequestID returns the ID of a request that awaits approval, or a random number if there is
// none.
func (g *commandGenerator) randomRequestID() uint64 {
	for id, r := range g.state.Requests() {
		if r.Status == cluster.StatusAwaitingApproval {
			return id
		}
	}
	return uint64(g.rng.IntN(20))
}

func (g *commandGenerator) randomKey() []byte {
	return []byte("/service/" + pickOne(g, "pg", "pg", "zz") + "/" +
		pickOne(g, "leader", "leader", "leader", "members/"+g.randomMember(), "failover", "config", "status",
			"optime/leader"))
}

func (g *commandGenerator) randomTxn() kv.TxnRequest {
	key := g.randomKey()
	value := pickOne(g, g.randomMember(), g.randomMember(), `{"state":"running","role":"replica"}`, `{"pause":true}`,
		`{"optime":7}`, "7")
	put := kv.Op{
		Put: &kv.PutRequest{Key: key, Value: []byte(value), Lease: g.randomLeaseID(), IgnoreLease: g.rng.IntN(12) == 0},
	}
	if put.Put.IgnoreLease {
		put.Put.Lease = 0
	}
	del := kv.Op{Delete: &kv.DeleteRequest{Key: key}}
	if g.rng.IntN(10) == 0 {
		del.Delete.RangeEnd = []byte(kv.PrefixEnd("/service/"))
	}
	req := kv.TxnRequest{Success: []kv.Op{pickOne(g, put, put, del)}}
	if g.rng.IntN(2) == 0 {
		req.Compare = []kv.Compare{{
			Key:    key,
			Target: kv.CompareTarget(g.rng.IntN(5)),
			Result: kv.CompareResult(g.rng.IntN(4)),
			Value:  []byte(g.randomMember()),
			Number: int64(g.rng.IntN(4)),
		}}
		req.Failure = []kv.Op{pickOne(g, put, del)}
	}
	return req
}

// randomCorosyncSpec returns the corosync cluster "cs" with a random policy.
func (g *commandGenerator) randomCorosyncSpec() cluster.ClusterSpec {
	return cluster.ClusterSpec{
		Name:    "cs",
		Kind:    corosync.Name,
		Fencing: pickOne(g, "", "off", "proactive", "proactive"),
		Members: []cluster.MemberSpec{
			{Name: "n1", Host: "h6", NodeID: 1},
			{Name: "n2", Host: "h7", NodeID: pickOne(g, uint32(2), 2, 3)},
		},
		CorosyncSpec: cluster.CorosyncSpec{
			WaitForAll: pickOne(g, "", "yes", "no", "no"),
			StrictLMS:  pickOne(g, "", "", "yes"),
		},
	}
}

func (g *commandGenerator) randomNodeIDs() []uint32 {
	return pickOne(g, []uint32{1, 2}, []uint32{1}, []uint32{2}, []uint32{1, 2, 3}, nil, []uint32{3, 0})
}

func (g *commandGenerator) randomRing() vote.Ring {
	return vote.Ring{Node: uint32(g.rng.IntN(3)), Seq: uint64(g.rng.IntN(4))}
}

// randomQnetdCommand returns random qnetd messages, most of which belong to an existing session.
func (g *commandGenerator) randomQnetdCommand() entry.Command {
	cmd := corosync.QnetdCmd{Owner: pickOne(g, "w1", "w2"), Boot: pickOne(g, uint64(1), 1, 1, 2)}
	for range 1 + g.rng.IntN(3) {
		op := corosync.QnetdOp{
			Kind: pickOne(g, "init", "init", "option", "config", "config", "membership", "membership",
				"membership", "quorum", "heuristics", "ask", "answered", "answered", "down", "timer", "nonsense"),
			Cluster:    pickOne(g, "cs", "cs", "cs", "cs", "cs", "pg", "gone"),
			Node:       uint32(g.rng.IntN(4)),
			Conn:       uint64(g.rng.IntN(40)),
			Number:     uint64(g.rng.IntN(12)),
			Algorithm:  pickOne(g, vote.FFSplit, vote.FFSplit, vote.LMS, vote.TwoNodeLMS, vote.Test, 9),
			Heartbeat:  uint32(g.rng.IntN(9000)),
			TieBreaker: vote.TieBreaker{Mode: uint8(g.rng.IntN(4)), Node: uint32(g.rng.IntN(3))},
			Addr:       pickOne(g, "10.0.0.1:1", "10.0.0.2:1", "x"),
			Verified:   g.rng.IntN(2) == 0,
			KeepsVote:  g.rng.IntN(4) == 0,
			Ring:       g.randomRing(),
			Nodes:      g.randomNodeIDs(),
			Leaving:    g.randomNodeIDs(),
			Initial:    g.rng.IntN(2) == 0,
			Heuristics: vote.Heuristics(g.rng.IntN(5)),
			KeepActive: g.rng.IntN(2) == 0,
			Quorate:    g.rng.IntN(2) == 0,
			VoteSeq:    uint32(g.rng.IntN(6)),
			Cause:      pickOne(g, "closed", "broken", "dropped", "expired", "power", "x"),
		}
		if c := g.state.Cluster("cs"); c != nil && corosync.QuorumOf(c) != nil {
			// Usually make the message match the node's session.
			if n := corosync.QuorumOf(c).Node(op.Node); n != nil && n.Session != nil && g.rng.IntN(4) > 0 {
				cmd.Owner = n.Session.Owner
				cmd.Boot = n.Session.Boot
				op.Conn = n.Session.Conn
				op.Number = n.Session.LastOp + 1
				op.VoteSeq = n.Session.VoteSeq
			}
		}
		cmd.Ops = append(cmd.Ops, op)
	}
	return cmd
}

func (g *commandGenerator) randomQnetdExpire() entry.Command {
	ref := corosync.SessionRef{
		Cluster: pickOne(g, "cs", "cs", "pg", ""),
		Node:    uint32(g.rng.IntN(4)),
		Index:   uint64(g.rng.IntN(150)),
	}
	if c := g.state.Cluster(ref.Cluster); c != nil && corosync.QuorumOf(c) != nil && g.rng.IntN(4) > 0 {
		ref.Index = cmp.Or(scenario.SessionRef(g.state, ref.Cluster, ref.Node).Index, ref.Index)
	}
	return corosync.QnetdExpire{Items: []corosync.SessionRef{ref}, Term: g.state.Term + uint64(g.rng.IntN(2))}
}
