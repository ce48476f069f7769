package valkey

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

func TestCheckCanReplicate(t *testing.T) {
	parseRelease := func(text string) release {
		product, version, _ := strings.Cut(text, " ")
		info := fields{"redis_version": "7.2.4"}
		info[product+"_version"] = version
		return releaseOf(info)
	}
	for _, c := range []struct {
		replica, primary string
		may              bool
	}{
		{"redis 7.0.15", "redis 7.0.16", true},
		{"redis 8.0.2", "redis 7.0.15", true},
		{"redis 7.0.15", "redis 8.0.2", false},
		{"valkey 8.1.1", "valkey 9.1.2", false},
		{"valkey 8.10.0", "valkey 8.9.0", true},
		{"valkey 8.1.1", "redis 7.0.15", true},
		{"valkey 9.1.2", "redis 8.0.2", false},
		{"redis 8.0.2", "valkey 9.1.2", false},
	} {
		if err := parseRelease(c.replica).checkCanReplicate(parseRelease(c.primary)); (err == nil) != c.may {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestParseMarkRejectsInvalidHistory checks that a position key is ignored if a client has written
// a history name to it that is not a replication ID.
func TestParseMarkRejectsInvalidHistory(t *testing.T) {
	for length, want := range map[int]int{40: 1, 129: 0} {
		if m := parseMark([]byte(`{"position":{"` + strings.Repeat("a", length) + `":7}}`)); len(m.Position) != want {
			t.Errorf("a history of %d bytes: %v", length, m)
		}
	}
}

func TestNewReportsAllErrors(t *testing.T) {
	_, err := New(Config{Socket: "s", User: "u", RenameCommands: map[string]string{"CONFIG": ""}})
	if err == nil || strings.Count(err.Error(), "\n") != 3 {
		t.Errorf("want four errors: %v", err)
	}
}

// TestUnsupportedServersAreNamed checks the errors for servers that Debian does not package. The
// integration tests cover Sentinel and cluster mode.
func TestUnsupportedServersAreNamed(t *testing.T) {
	for want, info := range map[string]fields{
		"Redis 6.2": {"redis_version": "6.2.14", "redis_mode": "standalone"},
		"KeyDB":     {"redis_version": "6.3.4", "executable": "/usr/bin/keydb-server"},
		"Dragonfly": {"redis_version": "7.4.0", "dragonfly_version": "df-v1.30.0"},
	} {
		if err := checkSupported(info); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// TestCleanShutdownAfterAFullDisk checks that a rewrite repairs a write error only if it starts
// after the error and finishes. A log on the full disk lacks the line which reports that the server
// can write again.
func TestCleanShutdownAfterAFullDisk(t *testing.T) {
	const (
		full     = "Short write while writing to the AOF file: (nwritten=23, expected=34)"
		started  = "Background append only file rewriting started by pid 9"
		finished = "Background AOF rewrite finished successfully"
	)
	for _, c := range []struct {
		events  []string
		isClean bool
	}{
		{nil, true},
		{[]string{full}, false},
		{[]string{full, started}, false},
		{[]string{started, full, finished}, false},
		{[]string{full, started, finished}, true},
	} {
		log := "7:M Server initialized\n"
		for _, text := range append(c.events, "Calling fsync() on the AOF file.", "Redis is now ready to exit") {
			log += "7:M " + text + "\n"
		}
		if wasShutDownAsPrimary(log, "8") != c.isClean {
			t.Errorf("want %t for %q", c.isClean, c.events)
		}
	}
}

// A server that starts from its append-only file knows only the offset in its position key.
func TestDescribeLossAfterARestart(t *testing.T) {
	history := strings.Repeat("a", 40)
	restarted := serverState{
		info: fields{"role": "slave", "db0": "keys=1", "run_id": "12345678", "master_replid": strings.Repeat("b", 40)},
		mark: positionMark{By: "a", Position: api.Position{history: 100}},
	}
	primary := serverState{info: fields{"role": "master", "master_replid": strings.Repeat("c", 40)}}
	for promotedAt, want := range map[uint64]string{
		70:  "(at least 30 bytes)",
		100: "has restarted, so its agent cannot check",
		120: "has restarted, so its agent cannot check",
	} {
		got := restarted.describeLoss(primary, driver.Holder{Member: "b", Base: api.Position{history: promotedAt}})
		if !strings.Contains(got, want) || strings.Contains(got, " 0 bytes") {
			t.Errorf("after a promotion at offset %d: got %q, want %q", promotedAt, got, want)
		}
		for _, text := range []string{got, describeOwnWrites(got, divergence{reason: "it was writable"})} {
			if isKnown := promotedAt < 100; strings.HasPrefix(text, api.PossibleLossPrefix) == isKnown {
				t.Errorf("after a promotion at offset %d: %q has the wrong certainty", promotedAt, text)
			}
		}
	}
}
