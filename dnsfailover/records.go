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

// DefaultStaticTTL is the TTL in seconds of a static record that specifies none, in a text without
// $TTL. Such records are changed by hand, so resolvers may cache them for a while.
const DefaultStaticTTL = 300

// RecordError is an error or a note about one line in the text of a zone's records.
type RecordError struct {
	Line int // Line is counted from 1.
	Msg  string
}

// ParseRecords parses static records in the zone file format of RFC 1035 section 5. It accepts any
// type, and types without a mnemonic in the form of RFC 3597. Names without a final dot are
// relative to the zone or to $ORIGIN, and $TTL works as in RFC 2308. $INCLUDE and $GENERATE are
// rejected, so that the text shows everything that is served. The zone argument provides the zone's
// name and name servers.
//
// It returns the sets, ready for [ZoneSpec].Records, and all errors in line order. A text with
// errors should not be served.
func ParseRecords(zone ZoneSpec, text string) ([]RRset, []RecordError) {
	r := newRecordReader(zone)
	r.readText(text)
	return r.validateSets()
}

// recordReader parses the records of one zone in order, and continues after each error.
type recordReader struct {
	zone      *Zone
	origin    string
	ttl       uint32
	lastOwner string // lastOwner is the name of the previous record.
	sets      []RRset
	lines     []int // lines holds the line number of each set's first record.
	// setIndex holds each set's position in sets.
	setIndex map[setKey]int
	errs     []RecordError
	// checkImport is set when importing another server's zone file. If it returns an error, the
	// record is skipped, and the reason is added to notes.
	checkImport func(rr dns.RR) error
	notes       []RecordError
}

// newRecordReader returns a reader for the zone in spec. If the zone is invalid, the reader has one
// error and ignores all text.
func newRecordReader(spec ZoneSpec) *recordReader {
	spec.Records, spec.Keys = nil, nil
	r := &recordReader{ttl: DefaultStaticTTL, setIndex: map[setKey]int{}}
	zone, errs := buildZone(1, &spec)
	if zone == nil {
		r.addError(1, "%v", errors.Join(errs...))
		return r
	}
	r.zone, r.origin = zone, zone.Name
	return r
}

func (r *recordReader) addError(line int, format string, args ...any) {
	r.errs = append(r.errs, RecordError{line, fmt.Sprintf(format, args...)})
}

// readText parses all directives and records in text, and collects the sets and errors in r.
func (r *recordReader) readText(text string) {
	if r.zone == nil {
		return
	}
	for _, entry := range r.splitLines(text) {
		if strings.HasPrefix(entry.text, "$") {
			r.readDirective(entry)
		} else {
			r.readRecord(entry)
		}
	}
}

// logicalLine is one record or directive, without comments, line breaks and parentheses. Its line
// is the number of the line on which it starts.
type logicalLine struct {
	line int
	text string
}

// splitLines splits text into logical lines according to RFC 1035 section 5.1. It removes comments,
// and joins the lines within parentheses. It records an error for unbalanced quotes or parentheses.
func (r *recordReader) splitLines(text string) []logicalLine {
	var out []logicalLine
	var b strings.Builder
	line := 1  // This is the current line.
	first := 1 // The current logical line starts on this line.
	depth := 0 // This many parentheses are open.
	var quoted, escaped, comment bool
	flush := func() {
		if t := strings.TrimRight(b.String(), " \t"); t != "" {
			out = append(out, logicalLine{first, t})
		}
		b.Reset()
		first = line
	}
	for _, c := range []byte(text) {
		switch {
		case c == '\n':
			if quoted {
				r.addError(line, "missing closing quote on this line")
			}
			line++
			quoted = false
			escaped = false
			comment = false
			if depth == 0 {
				flush()
			} else {
				b.WriteByte(' ')
			}
		case comment, c == '\r':
		case escaped:
			escaped = false
			if c == ' ' || c == '\t' {
				fmt.Fprintf(&b, "%03d", c) // A literal blank would end a name.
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
			r.addError(line, "closing parenthesis without an opening parenthesis")
		case c == ')':
			depth--
			b.WriteByte(' ')
		default:
			b.WriteByte(c)
		}
	}
	if depth > 0 {
		r.addError(first, "the parenthesis opened in this record is never closed")
	} else if quoted {
		r.addError(line, "missing closing quote on this line")
	}
	flush()
	return out
}

// readDirective applies a $TTL or $ORIGIN directive, and records an error for any other directive.
func (r *recordReader) readDirective(entry logicalLine) {
	fields := fieldsOf(entry.text)
	switch directive := strings.ToUpper(fields[0]); {
	case directive == "$INCLUDE":
		r.addError(entry.line, "$INCLUDE is not supported. Paste the included records here")
	case directive == "$GENERATE":
		r.addError(entry.line,
			"$GENERATE is not supported. Expand the records with `named-compilezone` and paste them here")
	case directive != "$ORIGIN" && directive != "$TTL":
		r.addError(entry.line, "unknown directive %s. Only $ORIGIN and $TTL are supported", fields[0])
	case len(fields) != 2:
		r.addError(entry.line, "%s requires exactly one value", directive)
	case directive == "$TTL":
		ttl, ok := parseTTL(fields[1])
		if !ok {
			r.addError(entry.line, "%q is not a valid TTL. Use seconds, or a number with the unit s, m, h, d or w",
				fields[1])
			return
		}
		r.ttl = ttl
	default:
		origin := absoluteName(fields[1], r.origin)
		if err := checkOwner(origin); err != nil && origin != "." {
			r.addError(entry.line, "$ORIGIN: %v", err)
			return
		}
		r.origin = origin
	}
}

// parseTTL parses a TTL such as 3600, 1h or 1h30m into seconds, as other name servers do. It
// returns false if the text is malformed, or if the TTL is 2^31 or more.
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
			total += n * unit
			n = 0
			digits = false
		}
		if n > 1<<32 || total > 1<<32 {
			return 0, false
		}
	}
	total += n
	return uint32(total), text != "" && total < 1<<31
}

