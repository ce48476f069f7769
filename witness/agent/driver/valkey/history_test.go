package valkey

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// newRestartedState returns a server that has started as a replica from its append-only file.
func newRestartedState(runID string, mark positionMark) serverState {
	return serverState{
		info: fields{"role": "slave", "db0": "keys=1", "aof_enabled": "1", "run_id": runID, "master_replid": "random"},
		mark: mark,
	}
}

// Offsets start again after a restart, so an earlier history can have the highest offset.
func TestLossIsMeasuredInTheLatestHistory(t *testing.T) {
	mark := positionMark{By: "a", History: "new", Position: api.Position{"old": 9000, "new": 100}}
	running := serverState{mark: mark, info: fields{
		"role": "slave", "db0": "keys=1", "master_replid": "new", "master_repl_offset": "120",
		"repl_backlog_active": "1", "total_net_repl_output_bytes": "70",
	}}
	primary := serverState{info: fields{"role": "master", "master_replid": "next"}}
	holder := driver.Holder{Member: "b", Base: api.Position{"old": 9000, "new": 70}}
	for amount, st := range map[string]serverState{
		"(exactly 50 bytes)":  running,
		"(at least 30 bytes)": newRestartedState("a", mark),
	} {
		t.Run(amount, func(t *testing.T) {
			must.Contain(t, st.describeLoss(primary, holder), "after offset 70 of replication ID new "+amount)
		})
	}
}

func TestDroppedHistoryIsNoLossForARestartedReplica(t *testing.T) {
	mark := positionMark{By: "a", History: "new", Position: api.Position{"old": 9000, "new": 100}}
	primary := serverState{info: fields{"role": "master", "master_replid": "next"}}
	holder := driver.Holder{Member: "a", Base: api.Position{"new": 100}}
	must.Equal(t, newRestartedState("b", mark).describeLoss(primary, holder), "")
}

// Any client can write a mark, and the witnesses reject a report that has too many histories.
func TestRaisedPositionFitsIntoAReport(t *testing.T) {
	const maxReportedHistories = 32
	s := &server{peers: map[string]*peer{}}
	for _, member := range []string{"b", "c"} {
		mark := positionMark{By: "a", History: "new", Position: api.Position{"new": 90}}
		for i := range maxHistories - 1 {
			mark.Position[fmt.Sprint(member, i)] = 1
		}
		s.peers[member] = &peer{state: serverState{
			info: fields{"role": "slave", "master_replid": "new", "master_repl_offset": "120"},
			mark: mark,
		}}
	}
	st := newRestartedState("a", positionMark{By: "a", Synced: true, Position: api.Position{"new": 100}})
	position := st.position()
	must.Equal(t, s.raiseAfterRestart(st, position, "a"), true)
	must.Equal(t, position["new"], 120, "as the offset that the replicas have reached")
	if len(position) > maxReportedHistories {
		t.Errorf("the position has %d histories", len(position))
	}
}
