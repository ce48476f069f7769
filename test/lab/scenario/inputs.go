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

// inputHandlers maps the first word of a script line to the function that executes the line.
var inputHandlers = map[string]func(*Scenario, input){
	"test-devices": handleTestDevices,
	"config":       handleConfig,
	"validate":     handleValidate,
	"wait":         func(sc *Scenario, in input) { sc.Advance(sc.parseDuration(in.positionalArg(0))) },
	// A new Raft leader reports how long the witnesses were without a leader.
	"unled": func(sc *Scenario, in input) {
		leaderless := sc.parseDuration(in.positionalArg(0))
		sc.apply(entry.Noop{Leaderless: leaderless, Blackout: in.positionalArg(1) == "blackout"})
	},
	// The `moot` input prints why each pending action on a host is obsolete and must not start.
	"moot": func(sc *Scenario, in input) {
		for _, a := range sc.State().PendingActions() {
			if a.Host == in.positionalArg(0) {
				reason := ""
				if err := sc.State().CheckActionMayStart(a); err != nil {
					reason = err.Error()
				}
				sc.printLine("not begun: %s", reason)
			}
		}
	},
	"term":  func(sc *Scenario, in input) { sc.SetTerm(uint64(sc.parseInt(in.positionalArg(0)))) },
	"alive": func(sc *Scenario, in input) { sc.presence.Alive = strings.Split(in.positionalArg(0), ",") },
	// The syntax is `impaired w2 disk-full why=...`. Without arguments, no witness is impaired.
	"impaired": func(sc *Scenario, in input) {
		sc.presence.Impaired = nil
		if in.positionalArg(0) != "" {
			sc.presence.Impaired = []health.Impairment{{
				Witness: in.positionalArg(0),
				Cause:   in.positionalArg(1),
				Reason:  in.stringOption("why", ""),
				Peer:    in.stringOption("peer", ""),
			}}
		}
	},
	"lease": func(sc *Scenario, in input) {
		sc.apply(cluster.LeaseGrant{ID: sc.parseInt(in.positionalArg(0)), TTL: in.intOption(sc, "ttl", 30)})
	},
	"revoke": func(sc *Scenario, in input) { sc.apply(cluster.LeaseRevoke{ID: sc.parseInt(in.positionalArg(0))}) },
	"expire": handleExpire,
	"create": handleCreate,
	"put":    handlePut,
	"giveup": handleGiveUp,
	"delete": func(sc *Scenario, in input) {
		sc.applyTxn(kv.DeleteTxn(kv.DeleteRequest{Key: []byte(in.positionalArg(0))}))
	},
	"member":   handleMember,
	"settings": handleSettings,
	"sync":     handleSync,
	"failsafe": handleFailsafe,
	"armed":    handleArmed,
	"probe":    handleProbe,
	"evidence": handleEvidence,
	"optime":   handleOptime,
	"observe":  handleObserve,
	"request":  handleRequest,
	"approve":  handleApprove,
	"cancel":   handleCancel,
	"begin":    handleBegin,
	"effect":   handleEffect,
	"risks":    handleRisks,
	"nodekey": func(sc *Scenario, in input) {
		sc.apply(membership.NodeKey{Node: in.positionalArg(0), PublicKey: in.positionalArg(1)})
	},
	"datakey":  handleDataKey,
	"sealkey":  handleSealKey,
	"reseal":   handleReseal,
	"keys":     handleKeys,
	"preview":  handlePreview,
	"ready":    handleReady,
	"decide":   handleDecide,
	"propose":  func(sc *Scenario, _ input) { sc.proposeDecision(sc.deferredDecision) },
	"explain":  func(sc *Scenario, in input) { sc.printVerdict(witness.Evaluate(sc.View(), in.positionalArg(0))) },
	"health":   handleHealth,
	"headline": handleHeadline,
	"lost":     func(sc *Scenario, in input) { sc.presence.NoQuorumFor = sc.parseDuration(in.positionalArg(0)) },
	"finished": handleFinished,
	"plan":     handlePlan,
	"run":      handleRun,
	"holds":    handleHolds,
	"writes":   handleWrites,
	"corosync": handleCorosync,
	"qdevice":  handleQdevice,
	"qconnect": handleQdeviceConnect,
	"qexpire":  handleQnetdExpire,
	"qalert":   handleQnetdAlert,
	"votes":    handleVotes,
	"sbd":      handleSBD,
	"fenced":   handleFenced,
	"restore":  func(sc *Scenario, _ input) { sc.Restart() },
	"reborn":   handleRestore,
}

// input is one parsed line of a script. args holds its positional arguments and its name=value
// options. body holds the following lines that start with "|", without that character.
type input struct {
	args []string
	body string
}

func isOption(word string) bool { return strings.Contains(word, "=") }

// positionalArg returns the i-th argument that is not a name=value option, or "" if there are too
// few.
func (in input) positionalArg(i int) string {
	if plain := slices.DeleteFunc(slices.Clone(in.args), isOption); i < len(plain) {
		return plain[i]
	}
	return ""
}

// stringOption returns the value of the option name=value, or def if the line does not have it.
func (in input) stringOption(name, def string) string {
	for _, a := range in.args {
		if v, ok := strings.CutPrefix(a, name+"="); ok {
			return v
		}
	}
	return def
}

// listOption returns the items of the option name=a,b, or nil if the option is missing or empty.
func (in input) listOption(name string) []string {
	if v := in.stringOption(name, ""); v != "" {
		return strings.Split(v, ",")
	}
	return nil
}

// intOption returns the value of a numeric option, or def if the line does not have it.
func (in input) intOption(sc *Scenario, name string, def int64) int64 {
	return sc.parseInt(in.stringOption(name, strconv.FormatInt(def, 10)))
}

// decodeBody decodes the body of an input as JSON. Invalid JSON ends the test.
func decodeBody[T any](sc *Scenario, in input) (v *T) {
	if err := json.Unmarshal([]byte(in.body), &v); err != nil {
		sc.T.Fatal(err)
	}
	return v
}

func (sc *Scenario) parseInt(v string) int64 {
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		sc.T.Fatalf("%q is not a number", v)
	}
	return n
}

func (sc *Scenario) parseDuration(v string) time.Duration {
	d, err := time.ParseDuration(v)
	if err != nil {
		sc.T.Fatalf("%q is not a duration", v)
	}
	return d
}

// handleRestore makes the current state the initial state of a new witness cluster, as a restore
// from a backup does: `reborn`. With `reborn lost=w2,w3`, a surviving witness is restored without
// the lost ones. The function checks that the key-value revision and the DNS index have advanced,
// and that no pending action or lease survives.
func handleRestore(sc *Scenario, in input) {
	if sc.State().ClusterID == 0 {
		sc.apply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	}
	before := sc.State()
	cmd := sc.RestoreCommand("n1")
	cmd.By = "anna"
	cmd.LostWitnesses = in.listOption("lost")
	restoreIndex := (before.Index/1_000_000 + 1) * 1_000_000
	if res := sc.printResult(sc.DoAtIndex(restoreIndex, cmd)); res.Err != nil {
		sc.T.Fatal(res.Err)
	}
	next := sc.State()
	revision := next.KV.Revision()
	pendingCount := len(next.PendingActions())
	if revision != int64(next.Index) || next.DNSIndex <= before.DNSIndex || pendingCount > 0 {
		sc.T.Errorf("revision %d, DNS %d, %d pending actions", revision, next.DNSIndex, pendingCount)
	}
	for range next.KV.Leases() {
		sc.T.Error("a lease outlives the restore")
	}
}
