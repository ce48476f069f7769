package manifest

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// Checks are made by those who know more of a configuration than its form. Any may be nil.
type Checks struct {
	Drivers  map[string]bool                              // fence drivers that may be named
	Settings func(*witness.Config) []host.ValidationError // of devices and providers, of a configuration that may have other faults
	Records  func(*witness.Config) []host.ValidationError // of DNS zones, of a configuration that may have other faults
	Zones    func(*witness.Config) []host.ValidationError // all about DNS, of a configuration that is valid in itself
}

// already stands for the file of what no file declares.
const already = "existing configuration"

// Validate looks at what is declared as the whole configuration. Masked secrets are those of current;
// without it a mask is a text like any other. It returns either a configuration without any known
// fault, or nil and at least one fault.
func (d *Manifest) Validate(current *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	return d.check(&witness.Config{}, current, checks)
}

// MergeInto is [Declared.Validate] for what is declared beside current: what has the name of something there
// takes its place, and everything else stays.
func (d *Manifest) MergeInto(current *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	return d.check(current, current, checks)
}

func (d *Manifest) check(beside, secrets *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	if d.lost {
		return nil, d.sorted(slices.Clone(d.faults))
	}
	own, found := d.Config, []host.ValidationError(nil)
	if secrets != nil {
		own, found = RestoreMaskedSecrets(own, secrets)
	}
	if checks.Settings != nil {
		found = append(found, checks.Settings(own)...)
	}
	faults := append(slices.Clone(d.faults), d.locate(found, nil)...)
	merged, view, stay := merge(beside, own)
	view = view.Indexed()
	found = view.Validate(checks.Drivers)
	switch {
	case len(found)+len(faults) == 0 && checks.Zones != nil:
		found = checks.Zones(view)
	case len(found)+len(faults) > 0 && checks.Records != nil:
		found = append(found, checks.Records(view)...)
	}
	faults = append(faults, d.locate(found, stay)...)
	if faults = d.renamed(beside, faults); len(faults) > 0 {
		return nil, d.sorted(faults)
	}
	return merged, nil
}

// Warnings returns what deserves attention in what is declared, as far as others find it in the
// configuration that it becomes beside current.
func (d *Manifest) Warnings(current *witness.Config, find ...func(*witness.Config) []host.ValidationError) api.ConfigErrors {
	_, view, stay := merge(current, d.Config)
	out := api.ConfigErrors{}
	for _, f := range find {
		for _, w := range d.locate(f(view), stay) {
			if w.File != already {
				out = append(out, w)
			}
		}
	}
	return d.sorted(out)
}

// merge returns current with what is declared in the place of what has its name, and the rest behind it.
// In view, what stays comes first: of two things that cannot be together, a check then names the one
// that is declared. stay counts them, by list.
func merge(current, declared *witness.Config) (merged, view *witness.Config, stay map[string]int) {
	merged, view, stay = &witness.Config{}, &witness.Config{}, map[string]int{}
	to, seen, old, own := reflect.ValueOf(merged).Elem(), reflect.ValueOf(view).Elem(), reflect.ValueOf(*current), reflect.ValueOf(*declared)
	for i := range numFields(own.Type()) {
		if !named(own.Field(i).Type()) {
			one := own.Field(i)
			if one.IsZero() {
				one = old.Field(i)
			}
			to.Field(i).Set(one)
			seen.Field(i).Set(one)
			continue
		}
		if n := old.Field(i).Len(); n > 0 && own.Field(i).Len() == 0 { // shared, and so compared at once
			to.Field(i).Set(old.Field(i))
			seen.Field(i).Set(old.Field(i))
			stay[yamlName(own.Type().Field(i))] = n
			continue
		}
		at, taken := byName(own.Field(i)), map[int]bool{}
		var all, first reflect.Value = reflect.Zero(own.Field(i).Type()), reflect.Zero(own.Field(i).Type())
		for j := range old.Field(i).Len() {
			item := old.Field(i).Index(j)
			if k, named := at[nameOf(item)]; named {
				item, taken[k] = own.Field(i).Index(k), true
			} else {
				first = reflect.Append(first, item)
			}
			all = reflect.Append(all, item)
		}
		stay[yamlName(own.Type().Field(i))] = first.Len()
		for k := range own.Field(i).Len() {
			if !taken[k] {
				all = reflect.Append(all, own.Field(i).Index(k))
			}
			first = reflect.Append(first, own.Field(i).Index(k))
		}
		to.Field(i).Set(all)
		seen.Field(i).Set(first)
	}
	return merged, view, stay
}

// locate gives faults the places in the files. stay counts the things of each list that no file
// declares and that come first.
func (d *Manifest) locate(found []host.ValidationError, stay map[string]int) api.ConfigErrors {
	out := api.ConfigErrors{}
	for _, f := range found {
		path, ours := shift(f.Path, stay)
		if !ours {
			out = append(out, api.ConfigError{File: already, Path: f.Path, Message: f.Msg})
			continue
		}
		if d.isBad(path) {
			continue
		}
		p := d.at(path)
		at := api.ConfigError{File: p.file, Line: p.line, Path: path, Message: f.Msg, Missing: f.Missing}
		switch {
		case f.Line > 0 && p.block:
			at.Line += f.Line
		case f.Line > 0:
			at.Message = fmt.Sprintf("line %d: %s", f.Line, f.Msg)
		}
		out = append(out, at)
	}
	return out
}

// shift returns the path that a thing has in the files, or says that it is in none.
func shift(path string, stay map[string]int) (string, bool) {
	list, rest, indexed := strings.Cut(path, "[")
	if n := stay[list]; indexed && n > 0 {
		number, rest, _ := strings.Cut(rest, "]")
		i, err := strconv.Atoi(number)
		if err != nil || i < n {
			return path, false
		}
		return fmt.Sprintf("%s[%d]%s", list, i-n, rest), true
	}
	return path, true
}

// ValidateStandalone returns the faults that what is declared has whatever stands beside it, or nothing. If there is
// one, all others are told as well that can be found in the files.
func (d *Manifest) ValidateStandalone(checks Checks) api.ConfigErrors {
	faults := slices.Clone(d.faults)
	if !d.lost && checks.Settings != nil {
		faults = append(faults, d.locate(checks.Settings(d.Config), nil)...)
	}
	if !d.lost && checks.Records != nil {
		faults = append(faults, d.locate(checks.Records(d.Config), nil)...)
	}
	if len(faults) == 0 {
		return nil
	}
	_, faults = d.Validate(nil, checks)
	return slices.DeleteFunc(faults, func(f api.ConfigError) bool { return f.Missing != "" })
}

// LocateErrors gives faults that somebody found in Config as it was sent the places in the files.
func (d *Manifest) LocateErrors(faults api.ConfigErrors, sent []byte) api.ConfigErrors {
	there := Read(Source{Raw: sent})
	out := api.ConfigErrors{}
	for _, f := range faults {
		if f.Path != "" && f.File != already {
			p := d.at(f.Path)
			if within := f.Line - there.at(f.Path).line; p.block && within > 0 {
				p.line += within
			}
			f.File, f.Line = p.file, p.line
		}
		out = append(out, f)
	}
	return d.sorted(out)
}
