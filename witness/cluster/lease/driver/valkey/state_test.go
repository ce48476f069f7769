package valkey

import (
	"strings"
	"testing"
)

func TestMayFollow(t *testing.T) {
	runs := func(release string) state {
		field, version, _ := strings.Cut(release, " ")
		st := state{info: map[string]string{"redis_version": "7.2.4"}}
		st.info[field+"_version"] = version
		return st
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
		if err := runs(c.replica).mayFollow(runs(c.primary)); (err == nil) != c.may {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMarkOfAClient(t *testing.T) {
	for length, want := range map[int]int{40: 1, 129: 0} {
		if m := readMark([]byte(`{"position":{"` + strings.Repeat("a", length) + `":7}}`)); len(m.Position) != want {
			t.Errorf("a history of %d bytes: %v", length, m)
		}
	}
}

func TestAllFaultsAtOnce(t *testing.T) {
	if _, err := New(Config{Socket: "s", User: "u"}); err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("want three faults: %v", err)
	}
}
