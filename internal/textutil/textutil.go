package textutil

import (
	"cmp"
	"fmt"
	"iter"
	"sort"
	"strings"
	"time"
)

// FormatCount words a number of things: 1 host, 3 hosts, 2 witnesses, 4 entries. What is
// the word for one of them.
func FormatCount[N int | uint64](n N, what string) string {
	if n == 1 {
		return "1 " + what
	}
	stem, y := strings.CutSuffix(what, "y")
	switch {
	case y && !strings.ContainsAny(stem[max(len(stem)-1, 0):], "aeiou"):
		what = stem + "ies"
	case strings.HasSuffix(what, "s"):
		what += "es"
	default:
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}

// IsOrAre agrees with a number.
func IsOrAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// Either returns a if first, else b.
func Either[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

// FormatAge words an age; a very long one means never.
func FormatAge(d time.Duration) string {
	switch {
	case d > 10*365*24*time.Hour:
		return "an unknown time"
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// JoinFirst lists the first names, and how many more there are.
func JoinFirst(names []string, n int) string {
	if len(names) <= n {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:n], ", "), len(names)-n)
}

// ReasonSuffix returns a reason as the end of a sentence; "" for none.
func ReasonSuffix(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return ": " + reason
}

// OrUnnamedUser names whoever has not said who they are.
func OrUnnamedUser(by string) string {
	if by == "" {
		return "an unnamed user"
	}
	return by
}

// OrDefault returns the first unless it is "".
func OrDefault(host, name string) string {
	if host == "" {
		return name
	}
	return host
}

// MaxNameBytes bounds the names and texts of a refused command, which nobody has
// checked.
const MaxNameBytes = 200

// TruncateName truncates a name from untrusted input after MaxNameBytes bytes.
func TruncateName(s string) string { return Truncate(s, MaxNameBytes+len(ellipsis)) }

// ToValidUTF8 returns what clients wrote as text. Other bytes must not get into the
// state: JSON would change them, and a restored witness would differ.
func ToValidUTF8(raw []byte) string { return strings.ToValidUTF8(string(raw), "\uFFFD") }

// TruncateDetail truncates a message from a device or a server after 300 bytes.
func TruncateDetail(detail string) string { return Truncate(detail, 300+len(ellipsis)) }

// IsValidName says whether a name has 1 to 63 letters, digits, '-', '_' and '.'.
func IsValidName(s string) bool {
	if len(s) == 0 || len(s) > 63 {
		return false
	}
	for _, r := range s {
		ok := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_' || r == '.'
		if !ok {
			return false
		}
	}
	return true
}

// FQDN returns a DNS name as it is compared: in lower case, with a final dot.
func FQDN(name string) string {
	name = strings.ToLower(name)
	if !strings.HasSuffix(name, ".") {
		name += "."
	}
	return name
}

// CollectValues collects the values of a sequence.
func CollectValues[K cmp.Ordered, V any](seq iter.Seq2[K, V]) []V {
	var out []V
	for _, v := range seq {
		out = append(out, v)
	}
	return out
}

// SortedKeys returns the keys of a map in an order that is the same on every witness.
func SortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}

// LargestOwner returns the owner who has most of some things; of equal ones, who got there first.
func LargestOwner[T any](all []T, owner func(T) string) (most string) {
	count := map[string]int{}
	for _, item := range all {
		o := owner(item)
		if count[o]++; count[o] > count[most] {
			most = o
		}
	}
	return most
}

// OfLargestOwners returns, in their order, the items of the owners that have the most items.
func OfLargestOwners[T any](all []T, owner func(T) string) (items []T) {
	count, most := map[string]int{}, 0
	for _, item := range all {
		name := owner(item)
		count[name]++
		most = max(most, count[name])
	}
	for _, item := range all {
		if count[owner(item)] == most {
			items = append(items, item)
		}
	}
	return items
}

// MaxNoteBytes bounds a reason or a note of several sentences, in bytes.
const MaxNoteBytes = 500

const ellipsis = "…"

// Truncate returns s as valid UTF-8 of at most limit bytes. A shortened text ends with an ellipsis, for
// which limit must be at least 3.
func Truncate(s string, limit int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-len(ellipsis)], "") + ellipsis
}

// FormatDays formats a duration of two days or more in days, and a shorter one to the second.
func FormatDays(d time.Duration) string {
	const day = 24 * time.Hour
	if d.Abs() >= 2*day {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return d.Round(time.Second).String()
}
