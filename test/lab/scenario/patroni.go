package scenario

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

func (sc *Scenario) applyTxn(req kv.TxnRequest) { sc.apply(cluster.Txn{Req: req}) }

// handleExpire applies the Raft leader's report that leases have expired: `expire 1,2 [term=2]
// [epoch=1]`.
func handleExpire(sc *Scenario, in input) {
	var ids []int64
	for _, id := range strings.Split(in.positionalArg(0), ",") {
		ids = append(ids, sc.parseInt(id))
	}
	cmd := cluster.LeaseExpire{IDs: ids, Term: uint64(in.intOption(sc, "term", int64(sc.Term())))}
	if epoch := in.intOption(sc, "epoch", 0); epoch != 0 {
		cmd.Epochs = []uint64{uint64(epoch)}
	}
	sc.apply(cmd)
}

// handleCreate creates a key unless it exists, which is how a Patroni member acquires the leader
// key: `create KEY VALUE [lease=ID]`.
func handleCreate(sc *Scenario, in input) {
	sc.apply(memlog.CreateTxn(in.positionalArg(0), in.positionalArg(1), in.intOption(sc, "lease", 0)))
}

// handlePut writes a key: `put KEY VALUE [lease=ID]`. With `lease=keep`, the key keeps its current
// lease.
func handlePut(sc *Scenario, in input) {
	p := kv.PutRequest{
		Key:         []byte(in.positionalArg(0)),
		Value:       []byte(in.positionalArg(1)),
		IgnoreLease: in.stringOption("lease", "") == "keep",
	}
	if !p.IgnoreLease {
		p.Lease = in.intOption(sc, "lease", 0)
	}
	sc.applyTxn(kv.PutTxn(p))
}

// handleGiveUp deletes a key if it has the given value, which is how Patroni gives up the leader
// key: `giveup KEY [VALUE]`. Without a value, the transaction compares the key's revision.
// `else=yes` moves the deletion to the failure branch of the transaction.
func handleGiveUp(sc *Scenario, in input) {
	key := []byte(in.positionalArg(0))
	compare := kv.Compare{Key: key, Target: kv.CompareValue, Value: []byte(in.positionalArg(1))}
	if cur := sc.State().KV.Get(in.positionalArg(0)); in.positionalArg(1) == "" && cur != nil {
		compare = kv.Compare{Key: key, Target: kv.CompareMod, Number: cur.ModRevision}
	}
	del := []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}}
	req := kv.TxnRequest{Compare: []kv.Compare{compare}, Success: del}
	if in.stringOption("else", "") == "yes" {
		req.Success = nil
		req.Failure = del
	}
	sc.applyTxn(req)
}

// handleMember writes the key in which a Patroni member publishes its state: `member pg pg1`.
// `watchdog=required margin=5` adds the watchdog tag, and `pause=true` shows that the member has
// seen a pause.
func handleMember(sc *Scenario, in input) {
	more := ""
	if mode := in.stringOption("watchdog", ""); mode != "" {
		more = fmt.Sprintf(`,"tags":{"quorate_watchdog":{"mode":%q,"safety_margin":%s}}`, mode,
			in.stringOption("margin", "5"))
	}
	if version := in.stringOption("version", ""); version != "" {
		more += fmt.Sprintf(`,"version":%q`, version)
	}
	if in.stringOption("pause", "") != "" {
		more += `,"pause":true`
	}
	value := fmt.Sprintf(`{"role":%q,"state":%q,"xlog_location":%s,"timeline":1%s}`,
		in.stringOption("role", "replica"), in.stringOption("state", "running"), in.stringOption("pos", "1000"), more)
	key := "/service/" + in.positionalArg(0) + "/members/" + in.positionalArg(1)
	sc.apply(memlog.PutTxn(key, value, in.intOption(sc, "lease", 0)))
}

// handleSettings writes Patroni's /config key. `sync=on` and `commit=local` set synchronous_mode
// and synchronous_commit.
func handleSettings(sc *Scenario, in input) {
	more := ""
	if mode := in.stringOption("sync", ""); mode != "" {
		more = fmt.Sprintf(`,"synchronous_mode":%q,"postgresql":{"parameters":{"synchronous_commit":%q}}`, mode,
			in.stringOption("commit", "on"))
	}
	value := fmt.Sprintf(`{"ttl":30,"loop_wait":10,"maximum_lag_on_failover":%s,"pause":%s,"failsafe_mode":%s%s}`,
		in.stringOption("maxlag", "1048576"), in.stringOption("pause", "false"), in.stringOption("failsafe", "false"),
		more)
	sc.apply(memlog.PutTxn("/service/"+in.positionalArg(0)+"/config", value, 0))
}

