package witness_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"quorate/witness"
	"quorate/witness/kv"
)

// neighbours are pg, led by pg1, and b. The lease of pg2 is that of the program patroni.
func neighbours(t *testing.T, level int) (w *world, do func(witness.Command) witness.Result) {
	w = newWorld(t)
	w.run(fmt.Sprintf("level %d\nconfig pg=pg1@h1,pg2@h2 b=b1@h3 zone=db.test\nlease 1", level))
	w.apply(witness.SetPrincipal{By: "w1", Principal: witness.Principal{Name: "anna", Kind: witness.Person, Roles: []witness.Grant{{Role: "admin"}}}})
	w.apply(program("patroni", "cluster:pg"))
	w.apply(witness.CloseCluster{Cluster: "pg", By: "anna"})
	w.apply(witness.LeaseGrant{ID: 2, TTL: 30, Owner: "patroni"})
	w.run("member pg pg1 role=master lease=1\nmember pg pg2 lease=2\ncreate /service/pg/leader pg1 lease=1")
	return w, func(c witness.Command) (res witness.Result) {
		w.index++
		w.s, res, _ = w.s.Apply(witness.Entry{Index: w.index, Term: 1, Stamp: w.stamp, Cmd: c})
		return res
	}
}

func program(name, role string) witness.SetPrincipal {
	return witness.SetPrincipal{By: "anna", Principal: witness.Principal{Name: name, Kind: witness.Program, Owner: "anna", Roles: []witness.Grant{{Role: role}}}}
}

func write(key, value string, lease int64) witness.Txn {
	return witness.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})}
}

func TestSuccessorCanBeGranted(t *testing.T) {
	var fill []witness.Command
	for i := range 65 {
		fill = append(fill, write(fmt.Sprint(i), strings.Repeat("x", 1<<20), 0))
	}
	for name, c := range map[string]struct {
		level int
		cmds  []witness.Command
		after time.Duration
		held  bool
	}{
		"a full store before rooms":       {1, fill, 0, true},
		"a full store":                    {2, fill, 0, false},
		"its lease leads elsewhere":       {2, []witness.Command{write("/service/b/leader", "b1", 2)}, 0, true},
		"its role was taken":              {2, []witness.Command{program("patroni", "viewer")}, 0, true},
		"its lease lives on all the same": {2, []witness.Command{program("patroni", "viewer")}, time.Minute, false},
		"another has its role":            {2, []witness.Command{program("patroni", "viewer"), program("new", "cluster:pg")}, 0, false},
	} {
		w, do := neighbours(t, c.level)
		for _, cmd := range append(c.cmds, witness.LeaseRevoke{ID: 1}) {
			if set, ok := cmd.(witness.SetPrincipal); ok && set.Principal.Name == "patroni" {
				set.Base = w.s.Principal("patroni").Version
				cmd = set
			}
			if err := do(cmd).Err; err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if ver := witness.Judge(witness.View{State: w.s, Presence: witness.Presence{Now: c.after}}, "pg"); (ver.Decisive == "candidate.grantable") != c.held {
			t.Errorf("%s: [%s] %s", name, ver.Decisive, ver.Sentence)
		}
	}
}

// Whatever one owner repeats, the history of before stays, and the next failover takes place and is recorded.
func TestFloodLeavesTheHistory(t *testing.T) {
	for name, flood := range map[string]func(s *witness.State, i int) witness.Command{
		"refused keys": func(*witness.State, int) witness.Command { return write("/service/pg/leader", "pg2", 2) },
		"a holder that flaps": func(s *witness.State, i int) witness.Command {
			return []witness.Command{witness.LeaseRevoke{ID: s.Cluster("pg").HolderLease}, witness.LeaseGrant{ID: int64(i + 11), TTL: 30}, write("/service/pg/leader", "pg1", int64(i+10))}[i%3]
		},
		"signals": func(_ *witness.State, i int) witness.Command {
			return witness.Observe{Witness: "w1", Items: []witness.Observation{{Kind: witness.SignalSession, Host: "h1", Down: i%2 == 0}}}
		},
		"no cluster": func(_ *witness.State, i int) witness.Command { return write("/service/x/leader", fmt.Sprint(i), 2) },
		"a DNS key": func(s *witness.State, _ int) witness.Command {
			return witness.WriteRecords{Written: witness.Written{Zone: "db.test.", Key: "k"}, Base: s.DNSIndex}
		},
		"orders": func(s *witness.State, i int) witness.Command {
			if i%2 == 1 {
				return witness.PlanCmd{Plan: witness.Plan{Request: s.Index, Refuse: true}}
			}
			return witness.RequestCmd{Request: witness.Request{Kind: witness.RequestFenceOff, Host: "h2", By: "x", Reason: "x", Principal: "patroni"}}
		},
	} {
		w, do := neighbours(t, 2)
		asked := do(witness.RequestCmd{Request: witness.Request{Kind: witness.RequestSwitchover, Cluster: "b", By: "anna", Reason: "x"}}).ID
		w.run("decide")
		for i := range 2400 {
			do(flood(w.s, i))
		}
		w.s = restored(t, w.s)
		w.run(fmt.Sprintf("expire %d\nrequest confirm-off h1\ndecide\ncreate /service/pg/leader pg2 lease=2", w.s.Cluster("pg").HolderLease))
		all := ""
		for _, ev := range w.s.Events(0) {
			all += ev.Text + "\n"
		}
		if w.s.LastEvent() > 350 || w.s.Request(asked) == nil || strings.Count(all, "there are too many") != 1 || !strings.Contains(all, "pg2 holds pg") {
			t.Errorf("%s: %d events, request %v, and last\n%s", name, w.s.LastEvent(), w.s.Request(asked), all[len(all)-600:])
		}
	}
}
