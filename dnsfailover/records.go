package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// DefaultStaticTTL is the TTL in seconds of a static record that names none, in a text
// without $TTL: such records change by hand, so resolvers may keep them for a while.
const DefaultStaticTTL = 300

// RecordError is one thing about the text of a zone's records.
type RecordError struct {
	Line int // from 1
	Msg  string
}

// ParseRecords reads static records as RFC 1035 section 5 writes them: any type, those
// without a name by RFC 3597; names without a final dot are relative to the zone or to
// $ORIGIN; $TTL as in RFC 2308. $INCLUDE and $GENERATE are refused: what is served stands
// in the text. zone gives the name and the name servers.
//
// It returns the sets, ready for [ZoneSpec].Records, and every fault in the order of the
// lines; a text with faults should not be served.
func ParseRecords(zone ZoneSpec, text string) ([]RRset, []RecordError) {
	r := newRecordReader(zone)
	r.read(text)
	return r.finish()
}

// recordReader reads the records of one zone, one after the other, and goes on after each
// fault.
type recordReader struct {
	zone   *Zone
	origin string
	ttl    uint32
	owner  string // of the record before
	sets   []RRset
	lines  []int // of the first record of each set
	at     map[setKey]int
	faults []RecordError
	// foreign says why a record of a file from elsewhere is left out; "" keeps it.
	foreign func(rr dns.RR) string
	notes   []RecordError
}

func newRecordReader(spec ZoneSpec) *recordReader {
	spec.Records, spec.Keys = nil, nil
	r := &recordReader{ttl: DefaultStaticTTL, at: map[setKey]int{}}
	zone, faults := buildZone(1, &spec)
	if zone == nil {
		r.fault(1, "%v", errors.Join(faults...))
		return r
	}
	r.zone, r.origin = zone, zone.Name
	return r
}

func (r *recordReader) fault(line int, format string, args ...any) {
	r.faults = append(r.faults, RecordError{line, fmt.Sprintf(format, args...)})
}

func (r *recordReader) read(text string) {
	if r.zone == nil {
		return
	}
	for _, e := range r.entries(text) {
		if strings.HasPrefix(e.text, "$") {
			r.directive(e)
		} else {
			r.record(e)
		}
	}
}

// entry is one record or directive on one line: without comments, line breaks and
// parentheses.
type entry struct {
	line int
	text string
}

// entries splits a text as RFC 1035 section 5.1 says.
func (r *recordReader) entries(text string) []entry {
	var out []entry
	var b strings.Builder
	line, first, depth := 1, 1, 0
	quoted, escaped, comment := false, false, false
	flush := func() {
		if t := strings.TrimRight(b.String(), " \t"); t != "" {
			out = append(out, entry{first, t})
		}
		b.Reset()
		first = line
	}
	for _, c := range []byte(text) {
		switch {
		case c == '\n':
			if quoted {
				r.fault(line, "missing closing quote on this line")
			}
			line++
			quoted, escaped, comment = false, false, false
			if depth == 0 {
				flush()
			} else {
				b.WriteByte(' ')
			}
		case comment, c == '\r':
		case escaped:
			escaped = false
			if c == ' ' || c == '\t' {
				fmt.Fprintf(&b, "%03d", c) // or a name would end there
			} else {
				b.WriteByte(c)
			}
		case c == '\\':
			escaped = true
			b.WriteByte(c)
		case c == '"':
			quoted = !quoted
			b.WriteByte(c)
		case quoted:
			b.WriteByte(c)
		case c == ';':
			comment = true
		case c == '(':
			depth++
			b.WriteByte(' ')
		case c == ')' && depth == 0:
			r.fault(line, "closing parenthesis without an opening parenthesis")
		case c == ')':
			depth--
			b.WriteByte(' ')
		default:
			b.WriteByte(c)
		}
	}
	if depth > 0 {
		r.fault(first, "the parenthesis opened in this record is never closed")
	} else if quoted {
		r.fault(line, "missing closing quote on this line")
	}
	flush()
	return out
}

func (r *recordReader) directive(e entry) {
	fields := fieldsOf(e.text)
	switch word := strings.ToUpper(fields[0]); {
	case word == "$INCLUDE":
		r.fault(e.line, "$INCLUDE is not supported. Paste the included records here")
	case word == "$GENERATE":
		r.fault(e.line, "$GENERATE is not supported. Expand the records with `named-compilezone` and paste them here")
	case word != "$ORIGIN" && word != "$TTL":
		r.fault(e.line, "unknown directive %s. Only $ORIGIN and $TTL are supported", fields[0])
	case len(fields) != 2:
		r.fault(e.line, "%s requires exactly one value", word)
	case word == "$TTL":
		ttl, ok := parseTTL(fields[1])
		if !ok {
			r.fault(e.line, "%q is not a valid TTL. Use seconds, or a number with the unit s, m, h, d or w", fields[1])
			return
		}
		r.ttl = ttl
	default:
		origin := absolute(fields[1], r.origin)
		if err := checkOwner(origin); err != nil && origin != "." {
			r.fault(e.line, "$ORIGIN: %v", err)
			return
		}
		r.origin = origin
	}
}

