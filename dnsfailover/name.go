package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/miekg/dns"
)

// fqdn returns the canonical spelling of name, which is in lowercase and has a final dot. A
// character that RFC 1035 section 5.1 can write in several ways becomes \DDD, so that a dot always
// separates labels.
func fqdn(name string) string {
	if strings.ContainsAny(name, `\@`) {
		name = normalizeEscapes(name)
	}
	return dns.CanonicalName(name)
}

// CanonicalName returns the spelling that name has in an [RRset]: in lowercase, with a final dot
// and with normalized escapes.
func CanonicalName(name string) string { return fqdn(name) }

// normalizeEscapes gives each character of name a single spelling. Special characters, unprintable
// characters and escaped dots become \DDD, and all other characters are unescaped.
func normalizeEscapes(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); i++ {
		c, escaped := name[i], false
		if c == '\\' && i+1 < len(name) {
			escaped = true
			i++
			if startsWithThreeDigits(name[i:]) {
				c = (name[i]-'0')*100 + (name[i+1]-'0')*10 + name[i+2] - '0'
				i += 2
			} else {
				c = name[i]
			}
		}
		isUnprintable := c <= ' ' || c > '~'
		isSpecial := strings.IndexByte(`"();@\`, c) >= 0
		isEscapedDot := c == '.' && escaped
		if isUnprintable || isSpecial || isEscapedDot {
			fmt.Fprintf(&b, `\%03d`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// startsWithThreeDigits reports whether text starts with the digits of a \DDD escape.
func startsWithThreeDigits(text string) bool {
	if len(text) < 3 {
		return false
	}
	return isDigit(text[0]) && isDigit(text[1]) && isDigit(text[2])
}

func isLetter(c byte) bool {
	isLower := c >= 'a' && c <= 'z'
	isUpper := c >= 'A' && c <= 'Z'
	return isLower || isUpper
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// absoluteName returns the canonical owner name of a record in zone. Both "@" and "" stand for the
// apex, and a name without a final dot is relative to zone.
func absoluteName(name, zone string) string {
	switch {
	case name == "@" || name == "":
		return zone
	case strings.HasSuffix(name, ".") || zone == ".":
		return fqdn(name)
	}
	return fqdn(name + "." + zone)
}

// isWithin reports whether name equals zone or lies below it. Both names must be canonical.
func isWithin(name, zone string) bool {
	return name == zone || strings.HasSuffix(name, "."+zone)
}

// checkLabel returns an error if label cannot name a host, a cluster or a zone. Such labels may
// contain only letters, digits, hyphens and underscores, although DNS allows more.
func checkLabel(label string) error {
	if label == "" {
		return errors.New("the name has an empty label. Check for an extra dot")
	}
	if len(label) > 63 {
		return fmt.Errorf("label %q has %d characters, but the limit is 63", label, len(label))
	}
	if label[0] == '-' || label[len(label)-1] == '-' {
		return fmt.Errorf("label %q starts or ends with a hyphen", label)
	}
	for i := range len(label) {
		c := label[i]
		isAlphanumeric := isLetter(c) || isDigit(c)
		if !isAlphanumeric && c != '-' && c != '_' {
			return fmt.Errorf("label %q contains the invalid character %q. Use letters, digits, '-' and '_'", label, c)
		}
	}
	return nil
}

// checkName returns an error if a fully qualified name is the root, is too long, or has a label
// that checkLabel rejects. A leftmost label of * is allowed only if wildcard is true.
func checkName(name string, wildcard bool) error {
	trimmed := strings.TrimSuffix(name, ".")
	if trimmed == "" {
		return errors.New("the DNS root (.) is not allowed as a name")
	}
	if len(trimmed) > 253 {
		return fmt.Errorf("the name has %d characters, but the limit is 253. Shorten %q", len(trimmed), name)
	}
	for i, label := range strings.Split(trimmed, ".") {
		if i == 0 && wildcard && label == "*" {
			continue
		}
		if err := checkLabel(label); err != nil {
			return fmt.Errorf("name %q is invalid: %w", name, err)
		}
	}
	return nil
}

// checkOwner returns an error if a fully qualified name cannot own a record. It is more lenient
// than checkName, because a label may contain any character (RFC 2181 section 11).
func checkOwner(name string) error {
	if name == "." {
		return errors.New("the DNS root (.) is not allowed as a name")
	}
	if strings.Contains(name, "..") || name[0] == '.' {
		return fmt.Errorf("name %q has an empty label (a leading dot, or two dots in a row)", name)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }); i >= 0 {
		if name[i] >= utf8.RuneSelf {
			return fmt.Errorf("name %q contains a non-ASCII character. "+
				"Write the name in Punycode, which starts with xn--", name)
		}
		return fmt.Errorf("name %q contains the character %q, which must be escaped as \\%03d", name, name[i], name[i])
	}
	if strings.Contains(strings.TrimPrefix(name, "*."), ".*.") || strings.HasPrefix(name, "*.*.") {
		return fmt.Errorf("name %q: the wildcard label * is allowed only as the first label", name)
	}
	if _, err := dns.PackDomainName(name, make([]byte, 256), 0, nil, false); err != nil {
		return fmt.Errorf("the name is too long. The limits are 63 characters per label and 255 bytes in total. "+
			"Shorten %q", name)
	}
	return nil
}

// parentName returns name without its first label. The name must be canonical and must not be the
// root.
func parentName(name string) string {
	_, rest, _ := strings.Cut(name, ".")
	return cmp.Or(rest, ".")
}
