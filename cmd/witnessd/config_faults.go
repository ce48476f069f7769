package main

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// network is a network in a file, or a single address. The parser would stop at the first
// value of netip that is wrong, and not say where.
type network struct{ netip.Prefix }

func (n *network) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		n.Prefix = netip.PrefixFrom(addr, addr.BitLen())
		return nil
	}
	var err error
	if n.Prefix, err = netip.ParsePrefix(v.Value); err != nil {
		return misread(v, "%q is no network, such as 10.0.9.0/24, and no address", v.Value)
	}
	return nil
}

// endpoint is an address in a file with a port, or without for that of DNS.
type endpoint struct{ netip.AddrPort }

func (e *endpoint) UnmarshalYAML(v *yaml.Node) error {
	if addr, err := netip.ParseAddr(v.Value); err == nil {
		e.AddrPort = netip.AddrPortFrom(addr, 53)
		return nil
	}
	var err error
	if e.AddrPort, err = netip.ParseAddrPort(v.Value); err != nil {
		return misread(v, "%q is no address, such as 10.0.9.53 or \"10.0.9.53:5353\"", v.Value)
	}
	return nil
}

// misread is a fault that the parser collects with its own.
func misread(v *yaml.Node, format string, args ...any) error {
	return &yaml.TypeError{Errors: []string{fmt.Sprintf("line %d: ", v.Line) + fmt.Sprintf(format, args...)}}
}

var (
	unknownKey = regexp.MustCompile(`field (\S+) not found in type \S+`)
	wrongType  = regexp.MustCompile("cannot unmarshal !!\\S+ (?:`(.*)` )?into (\\S+)")
)

// typeWords are the types of Go that settings have, in words.
var typeWords = map[string]string{
	"time.Duration": "a time with its unit, such as 15s", "bool": "true or false", "string": "a text", "int": "a number", "uint32": "a number", "[]string": "a list",
}

// readable words what the parser found for people who know the file and not the program.
func readable(err error) error {
	var found *yaml.TypeError
	if !errors.As(err, &found) {
		return errors.New("  " + strings.TrimPrefix(err.Error(), "yaml: "))
	}
	var out []error
	for _, text := range found.Errors {
		text = unknownKey.ReplaceAllString(text, "there is no setting $1 here")
		if m := wrongType.FindStringSubmatch(text); m != nil {
			want := typeWords[m[2]]
			if want == "" {
				want = "something else"
			}
			at, _, _ := strings.Cut(text, ": ")
			text = fmt.Sprintf("%s: %q has to be %s", at, m[1], want)
		}
		out = append(out, errors.New("  "+text))
	}
	return errors.Join(out...)
}