// parseTTL reads 3600, 1h or 1h30m, as name servers do.
func parseTTL(text string) (uint32, bool) {
	units := map[byte]uint64{'S': 1, 'M': 60, 'H': 3600, 'D': 86400, 'W': 604800}
	var total, n uint64
	digits := false
	for _, c := range []byte(strings.ToUpper(text)) {
		switch unit := units[c]; {
		case c >= '0' && c <= '9':
			n, digits = 10*n+uint64(c-'0'), true
		case unit == 0 || !digits:
			return 0, false
		default:
			total, n, digits = total+n*unit, 0, false
		}
		if n > 1<<32 || total > 1<<32 {
			return 0, false
		}
	}
	total += n
	return uint32(total), text != "" && total < 1<<31
}

// record reads one record and puts it into its set.
func (r *recordReader) record(e entry) {
	text := e.text
	if text[0] == ' ' || text[0] == '\t' {
		if r.owner == "" {
			r.fault(e.line, "this record has no name, and there is no previous record to inherit a name from")
			return
		}
		text = r.owner + " " + text
	} else {
		r.owner = absolute(fieldsOf(text)[0], r.origin) // even if the rest is of no use
	}
	rr, err := r.parse(text)
	if err != nil {
		if slices.ContainsFunc(r.faults, func(f RecordError) bool { return f.Line == e.line }) {
			return // it follows from what was said of this line
		}
		r.fault(e.line, "%v", err)
		return
	}
	name := fqdn(rr.Header().Name)
	rr.Header().Name = name
	if r.foreign != nil {
		if why := r.foreign(rr); why != "" {
			r.notes = append(r.notes, RecordError{e.line, fmt.Sprintf("%s %s is skipped because %s", name, typeName(rr.Header().Rrtype), why)})
			return
		}
	}
	key := setKey{name, rr.Header().Rrtype}
	i, ok := r.at[key]
	if !ok {
		i = len(r.sets)
		r.at[key] = i
		r.sets = append(r.sets, RRset{Name: name, Type: key.typ, TTL: rr.Header().Ttl})
		r.lines = append(r.lines, e.line)
	}
	rs := &r.sets[i]
	if slices.ContainsFunc(rs.rrs, func(o dns.RR) bool { return dns.IsDuplicate(o, rr) }) {
		return // RFC 2181 section 5: a set has no duplicates
	}
	rs.Values, rs.rrs = append(rs.Values, rdata(rr)), append(rs.rrs, rr)
	rs.TTL = min(rs.TTL, rr.Header().Ttl) // one TTL for a set: RFC 2181 section 5.2
}

func (r *recordReader) parse(text string) (dns.RR, error) {
	zp := dns.NewZoneParser(strings.NewReader(text+"\n"), r.origin, "")
	zp.SetDefaultTTL(r.ttl)
	rr, ok := zp.Next()
	if err := zp.Err(); err != nil {
		msg, _, _ := strings.Cut(err.Error(), " at line: ") // that of this one record
		return nil, errors.New(worded(strings.TrimPrefix(msg, "dns: ")))
	}
	if !ok {
		return nil, errors.New("invalid record. Use the format NAME [TTL] TYPE DATA")
	}
	if class := rr.Header().Class; class != dns.ClassINET {
		return nil, fmt.Errorf("class %s is not supported. Only class IN is served", dns.Class(class))
	}
	if hollow(rr, text) {
		return nil, fmt.Errorf("the %s record has no data", typeName(rr.Header().Rrtype))
	}
	return rr, packable(rr)
}

// packable reports why a record that parses does not fit on the wire: miekg/dns checks
// some of it late.
func packable(rr dns.RR) error {
	if _, err := dns.PackRR(rr, make([]byte, 2*dns.Len(rr)+64), 0, nil, false); err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "dns: "))
	}
	return nil
}

// hollow says whether a record has no data: miekg/dns takes it for one of an update.
func hollow(rr dns.RR, text string) bool {
	fields := fieldsOf(text)
	create := dns.TypeToRR[rr.Header().Rrtype]
	if create == nil || !strings.EqualFold(fields[len(fields)-1], typeName(rr.Header().Rrtype)) {
		return false
	}
	zero := create()
	*zero.Header() = *rr.Header()
	return reflect.DeepEqual(zero, rr)
}

// rdata returns the data of a record as text.
func rdata(rr dns.RR) string {
	return strings.SplitN(rr.String(), "\t", 5)[4] // name, TTL, class, type
}

// finish checks the sets with all others known.
func (r *recordReader) finish() ([]RRset, []RecordError) {
	types := newTypesByName(r.sets)
	for i := range r.sets {
		rs := &r.sets[i]
		for _, rr := range rs.rrs {
			rr.Header().Ttl = rs.TTL
		}
		if fault := errors.Join(checkStatic(r.zone, rs), types.misplaced(r.zone.Name, rs)); fault != nil {
			for line := range strings.SplitSeq(fault.Error(), "\n") {
				r.fault(r.lines[i], "%s %s: %s", rs.Name, typeName(rs.Type), line)
			}
		}
	}
	slices.SortStableFunc(r.faults, func(a, b RecordError) int { return cmp.Compare(a.Line, b.Line) })
	return r.sets, r.faults
}

// fieldsOf splits at blanks as RFC 1035 knows them, and not at those of Unicode.
func fieldsOf(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == '\t' })
}
