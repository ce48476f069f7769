package eligibility

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Tags contains the tags of a member, as set in its patroni.yml.
type Tags map[string]any

// NoFailover reports whether the tags exclude a member from promotion, and returns the tag that
// does so. Since Patroni 3.2, a failover_priority of 0 or less also excludes a member. The
// nofailover tag takes precedence over the priority, even if it is false.
func (t Tags) NoFailover(v Version) (tag string, excluded bool) {
	switch value, ok := t["nofailover"]; {
	case isTruthy(value):
		return "nofailover", true
	case !v.isAtLeast(3, 2, 0), ok && value != nil:
		return "", false
	}
	if n, ok := (looseValue{t["failover_priority"]}).parseInt(); ok && n <= 0 {
		return fmt.Sprintf("failover_priority %d", n), true
	}
	return "", false
}

// NoSync reports whether the tags keep a member from becoming a synchronous standby.
func (t Tags) NoSync() bool { return isTruthy(t["nosync"]) }

// Priority returns the failover_priority tag, which ranks members that have the same amount of WAL.
// It returns 1 if the tag is not set or the version is older than 3.2.
func (t Tags) Priority(v Version) int64 {
	if n, ok := (looseValue{t["failover_priority"]}).parseInt(); ok && v.isAtLeast(3, 2, 0) {
		return n
	}
	return 1
}

// isTruthy reports whether Python treats a decoded JSON value as true. Patroni reads its older tags
// this way, so the string "false" counts as true.
func isTruthy(v any) bool {
	switch v := v.(type) {
	case nil:
		return false
	case bool:
		return v
	case float64:
		return v != 0
	case string:
		return v != ""
	case []any:
		return len(v) > 0
	case map[string]any:
		return len(v) > 0
	}
	return true
}

// looseValue is a JSON value of a Patroni setting, which may be a string, a number or a boolean.
type looseValue struct{ value any }

func (l *looseValue) UnmarshalJSON(raw []byte) error { return json.Unmarshal(raw, &l.value) }

// asText returns a string, boolean or number as text, and "" for any other value.
func (l looseValue) asText() string {
	switch v := l.value.(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// isTrue reports whether Patroni reads the value as true (patroni/utils.py, parse_bool).
func (l looseValue) isTrue() bool {
	switch strings.ToLower(l.asText()) {
	case "on", "true", "yes", "1":
		return true
	}
	return false
}

// parseInt returns the value as an integer and reports whether it is one. It follows parse_int in
// patroni/utils.py, but does not support units.
func (l looseValue) parseInt() (int64, bool) {
	if l.value == nil {
		return 0, false
	}
	n, err := strconv.ParseInt(strings.TrimSpace(l.asText()), 10, 64)
	return n, err == nil
}
