package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
)

// MaxBytes is the size of the largest configuration that is read, in bytes.
const MaxBytes = 32 << 20

// FormatVersion is the format of configurations that this version reads. A file may say `format: 1`.
const FormatVersion = 1

// maxFaults is how many faults of a configuration are named; the others are counted.
const maxFaults = 1000

// Source is a file as somebody wrote it. It may have several documents.
type Source struct {
	Name string // for faults
	Raw  []byte
}

// Manifest is what files declare together, and where.
type Manifest struct {
	Config *witness.Config // as far as it could be read

	places map[string]place          // by path in Config
	bad    map[string]bool           // paths that could not be read
	files  map[string]int            // their order
	named  map[[2]string]int         // list and name → place in that list of Config
	fields map[reflect.Type][]string // see decoder.fieldsOf
	faults api.ConfigErrors
	lost   bool // a file could not be read at all

	used budget
}

// place is where something is written.
type place struct {
	file  string
	line  int
	block bool // a text whose lines follow that of its key
}

// Read reads files that are declared together. Things are told apart by kind and name; what is
// declared twice, and not in the same way, is a fault that names both places.
func Read(files ...Source) *Manifest { return ReadWithLimits(FullLimits, files...) }

// ReadWithLimits is like [Read] with other limits.
func ReadWithLimits(limits Limits, files ...Source) *Manifest {
	d := &Manifest{Config: &witness.Config{}, places: map[string]place{}, bad: map[string]bool{}, files: map[string]int{}, named: map[[2]string]int{}, fields: map[reflect.Type][]string{}}
	d.files[already] = len(files)
	d.used.Limits = limits
	size := 0
	for i, f := range files {
		d.files[f.Name] = i
		if size += len(f.Raw); size > limits.MaxBytes {
			d.lose(f.Name, 0, "the configuration exceeds the limit of %d bytes", limits.MaxBytes)
			return d
		}
		d.read(f)
	}
	return d
}

func (d *Manifest) lose(file string, line int, format string, args ...any) {
	d.lost = true
	d.faults = append(d.faults, api.ConfigError{File: file, Line: line, Message: fmt.Sprintf(format, args...)})
}

func (d *Manifest) read(f Source) {
	in := yaml.NewDecoder(bytes.NewReader(f.Raw))
	for n := 0; ; n++ {
		var doc yaml.Node
		switch err := in.Decode(&doc); {
		case errors.Is(err, io.EOF) && n == 0:
			d.lose(f.Name, 0, "the file is empty. A configuration file defines objects such as sites, devices, hosts, clusters and zones")
			return
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			line, msg := syntaxError(err)
			d.lose(f.Name, line, "%s", msg)
			return
		}
		if line, other := otherFormat(&doc); other != "" {
			d.lose(f.Name, line, "the file has format %s, but this version reads only format %d. Use the Quorate version that the file was written for", other, FormatVersion)
			return
		}
		cfg := &witness.Config{}
		d.used.written += written(&doc)
		in := &decoder{file: f.Name, used: &d.used, fields: d.fields, lines: map[string]int{}, blocks: map[string]bool{}, bad: map[string]bool{}}
		in.value(doc.Content[0], reflect.ValueOf(cfg).Elem(), "")
		if in.bad[""] { // nothing could be read that is worth a look
			d.lost, d.faults = true, append(d.faults, in.faults...)
			return
		}
		d.add(cfg, in)
	}
}

// otherFormat returns the format that a document says it has, unless it is ours. The key is taken
// out: it is about the file.
func otherFormat(doc *yaml.Node) (line int, format string) {
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		return 0, ""
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, val := root.Content[i], root.Content[i+1]
		if key.Value != "format" {
			continue
		}
		if val.Value != strconv.Itoa(FormatVersion) {
			return key.Line, fmt.Sprintf("%q", val.Value)
		}
		root.Content = slices.Delete(root.Content, i, i+2)
		return 0, ""
	}
	return 0, ""
}

// yamlLine matches how the parser writes positions; it has no typed error.
var yamlLine = regexp.MustCompile(`^(?:yaml: )?(?:line (\d+): )?`)

func syntaxError(err error) (line int, msg string) {
	text := err.Error()
	m := yamlLine.FindStringSubmatch(text)
	line, _ = strconv.Atoi(m[1]) // no position: 0, the whole file
	return line, "invalid YAML: " + text[len(m[0]):]
}