// handleSync writes Patroni's /sync key, which names the leader and its synchronous standbys: `sync
// pg pg1 pg2,pg3 quorum=1`.
func handleSync(sc *Scenario, in input) {
	leader := in.positionalArg(1)
	standbys := in.positionalArg(2)
	value := fmt.Sprintf(`{"leader":%q,"sync_standby":%q,"quorum":%s}`, leader, standbys,
		in.stringOption("quorum", "0"))
	sc.apply(memlog.PutTxn("/service/"+in.positionalArg(0)+"/sync", value, 0))
}

// handleFailsafe writes Patroni's /failsafe key, which lists the members: `failsafe pg pg1,pg2`.
func handleFailsafe(sc *Scenario, in input) {
	value := `{"` + strings.ReplaceAll(in.positionalArg(1), ",", `":"url","`) + `":"url"}`
	sc.apply(memlog.PutTxn("/service/"+in.positionalArg(0)+"/failsafe", value, 0))
}

// handleArmed records that the Raft leader has seen a lease renewal that confirms the primary's
// watchdog or a change of the settings: `armed pg`.
func handleArmed(sc *Scenario, in input) {
	ref := patroni.WatchdogRef{Cluster: in.positionalArg(0)}
	switch state := patroni.StateOf(sc.State().Cluster(ref.Cluster)); {
	case state.Watchdog != nil:
		ref.Index = state.Watchdog.Index
	case state.DemotionChange != nil:
		ref.Index = state.DemotionChange.Index
	case state.CommitChange != nil:
		ref.Index = state.CommitChange.Index
	}
	sc.apply(patroni.ConfirmWatchdogs{Items: []patroni.WatchdogRef{ref}})
}

// handleProbe records what witness w1 has found by probing a member: `probe pg pg2 detached
// pos=1000`.
func handleProbe(sc *Scenario, in input) {
	sc.apply(cluster.MemberProbe{
		Witness:  "w1",
		Cluster:  in.positionalArg(0),
		Epoch:    sc.State().Cluster(in.positionalArg(0)).Epoch,
		Member:   in.positionalArg(1),
		Finding:  in.positionalArg(2),
		Position: in.intOption(sc, "pos", 0),
	})
}

// handleEvidence prints the availability of each kind of evidence that could show that a failed
// primary has stopped: `evidence pg`.
func handleEvidence(sc *Scenario, in input) {
	for _, e := range sc.State().Evidence(sc.State().Cluster(in.positionalArg(0))) {
		state := "no"
		switch {
		case e.Available:
			state = "yes"
		case e.Lost:
			state = "lost"
		}
		sc.printLine("%-4s %s: %s", state, e.Kind, e.Reason)
	}
}

// handleOptime writes the primary's WAL position to Patroni's /status key: `optime pg 1000`.
func handleOptime(sc *Scenario, in input) {
	sc.apply(memlog.PutTxn("/service/"+in.positionalArg(0)+"/status", `{"optime":`+in.positionalArg(1)+`}`, 0))
}

// handleWrites records a witness's observation that a member began or ceased to accept writes
// between two times: `writes w1 pg1 ended after=10s before=10.5s`. Member pgN must run on host hN.
func handleWrites(sc *Scenario, in input) {
	name, _, _ := sc.State().MemberOn(strings.Replace(in.positionalArg(1), "pg", "h", 1))
	epoch := in.intOption(sc, "epoch", int64(sc.State().Cluster(name).Epoch))
	sc.apply(cluster.WriteObservation{
		Witness: in.positionalArg(0),
		Cluster: name,
		Epoch:   uint64(epoch),
		Member:  in.positionalArg(1),
		Started: in.positionalArg(2) == "began",
		After:   entry.Time(sc.parseDuration(in.stringOption("after", "0s"))),
		Before:  entry.Time(sc.parseDuration(in.stringOption("before", "0s"))),
	})
}

// handleHolds prints whether a member is the active primary of a cluster, and on which host: `holds
// pg pg1`.
func handleHolds(sc *Scenario, in input) {
	if on, err := sc.State().ActivePrimaryHost(in.positionalArg(0), in.positionalArg(1)); err != nil {
		sc.printLine("error %s: %v", entry.ErrorCode(err), err)
	} else {
		sc.printLine("yes, on %s", on)
	}
}
