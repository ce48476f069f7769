package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/miekg/dns"
)

// fqdn returns name lower case and with a final dot. A name has one spelling then: what RFC 1035 section 5.1 can write
// in several ways is \DDD, so that a dot always parts labels.
func fqdn(name string) string {
	if strings.ContainsAny(name, `\@`) {
		name = respelt(name)
	}
	return dns.CanonicalName(name)
}

// CanonicalName returns the one spelling that a name has in an [RRset].
func CanonicalName(name string) string { return fqdn(name) }

// respelt writes each escaped character of a name in its one way.
func respelt(name string) string {
	var b strings.Builder
	for i := 0; i < len(name); i++ {
		c, escaped := name[i], false
		if c == '\\' && i+1 < len(name) {
			escaped = true
			if i++; i+2 < len(name) && isDigit(name[i]) && isDigit(name[i+1]) && isDigit(name[i+2]) {
				c = (name[i]-'0')*100 + (name[i+1]-'0')*10 + name[i+2] - '0'
				i += 2
			} else {
				c = name[i]
			}
		}
		if c <= ' ' || c > '~' || strings.IndexByte(`"();@\`, c) >= 0 || c == '.' && escaped {
			fmt.Fprintf(&b, `\%03d`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// absolute returns the owner name of a record in zone: "@" and "" are the apex,
// a name without a final dot is relative to zone.
func absolute(name, zone string) string {
	switch {
	case name == "@" || name == "":
		return zone
	case strings.HasSuffix(name, ".") || zone == ".":
		return fqdn(name)
	}
	return fqdn(name + "." + zone)
}

// within reports whether name is zone or lies below it. Both are canonical.
func within(name, zone string) bool {
	return name == zone || strings.HasSuffix(name, "."+zone)
}

// checkLabel reports why label cannot name a host, a cluster or a zone: those have letters, digits, hyphens and
// underscores only, whatever DNS would allow.
func checkLabel(label string) error {
	if label == "" {
		return errors.New("empty label (a label is the part of a DNS name between two dots)")
	}
	if len(label) > 63 {
		return fmt.Errorf("label %q has %d characters, but the limit is 63", label, len(label))
	}
	if label[0] == '-' || label[len(label)-1] == '-' {
		return fmt.Errorf("label %q starts or ends with a hyphen", label)
	}
	for i := range len(label) {
		c := label[i]
		ok := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_'
		if !ok {
			return fmt.Errorf("label %q contains the invalid character %q. Use letters, digits, '-' and '_'", label, c)
		}
	}
	return nil
}

// checkName reports why a fully qualified name cannot be published. A leftmost
// label of * is allowed only with wildcard.
func checkName(name string, wildcard bool) error {
	trimmed := strings.TrimSuffix(name, ".")
	if trimmed == "" {
		return errors.New("the DNS root (.) is not allowed as a name")
	}
	if len(trimmed) > 253 {
		return fmt.Errorf("name %q has %d characters, but the limit is 253", name, len(trimmed))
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

// checkOwner reports why no record can stand at a fully qualified name. A label may have any character, RFC 2181 section 11.
func checkOwner(name string) error {
	if name == "." {
		return errors.New("the DNS root (.) is not allowed as a name")
	}
	if strings.Contains(name, "..") || name[0] == '.' {
		return fmt.Errorf("name %q has an empty label (a leading dot, or two dots in a row)", name)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }); i >= 0 {
		return fmt.Errorf("name %q contains the character %q, which must be escaped as \\%03d", name, name[i], name[i])
	}
	if strings.Contains(strings.TrimPrefix(name, "*."), ".*.") || strings.HasPrefix(name, "*.*.") {
		return fmt.Errorf("name %q: the wildcard label * is allowed only as the first label", name)
	}
	if _, err := dns.PackDomainName(name, make([]byte, 256), 0, nil, false); err != nil {
		return fmt.Errorf("name %q is too long. The limits are 63 characters per label and 255 bytes in total", name)
	}
	return nil
}

// parent returns the name above name, which must be canonical and not the root.
func parent(name string) string {
	_, rest, _ := strings.Cut(name, ".")
	return cmp.Or(rest, ".")
}
