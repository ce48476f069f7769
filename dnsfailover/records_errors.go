package dnsfailover

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// badFieldPattern matches the message of miekg/dns for an invalid field of a record. Its groups are
// the record type, the field and the text that was found.
var badFieldPattern = regexp.MustCompile(`^bad (\S+) (.+): "(.*)"$`)

// fieldNames translates the abbreviated field names of miekg/dns.
var fieldNames = map[string]string{"Mx": "mail server name", "Pref": "preference number", "Ns": "name server"}

// rewordParseError rewrites an error message of the miekg/dns zone parser for the author of the
// record. It matches on the text, because the parser has no typed errors. An unknown message is
// returned unchanged.
func rewordParseError(msg string) string {
	if m := badFieldPattern.FindStringSubmatch(msg); m != nil {
		typ := m[1]
		part := m[2]
		field := cmp.Or(fieldNames[part], "field "+part)
		got := m[3]
		switch {
		case typ == "owner" && part == "name":
			return fmt.Sprintf("%q is not a valid domain name", got)
		case strings.TrimSpace(got) == "":
			return fmt.Sprintf("the %s is missing from this %s record", field, typ)
		case typ == "A":
			return fmt.Sprintf("%q is not an IPv4 address", got)
		case typ == "AAAA":
			return fmt.Sprintf("%q is not an IPv6 address", got)
		}
		return fmt.Sprintf("%q is not valid for the %s of this %s record", got, field, typ)
	}
	if got, ok := strings.CutPrefix(msg, "not a TTL: "); ok {
		return got + " is not a record type, class or TTL"
	}
	if got, ok := strings.CutPrefix(msg, "garbage after rdata: "); ok {
		return got + " is unexpected text after the end of the record"
	}
	return msg
}
