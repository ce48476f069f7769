package textutil

import (
	"cmp"
	"fmt"
	"iter"
	"sort"
	"strings"
	"time"
)

// FormatCount returns a number followed by a noun in the matching form, such as "1 host", "3
// hosts", "2 witnesses" or "4 entries". noun is the singular.
func FormatCount[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	stem, endsInY := strings.CutSuffix(noun, "y")
	switch {
	case endsInY && !strings.ContainsAny(stem[max(len(stem)-1, 0):], "aeiou"):
		noun = stem + "ies"
	case strings.HasSuffix(noun, "s"):
		noun += "es"
	default:
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// IsOrAre returns "is" if n is 1, and "are" otherwise.
func IsOrAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// FormatAge formats the time since an event, rounded to 100 ms below one minute and to a second
// otherwise. It returns "an unknown time" for an age of more than ten years, which means that the
// event never happened, and for a negative age, which results from a clock jump.
func FormatAge(d time.Duration) string {
	switch {
	case d > 10*365*24*time.Hour, d < -time.Second:
		return "an unknown time"
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// JoinFirst joins the first n names with commas, and adds how many more there are, as in "a, b and
// 3 more".
func JoinFirst(names []string, n int) string {
	if len(names) <= n {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:n], ", "), len(names)-n)
}

// ErrorText returns the text of err, or "" if err is nil. It is meant for output in which an empty
// text means that there is no problem.
func ErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// ReasonSuffix returns ": " followed by reason, for the end of a sentence. It returns "" if reason
// is blank.
func ReasonSuffix(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return ": " + reason
}

// OrUnnamedUser returns the name of a user, or "an unnamed user" if the name is empty.
func OrUnnamedUser(by string) string {
	if by == "" {
		return "an unnamed user"
	}
	return by
}

// OrDefault returns value, or fallback if value is empty.
func OrDefault(value, fallback string) string {
	if value == "" {
		return fallback
	}
	return value
}

// MaxNameBytes limits the names and texts that are kept from a rejected command, because they have
// not been validated.
const MaxNameBytes = 200

// TruncateName truncates a name from untrusted input after MaxNameBytes bytes.
func TruncateName(s string) string { return Truncate(s, MaxNameBytes+len(ellipsis)) }

// ToValidUTF8 converts bytes from a client to a string, replacing invalid UTF-8 with U+FFFD.
// Invalid UTF-8 must not enter the replicated state: JSON encoding would change it, so a restored
// witness would differ from the others.
func ToValidUTF8(raw []byte) string { return strings.ToValidUTF8(string(raw), "\uFFFD") }

// TruncateDetail truncates a message from a device or a server after 300 bytes.
func TruncateDetail(detail string) string { return Truncate(detail, 300+len(ellipsis)) }

// IsValidName reports whether s consists of 1 to 63 ASCII letters, digits, dashes, underscores and
// dots.
func IsValidName(s string) bool {
	if len(s) == 0 || len(s) > 63 {
		return false
	}
	for _, r := range s {
		isLower := r >= 'a' && r <= 'z'
		isUpper := r >= 'A' && r <= 'Z'
		isDigit := r >= '0' && r <= '9'
		isAlphanumeric := isLower || isUpper || isDigit
		isPunctuation := r == '-' || r == '_' || r == '.'
		if !isAlphanumeric && !isPunctuation {
			return false
		}
	}
	return true
}

// FQDN returns the canonical form of a DNS name for comparisons: in lower case, with a final dot.
func FQDN(name string) string {
	name = strings.ToLower(name)
	if !strings.HasSuffix(name, ".") {
		name += "."
	}
	return name
}

// CollectValues returns the values of a key-value sequence, in order.
func CollectValues[K cmp.Ordered, V any](seq iter.Seq2[K, V]) []V {
	var out []V
	for _, v := range seq {
		out = append(out, v)
	}
	return out
}

// SortedKeys returns the keys of a map in sorted order, so that iterating over them is
// deterministic on every witness.
func SortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}

// LargestOwner returns the owner that has the most items in all. In a tie, it returns the owner
// that reached that count first. It returns "" if there are no items. A full history evicts an item
// of this owner, so that one busy owner cannot push out the records of the others.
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

// OfLargestOwners returns, in their order, the items of the owners that have the most items. A full
// history evicts one of these items, so that one busy owner cannot push out the records of the
// others.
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

// Truncate returns s as valid UTF-8 of at most limit bytes. A shortened text ends with an ellipsis,
// for which limit must be at least 3.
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