// add takes over what one document declares.
func (d *Manifest) add(cfg *witness.Config, in *decoder) {
	all, own := reflect.ValueOf(d.Config).Elem(), reflect.ValueOf(cfg).Elem()
	moved := map[string]string{} // path of a thing in its document → in all
	for i := range numFields(own.Type()) {
		key, to, from := yamlName(own.Type().Field(i)), all.Field(i), own.Field(i)
		if !named(from.Type()) {
			if was, twice := d.places[key]; twice && in.lines[key] != 0 && !reflect.DeepEqual(to.Interface(), from.Interface()) {
				in.faults = append(in.faults, twiceFault(in, key, key, was))
			} else if in.lines[key] != 0 {
				to.Set(from)
			}
			continue
		}
		had := to.Len()
		for j := range from.Len() {
			path := fmt.Sprintf("%s[%d]", key, j)
			name := [2]string{key, nameOf(from.Index(j))}
			at, known := d.named[name]
			if !known || at >= had || name[1] == "" { // twice in one document is told by validation
				d.named[name] = to.Len()
				moved[path] = fmt.Sprintf("%s[%d]", key, to.Len())
				to.Set(reflect.Append(to, from.Index(j)))
				continue
			}
			moved[path] = fmt.Sprintf("%s[%d]", key, at)
			if !reflect.DeepEqual(to.Index(at).Interface(), from.Index(j).Interface()) {
				what := fmt.Sprintf("%s %q", Singular(key), nameOf(from.Index(j)))
				in.faults = append(in.faults, twiceFault(in, path, what, d.places[moved[path]]))
			}
		}
	}
	here := func(path string) string {
		end := strings.IndexByte(path, ']') + 1
		if to, ok := moved[path[:end]]; ok && to != path[:end] {
			return to + path[end:]
		}
		return path
	}
	if len(d.places) == 0 {
		d.places = make(map[string]place, len(in.lines))
	}
	for path, line := range in.lines {
		to := here(path)
		if _, known := d.places[to]; !known {
			d.places[to] = place{in.file, line, in.blocks[path]}
		}
	}
	for path := range in.bad {
		d.bad[here(path)] = true
	}
	for _, f := range in.faults {
		f.Path = here(f.Path)
		d.faults = append(d.faults, f)
	}
}

func twiceFault(in *decoder, path, what string, first place) api.ConfigError {
	return api.ConfigError{File: in.file, Line: in.lines[path], Path: path, Message: fmt.Sprintf("%s is also defined in %s:%d, with different settings. Remove one of the definitions", what, first.file, first.line)}
}

// at returns the place of a path, or of the nearest thing around it.
func (d *Manifest) at(path string) place {
	for ; path != ""; path = parent(path) {
		if p, ok := d.places[path]; ok {
			return p
		}
	}
	return d.places[""]
}

// isBad says whether a path, or something around it, could not be read: what
// validation says of it would only repeat that.
func (d *Manifest) isBad(path string) bool {
	for ; path != ""; path = parent(path) {
		if d.bad[path] {
			return true
		}
	}
	return false
}

func parent(path string) string { return path[:max(strings.LastIndexAny(path, ".["), 0)] }

// Load reads a whole configuration from one file. name is shown in faults; drivers are the fence
// drivers that may be named, nil accepts any. It returns either a configuration without any known
// fault, or nil and at least one fault.
func Load(name string, raw []byte, drivers map[string]bool) (*witness.Config, api.ConfigErrors) {
	return Read(Source{name, raw}).Validate(nil, Checks{Drivers: drivers})
}

// sorted puts faults in the order of files and lines, and bounds their number.
func (d *Manifest) sorted(faults api.ConfigErrors) api.ConfigErrors {
	slices.SortStableFunc(faults, func(a, b api.ConfigError) int {
		return cmp.Or(d.files[a.File]-d.files[b.File], a.Line-b.Line)
	})
	if n := len(faults); n > maxFaults {
		return append(faults[:maxFaults:maxFaults], api.ConfigError{File: faults[0].File, Message: fmt.Sprintf("and %d more errors", n-maxFaults)})
	}
	return faults
}
