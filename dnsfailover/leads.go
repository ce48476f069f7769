package dnsfailover

import (
	"github.com/miekg/dns"
)

// Reference is a static record that sends clients on to another name.
type Reference struct {
	Line   int // of the text, from 1: where the set of the record begins
	Name   string
	Type   string
	Target string // lower case, with a final dot
}

// References returns the CNAME, MX and SRV records in a text without faults; see [ParseRecords].
func References(zone ZoneSpec, text string) []Reference {
	r := newRecordReader(zone)
	r.read(text)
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

// MissingNameFunc returns a function that says whether a name would lie in a zone of the view and does not exist there. It
// takes the names of [Lead].
func (v *View) MissingNameFunc() func(name string) bool {
	ix := v.unsigned()
	return func(name string) bool {
		z := ix.zoneOf(name)
		if z == nil || z.exit(name) != nil {
			return false // others answer, or a DNAME leads on
		}
		_, ok := z.lookup(name)
		return !ok
	}
}
