package dnsfailover

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// In addition to their addresses, pool targets and cluster members can have extra records, which
// are configured in `dns_records`. A key is either a type, such as "MX", or a name below the name
// of the pool or role followed by a type, such as "_http._tcp SRV". The text for a key has one
// value per line.

// extraRecordTypes are the types that extra records can have.
var extraRecordTypes = []uint16{
	dns.TypeCNAME, dns.TypeSRV, dns.TypeMX, dns.TypeSVCB, dns.TypeHTTPS, dns.TypeTXT, dns.TypeNAPTR, dns.TypeCAA,
	dns.TypeURI,
}

// extraRecords holds the values of one target's extra records, by name and type.
type extraRecords map[setKey][]string

// parseExtraRecords parses the extra records of a target that is published at the name owner. It
// skips invalid keys and returns their errors joined. It does not validate the values.
func parseExtraRecords(owner string, data map[string]string) (extraRecords, error) {
	out := extraRecords{}
	var errs []error
	for _, declared := range slices.Sorted(maps.Keys(data)) {
		key, err := parseExtraKey(owner, declared)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for value := range strings.Lines(data[declared]) {
			out.addValue(key, strings.TrimSpace(value))
		}
	}
	return out, errors.Join(errs...)
}

// addValue adds a value to the set key, unless the value is empty or a duplicate.
func (f extraRecords) addValue(key setKey, value string) {
	if f[key] == nil {
		f[key] = []string{} // The name exists even if it has no values.
	}
	if value != "" {
		f[key] = appendNew(f[key], value)
	}
}

// addressKeys returns the keys of owner's A and AAAA sets, without values. A name with addresses
// always has both sets, so that each carries the policies.
func addressKeys(owner string) extraRecords {
	return extraRecords{{owner, dns.TypeA}: nil, {owner, dns.TypeAAAA}: nil}
}

// parseExtraKey returns the name and type that a `dns_records` key, such as "MX" or "_http._tcp
// SRV", refers to. The name is relative to owner. It returns an error for a malformed key, an
// unsupported type or an invalid name.
func parseExtraKey(owner, declared string) (setKey, error) {
	key := setKey{name: owner}
	fields := strings.Fields(declared)
	if len(fields) == 2 {
		key.name = fqdn(fields[0] + "." + owner)
	}
	var typeField string
	if len(fields) > 0 {
		typeField = fields[len(fields)-1]
	}
	typ, known := dns.StringToType[strings.ToUpper(typeField)]
	switch {
	case len(fields) == 0 || len(fields) > 2 || !known:
		return key, fmt.Errorf("`dns_records` key %q is invalid. "+
			"Use a record type, such as `MX`, or a name and a type, such as `_http._tcp SRV`", declared)
	case !slices.Contains(extraRecordTypes, typ):
		return key, fmt.Errorf("%s records are not supported in `dns_records`", typeName(typ))
	}
	key.typ = typ
	return key, checkName(key.name, true)
}

// checkExtraValues returns an error for each value in data that is invalid for its type. The
// argument target describes the target in the messages. This check is needed because building a
// view reveals errors only for the targets that are currently in an answer.
func checkExtraValues(zone, owner, target string, data map[string]string) []error {
	var errs []error
	for _, declared := range slices.Sorted(maps.Keys(data)) {
		key, err := parseExtraKey(owner, declared)
		if err != nil {
			continue // parseExtraRecords reports invalid keys.
		}
		for value := range strings.Lines(data[declared]) {
			if value = strings.TrimSpace(value); value == "" {
				continue
			}
			if _, err := parseValue(zone, key.name, key.typ, 0, value); err != nil {
				errs = append(errs, fmt.Errorf("%s: invalid %s record in `dns_records`. Cause: %w",
					target, declared, err))
			}
		}
	}
	return errs
}

// sortedSetKeys returns the distinct keys of all given records, sorted by name and then by type.
func sortedSetKeys(all ...extraRecords) []setKey {
	var out []setKey
	for _, f := range all {
		for key := range f {
			out = appendNew(out, key)
		}
	}
	slices.SortFunc(out, func(a, b setKey) int {
		if a.name != b.name {
			return strings.Compare(a.name, b.name)
		}
		return int(a.typ) - int(b.typ)
	})
	return out
}

// dropConflictingCNAMEs returns keys without the CNAME sets that share their name with another set,
// which DNS forbids. The error has one line for each dropped set.
func dropConflictingCNAMEs(keys []setKey) ([]setKey, error) {
	var errs []error
	left := slices.DeleteFunc(slices.Clone(keys), func(key setKey) bool {
		other := func(o setKey) bool { return o.name == key.name && o != key }
		if key.typ != dns.TypeCNAME || !slices.ContainsFunc(keys, other) {
			return false
		}
		errs = append(errs, fmt.Errorf("a CNAME cannot coexist with other records at %s", key.name))
		return true
	})
	return left, errors.Join(errs...)
}

// prefixErrorLines returns an error in which each line of err starts with who and a colon.
func prefixErrorLines(who string, err error) error {
	return errors.New(who + ": " + strings.ReplaceAll(err.Error(), "\n", "\n"+who+": "))
}

// limitToOneCNAME returns only the first target's value if key is a CNAME set, because a name can
// have only one alias. For other types it returns all values.
func limitToOneCNAME(key setKey, values []string) []string {
	if key.typ == dns.TypeCNAME && len(values) > 1 {
		return values[:1]
	}
	return values
}

// appendNew appends each value that list does not contain yet.
func appendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}
