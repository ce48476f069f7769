package galera

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/api"
)

func TestVoteIsUsedOnlyBetweenGrantAndReturn(t *testing.T) {
	var v voter
	var tiebreak api.Tiebreak
	var lastProbe probe
	now := time.Unix(1, 0)
	seen := observation{state: api.ComponentWaiting, provider: values{inactiveTimeout: "PT15S"}}
	expect := func(ignores, timeout, returned string) {
		t.Helper()
		now = now.Add(time.Second)
		report := v.nextReport(now, seen, tiebreak, lastProbe)
		got := v.wantedOptions(seen, tiebreak, "PT5S")
		if got[ignoreSplitBrain] != ignores || got[suspectTimeout] != timeout || report.Returned != returned {
			t.Fatalf("got %v and %+v", got, report)
		}
		seen.provider[ignoreSplitBrain] = ignores
	}
	tiebreak.PeerHasVote = true
	expect("false", "PT5S", "")
	tiebreak = api.Tiebreak{Granted: "the claim of a previous agent"}
	expect("false", "PT15S", "")
	tiebreak.Granted = v.claim
	expect("true", "PT5S", "")
	seen.state = api.ComponentPaired
	expect("true", "PT5S", "")
	tiebreak.Peer = api.Component{State: api.ComponentPaired, Answers: v.claim}
	expect("false", "PT5S", "")
	lastProbe.began = now
	expect("false", "PT5S", "")
	lastProbe.began = now.Add(time.Millisecond)
	expect("false", "PT5S", tiebreak.Granted)
	seen.state = api.ComponentWaiting // The response to the return has not arrived.
	expect("false", "PT15S", "")
}

func TestVoteDoesNotCarryOverToAnotherSituation(t *testing.T) {
	var v voter
	for _, seen := range []observation{
		{state: api.ComponentWaiting},
		{state: api.ComponentInactive},
		{state: api.ComponentInactive, committed: 1},
		{state: api.ComponentInactive, committed: 1, instance: "restarted"},
		{state: api.ComponentUnknown},
	} {
		tiebreak := api.Tiebreak{Granted: v.claim}
		if v.nextReport(time.Unix(1, 0), seen, tiebreak, probe{}); v.hasVote(tiebreak) {
			t.Errorf("the previous vote is used for %+v", seen)
		}
	}
}

func TestUnsafeOptionFiles(t *testing.T) {
	const safe = "--wsrep-on\n--wsrep_cluster_address=gcomm://a,b\n--wsrep_provider_options=pc.recovery = NO"
	if unsafe := checkOptionFiles(parseOptionFiles(safe)); unsafe != nil {
		t.Fatal(unsafe)
	}
	for suffix, want := range map[string]string{
		"; pc.weight=0":                              "pc.weight",
		"; pc.ignore_sb=TRUE":                        "pc.ignore_sb",
		"; pc.ignore_quorum=1":                       "pc.ignore_quorum",
		"; evs.suspect_timeout=PT1.5S":               "evs.suspect_timeout",
		"\n--wsrep_provider_options=gcache.size=1G":  "pc.recovery",
		"\n--wsrep_cluster_address=gcomm://":         "wsrep_cluster_address",
		"\n--wsrep_cluster_address=gcomm://a?pc.x=1": "wsrep_cluster_address",
		"\n--wsrep_cluster_address=gcomm://0.0.0.0":  "wsrep_cluster_address",
		"\n--wsrep_cluster_address=dummy://":         "wsrep_cluster_address",
		"\n--loose-wsrep-new-cluster":                "wsrep_new_cluster",
		"\n--wsrep_on=OFF":                           "wsrep_on",
	} {
		if got := checkOptionFiles(parseOptionFiles(safe + suffix)); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%q: got %q", suffix, got)
		}
	}
}

func TestRecoveredPosition(t *testing.T) {
	saved := savedPositionPattern.FindStringSubmatch("uuid:    ab-1\nseqno:   -1\n")
	for position, want := range map[string]uint64{"ab-1:7": 7, "ab-1:-1": 0, "ab-2:7": 0, "": 0} {
		recovered := recoveredPositionPattern.FindStringSubmatch("--wsrep_start_position=" + position)
		if history, seqno := parsePosition(saved, recovered); seqno != want || (history == "") != (want == 0) {
			t.Errorf("%q: got %s:%d", position, history, seqno)
		}
	}
}

func TestSettingsOfRunningServer(t *testing.T) {
	for _, test := range []struct {
		name, value, want string
		state             api.ComponentState
	}{
		{"read_only", "0", "", api.ComponentPaired},
		{"read_only", "1", "read_only", api.ComponentPaired},
		{"wsrep_reject_queries", "ALL", "wsrep_reject_queries", api.ComponentUnknown},
		{"sync_binlog", "0", "sync_binlog", api.ComponentPaired},
	} {
		server := values{
			"wsrep_on": "1", "wsrep_cluster_status": "Primary", "wsrep_ready": "ON", "wsrep_local_state": "4",
			"wsrep_local_state_uuid": "h", "wsrep_last_committed": "5", "wsrep_reject_queries": "NONE",
			"innodb_flush_log_at_trx_commit": "1", "log_bin": "1", "sync_binlog": "1",
		}
		server[test.name] = test.value
		seen := interpretServer(server)
		text := seen.reason + strings.Join(seen.warnings, "")
		if seen.state != test.state || !strings.Contains(text, test.want) || (text == "") != (test.want == "") {
			t.Errorf("%s = %s: got %s, %q", test.name, test.value, seen.state, text)
		}
	}
}

// The report "inactive" allows the other node to bootstrap.
func TestJoiningNodeIsNotInactive(t *testing.T) {
	for name, want := range map[string]api.ComponentState{
		"wsrep_cluster_size":     api.ComponentInactive,
		"wsrep_local_state":      api.ComponentUnknown,
		"wsrep_local_recv_queue": api.ComponentUnknown,
	} {
		if got := interpretServer(values{"wsrep_cluster_status": "non-Primary", name: "1"}).state; got != want {
			t.Errorf("%s = 1: got %s, want %s", name, got, want)
		}
	}
}

func TestFailedCommandReportsFirstServerError(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/systemd/notify")
	script := `echo "0 [Note] Starting"; echo "0 [ERROR] No socket$NOTIFY_SOCKET"; echo "0 [ERROR] Aborting"; exit 1`
	_, err := runCommand(t.Context(), []string{"sh", "-c", script})
	if err == nil || !strings.HasSuffix(err.Error(), "(exit status 1): No socket") {
		t.Errorf("the error is %v", err)
	}
}
