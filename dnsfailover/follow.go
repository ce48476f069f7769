package dnsfailover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// Beside their addresses the targets of pools and the members of clusters have further
// records, which are declared by type, "MX", or by a name below that of the pool or the role and
// a type, "_http._tcp SRV", with one value in each line.

// followTypes are the types that can be declared so.
var followTypes = []uint16{dns.TypeCNAME, dns.TypeSRV, dns.TypeMX, dns.TypeSVCB, dns.TypeHTTPS, dns.TypeTXT, dns.TypeNAPTR, dns.TypeCAA, dns.TypeURI}

// further are the records of one target by the set that they belong to.
type further map[setKey][]string

// readData reads what is declared for a target of the name owner. What is faulty is left out.
func readData(owner string, data map[string]string) (further, error) {
	out := further{}
	var faults []error
	for _, declared := range slices.Sorted(maps.Keys(data)) {
		key, err := dataKey(owner, declared)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		for value := range strings.Lines(data[declared]) {
			out.add(key, strings.TrimSpace(value))
		}
	}
	return out, errors.Join(faults...)
}

func (f further) add(key setKey, value string) {
	if f[key] == nil {
		f[key] = []string{} // the name exists even so
	}
	if value != "" {
		f[key] = appendNew(f[key], value)
	}
}

// addressKeys are the sets of a name that has addresses: both always exist, so that each has the policies.
func addressKeys(owner string) further {
	return further{{owner, dns.TypeA}: nil, {owner, dns.TypeAAAA}: nil}
}

// dataKey says which set a declaration is for.
func dataKey(owner, declared string) (setKey, error) {
	key := setKey{name: owner}
	fields := strings.Fields(declared)
	if len(fields) == 2 {
		key.name = fqdn(fields[0] + "." + owner)
	}
	typ, known := dns.StringToType[strings.ToUpper(fields[max(0, len(fields)-1)])]
	switch {
	case len(fields) == 0 || len(fields) > 2 || !known:
		return key, fmt.Errorf("`dns_records` key %q is invalid. Use a record type, such as `MX`, or a name and a type, such as `_http._tcp SRV`", declared)
	case !slices.Contains(followTypes, typ):
		return key, fmt.Errorf("%s records are not supported in `dns_records`", typeName(typ))
	}
	key.typ = typ
	return key, checkName(key.name, true)
}

// checkData reports the values in the data of a target that are none of their type. A view would
// show only those of the targets that are answered.
func checkData(zone, owner, target string, data map[string]string) []error {
	var faults []error
	for _, declared := range slices.Sorted(maps.Keys(data)) {
		key, err := dataKey(owner, declared)
		if err != nil {
			continue // readData says so
		}
		for value := range strings.Lines(data[declared]) {
			if value = strings.TrimSpace(value); value == "" {
				continue
			}
			if _, err := parseValue(zone, key.name, key.typ, 0, value); err != nil {
				faults = append(faults, fmt.Errorf("%s: invalid %s record in `dns_records`: %w", target, declared, err))
			}
		}
	}
	return faults
}

// keysOf returns the sets that targets have records for, in a fixed order.
func keysOf(all ...further) []setKey {
	var out []setKey
	for _, f := range all {
		for key := range f {
			out = appendNew(out, key)
		}
	}
	slices.SortFunc(out, func(a, b setKey) int { return cmp.Or(strings.Compare(a.name, b.name), int(a.typ)-int(b.typ)) })
	return out
}

// beside returns the sets without the aliases that share their name, and a fault for each.
func beside(keys []setKey) ([]setKey, error) {
	var faults []error
	left := slices.DeleteFunc(slices.Clone(keys), func(key setKey) bool {
		other := func(o setKey) bool { return o.name == key.name && o != key }
		if key.typ != dns.TypeCNAME || !slices.ContainsFunc(keys, other) {
			return false
		}
		faults = append(faults, fmt.Errorf("a CNAME cannot coexist with other records at %s", key.name))
		return true
	})
	return left, errors.Join(faults...)
}

// named says in each line of an error whom it is about.
func named(who string, err error) error {
	return errors.New(who + ": " + strings.ReplaceAll(err.Error(), "\n", "\n"+who+": "))
}

// only returns what can be answered of values: there is one alias, that of the first target.
func only(key setKey, values []string) []string {
	if key.typ == dns.TypeCNAME && len(values) > 1 {
		return values[:1]
	}
	return values
}

// appendNew appends those of the values that a list does not have yet.
func appendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}
