package dnsfailover

import (
	"fmt"
	"regexp"
	"strings"
)

// misplacedPart matches how miekg/dns complains about a part of a record: type, part, what is there.
var misplacedPart = regexp.MustCompile(`^bad (\S+) (.+): "(.*)"$`)

// worded says what the parser complains about in words for who has written the record: it has
// no typed errors. What is not known here stays as it is.
func worded(msg string) string {
	if m := misplacedPart.FindStringSubmatch(msg); m != nil {
		typ, part, got := m[1], m[2], m[3]
		switch {
		case typ == "owner" && part == "name":
			return fmt.Sprintf("%q is not a valid domain name", got)
		case strings.TrimSpace(got) == "":
			return fmt.Sprintf("the field %[2]s is missing from this %[1]s record", typ, part)
		case typ == "A":
			return fmt.Sprintf("%q is not an IPv4 address", got)
		case typ == "AAAA":
			return fmt.Sprintf("%q is not an IPv6 address", got)
		}
		return fmt.Sprintf("%[2]q is not valid for the field %[3]s of this %[1]s record", typ, got, part)
	}
	if got, ok := strings.CutPrefix(msg, "not a TTL: "); ok {
		return got + " is not a record type, class or TTL"
	}
	if got, ok := strings.CutPrefix(msg, "garbage after rdata: "); ok {
		return got + " is unexpected text after the end of the record"
	}
	return msg
}
