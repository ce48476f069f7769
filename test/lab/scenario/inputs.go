package scenario

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
)

// inputs are what a line of a scenario can begin with.
var inputs = map[string]func(*Scenario, input){
	"test-devices": inTestDevices,
	"config":       inConfig,
	"validate":     inValidate,
	"wait":         func(sc *Scenario, in input) { sc.Advance(sc.duration(in.at(0))) },
	// a new leader says how long nobody led
	"unled": func(sc *Scenario, in input) {
		sc.apply(entry.Noop{Leaderless: sc.duration(in.at(0)), Blackout: in.at(1) == "blackout"})
	},
	"moot": func(sc *Scenario, in input) {
		for _, a := range sc.State().PendingActions() {
			if a.Host == in.at(0) {
				sc.say("not begun: %s", sc.State().ObsoleteReason(a))
			}
		}
	},
	"term":  func(sc *Scenario, in input) { sc.SetTerm(uint64(sc.number(in.at(0)))) },
	"alive": func(sc *Scenario, in input) { sc.presence.Alive = strings.Split(in.at(0), ",") },
	"impaired": func(sc *Scenario, in input) { // `impaired w2 disk-full why=...`, or none
		sc.presence.Impaired = nil
		if in.at(0) != "" {
			sc.presence.Impaired = []health.Impairment{{Witness: in.at(0), Cause: in.at(1), Reason: in.get("why", ""), Peer: in.get("peer", "")}}
		}
	},
	"lease": func(sc *Scenario, in input) {
		sc.apply(cluster.LeaseGrant{ID: sc.number(in.at(0)), TTL: in.num(sc, "ttl", 30)})
	},
	"revoke":   func(sc *Scenario, in input) { sc.apply(cluster.LeaseRevoke{ID: sc.number(in.at(0))}) },
	"expire":   inExpire,
	"create":   inCreate,
	"put":      inPut,
	"giveup":   inGiveUp,
	"delete":   func(sc *Scenario, in input) { sc.txn(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(in.at(0))})) },
	"member":   inMember,
	"settings": inSettings,
	"sync":     inSync,
	"failsafe": inFailsafe,
	"armed":    inArmed,
	"probe":    inProbe,
	"evidence": inEvidence,
	"optime":   inOptime,
	"observe":  inObserve,
	"request":  inRequest,
	"approve":  inApprove,
	"cancel":   inCancel,
	"begin":    inBegin,
	"effect":   inEffect,
	"risks":    inRisks,
	"nodekey":  func(sc *Scenario, in input) { sc.apply(membership.NodeKey{Node: in.at(0), PublicKey: in.at(1)}) },
	"datakey":  inDataKey,
	"sealkey":  inSealKey,
	"reseal":   inReseal,
	"keys":     inKeys,
	"preview":  inPreview,
	"ready":    inReady,
	"decide":   inDecide,
	"propose":  func(sc *Scenario, _ input) { sc.propose(sc.saved) },
	"explain":  func(sc *Scenario, in input) { sc.sayVerdict(witness.Evaluate(sc.View(), in.at(0))) },
	"health":   inHealth,
	"headline": inHeadline,
	"lost":     func(sc *Scenario, in input) { sc.presence.NoQuorumFor = sc.duration(in.at(0)) },
	"finished": inFinished,
	"plan":     inPlan,
	"run":      inRun,
	"holds":    inHolds,
	"writes":   inWrites,
	"corosync": inCorosync,
	"qdevice":  inQdevice,
	"qconnect": inQconnect,
	"qexpire":  inQexpire,
	"qalert":   inQalert,
	"votes":    inVotes,
	"sbd":      inSBD,
	"fenced":   inFenced,
	"restore":  func(sc *Scenario, _ input) { sc.Restart() },
	"reborn":   inRestore,
}

// input is one line of a scenario: positional words, name=value words, and the
// lines after it that begin with "|".
type input struct {
	args []string
	body string
}

func named(word string) bool { return strings.Contains(word, "=") }

func (in input) at(i int) string {
	if plain := slices.DeleteFunc(slices.Clone(in.args), named); i < len(plain) {
		return plain[i]
	}
	return ""
}

func (in input) get(name, def string) string {
	for _, a := range in.args {
		if v, ok := strings.CutPrefix(a, name+"="); ok {
			return v
		}
	}
	return def
}

// list returns the parts of name=a,b; nil without it.
func (in input) list(name string) []string {
	if v := in.get(name, ""); v != "" {
		return strings.Split(v, ",")
	}
	return nil
}

func (in input) num(sc *Scenario, name string, def int64) int64 {
	return sc.number(in.get(name, strconv.FormatInt(def, 10)))
}

// bodyAs reads the lines after an input as JSON.
func bodyAs[T any](sc *Scenario, in input) (v *T) {
	if err := json.Unmarshal([]byte(in.body), &v); err != nil {
		sc.T.Fatal(err)
	}
	return v
}

func (sc *Scenario) number(v string) int64 {
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		sc.T.Fatalf("%q is not a number", v)
	}
	return n
}

func (sc *Scenario) duration(v string) time.Duration {
	d, err := time.ParseDuration(v)
	if err != nil {
		sc.T.Fatalf("%q is not a duration", v)
	}
	return d
}

// inRestore makes the state the first one of another witness cluster: `reborn`, or
// `reborn lost=w2,w3` for a survivor.
func inRestore(sc *Scenario, in input) {
	if sc.State().ClusterID == 0 {
		sc.apply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	}
	before, cmd := sc.State(), sc.RestoreCommand("n1")
	cmd.By, cmd.LostWitnesses = "anna", in.list("lost")
	if res := sc.sayResult(sc.DoAtIndex((before.Index/1_000_000+1)*1_000_000, cmd)); res.Err != nil {
		sc.T.Fatal(res.Err)
	}
	next := sc.State()
	if next.KV.Revision() != int64(next.Index) || next.DNSIndex <= before.DNSIndex || len(next.PendingActions()) > 0 {
		sc.T.Errorf("revision %d, DNS %d, %d pending actions", next.KV.Revision(), next.DNSIndex, len(next.PendingActions()))
	}
	for range next.KV.Leases() {
		sc.T.Error("a lease outlives the restore")
	}
}