// readRecord parses one record and adds it to its set, or records an error. A line that starts with
// a blank inherits the name of the previous record.
func (r *recordReader) readRecord(entry logicalLine) {
	text := entry.text
	if text[0] == ' ' || text[0] == '\t' {
		if r.lastOwner == "" {
			r.addError(entry.line, "this record has no name, and there is no previous record to inherit a name from")
			return
		}
		text = r.lastOwner + " " + text
	} else {
		// Later records inherit the name even if this record is invalid.
		r.lastOwner = absoluteName(fieldsOf(text)[0], r.origin)
	}
	rr, err := r.parseRecord(text)
	if err != nil {
		if slices.ContainsFunc(r.errs, func(f RecordError) bool { return f.Line == entry.line }) {
			return // This error follows from the one already reported for the line.
		}
		r.addError(entry.line, "%v", err)
		return
	}
	name := fqdn(rr.Header().Name)
	rr.Header().Name = name
	if r.checkImport != nil {
		if reason := r.checkImport(rr); reason != nil {
			note := fmt.Sprintf("%s %s is skipped because %s", name, typeName(rr.Header().Rrtype), reason)
			r.notes = append(r.notes, RecordError{entry.line, note})
			return
		}
	}
	key := setKey{name, rr.Header().Rrtype}
	i, ok := r.setIndex[key]
	if !ok {
		i = len(r.sets)
		r.setIndex[key] = i
		r.sets = append(r.sets, RRset{Name: name, Type: key.typ, TTL: rr.Header().Ttl})
		r.lines = append(r.lines, entry.line)
	}
	rs := &r.sets[i]
	if slices.ContainsFunc(rs.rrs, func(o dns.RR) bool { return dns.IsDuplicate(o, rr) }) {
		return // A set has no duplicates (RFC 2181 section 5).
	}
	rs.Values, rs.rrs = append(rs.Values, formatRdata(rr)), append(rs.rrs, rr)
	rs.TTL = min(rs.TTL, rr.Header().Ttl) // A set has a single TTL (RFC 2181 section 5.2).
}

// parseRecord parses one logical line with the current origin and default TTL. It returns an error
// unless the record is of class IN, has data, and can be encoded.
func (r *recordReader) parseRecord(text string) (dns.RR, error) {
	zp := dns.NewZoneParser(strings.NewReader(text+"\n"), r.origin, "")
	zp.SetDefaultTTL(r.ttl)
	rr, ok := zp.Next()
	if err := zp.Err(); err != nil {
		// The position refers only to this one record, so it is dropped.
		msg, _, _ := strings.Cut(err.Error(), " at line: ")
		return nil, errors.New(rewordParseError(strings.TrimPrefix(msg, "dns: ")))
	}
	if !ok {
		return nil, errors.New("invalid record. Use the format NAME [TTL] TYPE DATA")
	}
	if class := rr.Header().Class; class != dns.ClassINET {
		return nil, fmt.Errorf("class %s is not supported. Only class IN is served", dns.Class(class))
	}
	if lacksData(rr, text) {
		return nil, fmt.Errorf("the %s record has no data", typeName(rr.Header().Rrtype))
	}
	return rr, checkPackable(rr)
}

// checkPackable returns an error if a parsed record cannot be encoded. miekg/dns makes some of its
// checks only when it packs a record.
func checkPackable(rr dns.RR) error {
	if _, err := dns.PackRR(rr, make([]byte, 2*dns.Len(rr)+64), 0, nil, false); err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "dns: "))
	}
	return nil
}

// lacksData reports whether the record's text ends after the type. miekg/dns accepts such a record,
// because dynamic updates use records without data.
func lacksData(rr dns.RR, text string) bool {
	fields := fieldsOf(text)
	create := dns.TypeToRR[rr.Header().Rrtype]
	if create == nil || !strings.EqualFold(fields[len(fields)-1], typeName(rr.Header().Rrtype)) {
		return false
	}
	zero := create()
	*zero.Header() = *rr.Header()
	return reflect.DeepEqual(zero, rr)
}

// formatRdata returns the data of a record as text.
func formatRdata(rr dns.RR) string {
	return strings.SplitN(rr.String(), "\t", 5)[4] // The first four fields are name, TTL, class and type.
}

// validateSets checks each set, on its own and against the others, after all records have been
// read. It gives all records of a set the same TTL, and returns the sets and all errors in line
// order.
func (r *recordReader) validateSets() ([]RRset, []RecordError) {
	types := newTypesByName(r.sets)
	for i := range r.sets {
		rs := &r.sets[i]
		for _, rr := range rs.rrs {
			rr.Header().Ttl = rs.TTL
		}
		if err := errors.Join(checkStatic(r.zone, rs), types.checkPlacement(r.zone.Name, rs)); err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				r.addError(r.lines[i], "%s %s: %s", rs.Name, typeName(rs.Type), line)
			}
		}
	}
	slices.SortStableFunc(r.errs, func(a, b RecordError) int { return cmp.Compare(a.Line, b.Line) })
	return r.sets, r.errs
}

// fieldsOf splits text at spaces and tabs. Unlike strings.Fields, it ignores other Unicode white
// space, as RFC 1035 does.
func fieldsOf(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == '\t' })
}
