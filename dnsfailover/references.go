package dnsfailover

import (
	"github.com/miekg/dns"
)

// Reference is a static record that directs clients to another name.
type Reference struct {
	Line   int // Line is the line on which the record's set starts, counted from 1.
	Name   string
	Type   string
	Target string // Target is in lowercase, with a final dot.
}

// References returns the CNAME, MX and SRV records in text, which must be free of errors. See
// [ParseRecords] for the format. Their targets are checked to warn the operator about records that
// point to a name that does not exist.
func References(zone ZoneSpec, text string) []Reference {
	r := newRecordReader(zone)
	r.readText(text)
	var out []Reference
	for i := range r.sets {
		for _, rr := range r.sets[i].rrs {
			target := ""
			switch rr := rr.(type) {
			case *dns.CNAME:
				target = rr.Target
			case *dns.MX:
				target = rr.Mx
			case *dns.SRV:
				target = rr.Target
			default:
				continue
			}
			out = append(out, Reference{r.lines[i], r.sets[i].Name, typeName(r.sets[i].Type), fqdn(target)})
		}
	}
	return out
}

// MissingNameFunc returns a function that reports whether a name lies in a zone of the view but
// does not exist there. The name must be in the form of Reference.Target. A name that matches a
// wildcard is not missing.
func (v *View) MissingNameFunc() func(name string) bool {
	ix := v.compileUnsigned()
	return func(name string) bool {
		z := ix.zoneOf(name)
		if z == nil || z.findRedirect(name) != nil {
			return false // Other name servers answer for the name, or a DNAME redirects it.
		}
		_, ok := z.matchName(name)
		return !ok
	}
}
