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

func (sc *Scenario) txn(req kv.TxnRequest) { sc.apply(cluster.Txn{Req: req}) }

func inExpire(sc *Scenario, in input) {
	var ids []int64
	for _, id := range strings.Split(in.at(0), ",") {
		ids = append(ids, sc.number(id))
	}
	cmd := cluster.LeaseExpire{IDs: ids, Term: uint64(in.num(sc, "term", int64(sc.Term())))}
	if epoch := in.num(sc, "epoch", 0); epoch != 0 {
		cmd.Epochs = []uint64{uint64(epoch)}
	}
	sc.apply(cmd)
}

// inCreate is how a Patroni member takes the leader key.
func inCreate(sc *Scenario, in input) {
	sc.apply(memlog.CreateTxn(in.at(0), in.at(1), in.num(sc, "lease", 0)))
}

func inPut(sc *Scenario, in input) {
	p := kv.PutRequest{Key: []byte(in.at(0)), Value: []byte(in.at(1)), IgnoreLease: in.get("lease", "") == "keep"}
	if !p.IgnoreLease {
		p.Lease = in.num(sc, "lease", 0)
	}
	sc.txn(kv.PutTxn(p))
}

// inGiveUp is how Patroni gives the leader key up: compare, then delete.
func inGiveUp(sc *Scenario, in input) {
	key := []byte(in.at(0))
	compare := kv.Compare{Key: key, Target: kv.CompareValue, Value: []byte(in.at(1))}
	if cur := sc.State().KV.Get(in.at(0)); in.at(1) == "" && cur != nil {
		compare = kv.Compare{Key: key, Target: kv.CompareMod, Number: cur.ModRevision}
	}
	del := []kv.Op{{Delete: &kv.DeleteRequest{Key: key}}}
	req := kv.TxnRequest{Compare: []kv.Compare{compare}, Success: del}
	if in.get("else", "") == "yes" {
		req.Success, req.Failure = nil, del
	}
	sc.txn(req)
}

// inMember writes a member key. `watchdog=required margin=5` publishes the watchdog tag, and
// `pause=true` shows that the member has seen a pause.
func inMember(sc *Scenario, in input) {
	more := ""
	if mode := in.get("watchdog", ""); mode != "" {
		more = fmt.Sprintf(`,"tags":{"quorate_watchdog":{"mode":%q,"safety_margin":%s}}`, mode, in.get("margin", "5"))
	}
	if version := in.get("version", ""); version != "" {
		more += fmt.Sprintf(`,"version":%q`, version)
	}
	if in.get("pause", "") != "" {
		more += `,"pause":true`
	}
	value := fmt.Sprintf(`{"role":%q,"state":%q,"xlog_location":%s,"timeline":1%s}`,
		in.get("role", "replica"), in.get("state", "running"), in.get("pos", "1000"), more)
	sc.apply(memlog.PutTxn("/service/"+in.at(0)+"/members/"+in.at(1), value, in.num(sc, "lease", 0)))
}

// inSettings writes Patroni's /config key. `sync=on` and `commit=local` set synchronous_mode and
// synchronous_commit.
func inSettings(sc *Scenario, in input) {
	more := ""
	if mode := in.get("sync", ""); mode != "" {
		more = fmt.Sprintf(`,"synchronous_mode":%q,"postgresql":{"parameters":{"synchronous_commit":%q}}`, mode, in.get("commit", "on"))
	}
	value := fmt.Sprintf(`{"ttl":30,"loop_wait":10,"maximum_lag_on_failover":%s,"pause":%s,"failsafe_mode":%s%s}`,
		in.get("maxlag", "1048576"), in.get("pause", "false"), in.get("failsafe", "false"), more)
	sc.apply(memlog.PutTxn("/service/"+in.at(0)+"/config", value, 0))
}

// inSync writes Patroni's /sync key: `sync pg pg1 pg2,pg3 quorum=1`.
func inSync(sc *Scenario, in input) {
	value := fmt.Sprintf(`{"leader":%q,"sync_standby":%q,"quorum":%s}`, in.at(1), in.at(2), in.get("quorum", "0"))
	sc.apply(memlog.PutTxn("/service/"+in.at(0)+"/sync", value, 0))
}

// inFailsafe writes Patroni's /failsafe key: `failsafe pg pg1,pg2`.
func inFailsafe(sc *Scenario, in input) {
	value := `{"` + strings.ReplaceAll(in.at(1), ",", `":"url","`) + `":"url"}`
	sc.apply(memlog.PutTxn("/service/"+in.at(0)+"/failsafe", value, 0))
}

// inArmed records that the Raft leader has seen a renewal that confirms the watchdog: `armed pg`.
func inArmed(sc *Scenario, in input) {
	ref := patroni.WatchdogRef{Cluster: in.at(0)}
	if watchdog := patroni.StateOf(sc.State().Cluster(in.at(0))).Watchdog; watchdog != nil {
		ref.Index = watchdog.Index
	}
	sc.apply(patroni.ConfirmWatchdogs{Items: []patroni.WatchdogRef{ref}})
}

// inProbe records what a witness has found out about a member: `probe pg pg2 detached pos=1000`.
func inProbe(sc *Scenario, in input) {
	sc.apply(cluster.MemberProbe{
		Witness:  "w1",
		Cluster:  in.at(0),
		Epoch:    sc.State().Cluster(in.at(0)).Epoch,
		Member:   in.at(1),
		Finding:  in.at(2),
		Position: in.num(sc, "pos", 0),
	})
}

// inEvidence shows which kinds of evidence hold: `evidence pg`.
func inEvidence(sc *Scenario, in input) {
	for _, e := range sc.State().Evidence(sc.State().Cluster(in.at(0))) {
		state := "no"
		switch {
		case e.Available:
			state = "yes"
		case e.Lost:
			state = "lost"
		}
		sc.say("%-4s %s: %s", state, e.Kind, e.Reason)
	}
}

func inOptime(sc *Scenario, in input) {
	sc.apply(memlog.PutTxn("/service/"+in.at(0)+"/status", `{"optime":`+in.at(1)+`}`, 0))
}

// inWrites is what a witness saw when it asked Patroni whether a member takes writes:
// `writes w1 pg1 ended after=10s before=10.5s`.
func inWrites(sc *Scenario, in input) {
	name, _, _ := sc.State().MemberOn(strings.Replace(in.at(1), "pg", "h", 1))
	epoch := in.num(sc, "epoch", int64(sc.State().Cluster(name).Epoch))
	sc.apply(cluster.WriteObservation{
		Witness: in.at(0), Cluster: name, Epoch: uint64(epoch), Member: in.at(1), Started: in.at(2) == "began",
		After: entry.Time(sc.duration(in.get("after", "0s"))), Before: entry.Time(sc.duration(in.get("before", "0s"))),
	})
}

// inHolds asks whether a member may be told that it holds a cluster: `holds pg pg1`.
func inHolds(sc *Scenario, in input) {
	if on, err := sc.State().ActivePrimaryHost(in.at(0), in.at(1)); err != nil {
		sc.say("error %s: %v", entry.ErrorCode(err), err)
	} else {
		sc.say("yes, on %s", on)
	}
}
