package eligibility

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Tags are those of a member, as they stand in its patroni.yml.
type Tags map[string]any

// NoFailover says whether the tags keep a member from leading, and by which of them.
// Since 3.2 there is failover_priority, over which nofailover wins, even as "false".
func (t Tags) NoFailover(v Version) (tag string, no bool) {
	switch set, ok := t["nofailover"]; {
	case truthy(set):
		return "nofailover", true
	case !v.since(3, 2, 0), ok && set != nil:
		return "", false
	}
	if n, ok := (loose{t["failover_priority"]}).int(); ok && n <= 0 {
		return fmt.Sprintf("failover_priority %d", n), true
	}
	return "", false
}

// Priority is by how much a member is preferred to others that have as much; 1 unless said.
func (t Tags) Priority(v Version) int64 {
	if n, ok := (loose{t["failover_priority"]}).int(); ok && v.since(3, 2, 0) {
		return n
	}
	return 1
}

// truthy is what Python takes for true: it is how Patroni reads its older tags, for
// which the text "false" is therefore true.
func truthy(v any) bool {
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

// loose is a value that may be written as a text, a number or a switch.
type loose struct{ value any }

func (l *loose) UnmarshalJSON(raw []byte) error { return json.Unmarshal(raw, &l.value) }

func (l loose) text() string {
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

// on is patroni/utils.py, parse_bool.
func (l loose) on() bool {
	switch strings.ToLower(l.text()) {
	case "on", "true", "yes", "1":
		return true
	}
	return false
}

// int is patroni/utils.py, parse_int, without units.
func (l loose) int() (int64, bool) {
	n, err := strconv.ParseInt(strings.TrimSpace(l.text()), 10, 64)
	return n, err == nil
}
