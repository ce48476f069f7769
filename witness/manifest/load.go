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

// FormatVersion is the format of configurations that this version reads. A file may say `format:
// 1`.
const FormatVersion = 1

// maxReportedErrors limits how many errors are listed. Further errors are only counted.
const maxReportedErrors = 1000

// Source is one configuration file. It may contain several YAML documents.
type Source struct {
	Name string // Name identifies the file in errors.
	Raw  []byte
}

// Manifest is the combined content of several configuration files, with the position of each value.
// Values are identified by paths such as "hosts[0].name".
type Manifest struct {
	Config *witness.Config // Config holds everything that could be decoded.

	positions map[string]filePosition // positions is indexed by the path in Config.
	invalid   map[string]bool         // invalid marks the paths that could not be decoded.
	fileOrder map[string]int          // fileOrder gives the sort order of each file name.
	// objectIndex maps a list key and an object name to the index in that list of Config.
	objectIndex map[[2]string]int
	fields      map[reflect.Type][]string // fields is the cache of decoder.fieldsOf.
	errs        api.ConfigErrors
	unreadable  bool // unreadable means that a file could not be read at all.

	// used counts the YAML nodes, text and errors of all documents so far, against the limits that
	// keep a malicious file from exhausting the memory.
	used budget
}

// filePosition is the place where a value is written.
type filePosition struct {
	file  string
	line  int
	block bool // block marks a literal block string, whose lines follow the line of its key.
}

// Read parses files that together define a configuration. Objects are identified by kind and name.
// An object that is defined twice with different settings is an error that names both positions.
// Errors are kept in the Manifest, and [Manifest.Validate] returns them.
func Read(files ...Source) *Manifest { return ReadWithLimits(FullLimits, files...) }

// ReadWithLimits is like [Read] with other limits.
func ReadWithLimits(limits Limits, files ...Source) *Manifest {
	d := &Manifest{
		Config:      &witness.Config{},
		positions:   map[string]filePosition{},
		invalid:     map[string]bool{},
		fileOrder:   map[string]int{},
		objectIndex: map[[2]string]int{},
		fields:      map[reflect.Type][]string{},
	}
	// Errors about objects that no file defines have the file name existingConfigFile. They sort
	// after the errors of all files.
	d.fileOrder[existingConfigFile] = len(files)
	d.used.Limits = limits
	size := 0
	for i, f := range files {
		d.fileOrder[f.Name] = i
		if size += len(f.Raw); size > limits.MaxBytes {
			d.markUnreadable(f.Name, 0, "the configuration exceeds the limit of %d bytes", limits.MaxBytes)
			return d
		}
		d.readFile(f)
	}
	return d
}

// markUnreadable records an error that prevents a file from being read, so that the incomplete
// configuration is not validated.
func (d *Manifest) markUnreadable(file string, line int, format string, args ...any) {
	d.unreadable = true
	d.errs = append(d.errs, api.ConfigError{File: file, Line: line, Message: fmt.Sprintf(format, args...)})
}

// readFile decodes each YAML document of f and adds it to the manifest. It stops at the first
// document that cannot be read at all.
func (d *Manifest) readFile(f Source) {
	in := yaml.NewDecoder(bytes.NewReader(f.Raw))
	for n := 0; ; n++ {
		var doc yaml.Node
		switch err := in.Decode(&doc); {
		case errors.Is(err, io.EOF) && n == 0:
			d.markUnreadable(f.Name, 0, "the file is empty. A configuration file defines objects such as sites, "+
				"devices, hosts, clusters and zones")
			return
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			line, msg := parseSyntaxError(err)
			d.markUnreadable(f.Name, line, "%s", msg)
			return
		}
		if line, other := takeFormatKey(&doc); other != "" {
			d.markUnreadable(f.Name, line, "the file has format %s, but this version reads only format %d. "+
				"Use the Quorate version that the file was written for", other, FormatVersion)
			return
		}
		cfg := &witness.Config{}
		d.used.writtenNodes += countNodes(&doc)
		dec := &decoder{
			file:    f.Name,
			used:    &d.used,
			fields:  d.fields,
			lines:   map[string]int{},
			blocks:  map[string]bool{},
			invalid: map[string]bool{},
		}
		dec.decodeValue(doc.Content[0], reflect.ValueOf(cfg).Elem(), "")
		if dec.isStopped() { // The document is too incomplete to validate.
			d.unreadable = true
			d.errs = append(d.errs, dec.errs...)
			return
		}
		d.addDocument(cfg, dec)
	}
}

// takeFormatKey checks the optional top-level "format" key of a document. If the format is not
// supported, it returns the line of the key and the quoted value. Otherwise it returns 0 and "",
// and removes the key from doc, because the key is not part of the configuration.
func takeFormatKey(doc *yaml.Node) (line int, format string) {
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

// yamlLine matches the position prefix in an error of the YAML parser, which has no typed errors.
var yamlLine = regexp.MustCompile(`^(?:yaml: )?(?:line (\d+): )?`)

// parseSyntaxError splits an error of the YAML parser into a line number and a message.
func parseSyntaxError(err error) (line int, msg string) {
	text := err.Error()
	m := yamlLine.FindStringSubmatch(text)
	line, _ = strconv.Atoi(m[1]) // Without a position, line is 0, which means the whole file.
	return line, "invalid YAML: " + text[len(m[0]):]
}

// addDocument adds the configuration cfg of one document to the manifest, along with the positions
// and errors that dec has recorded. Lists of named objects, such as hosts, are merged object by
// object, and any other section is copied as a whole. An object or a section that an earlier
// document has defined differently is an error.
func (d *Manifest) addDocument(cfg *witness.Config, dec *decoder) {
	combined := reflect.ValueOf(d.Config).Elem()
	document := reflect.ValueOf(cfg).Elem()
	newPaths := map[string]string{} // It maps an object's path in the document to its path in d.Config.
	for i := range numFields(document.Type()) {
		key := yamlName(document.Type().Field(i))
		to := combined.Field(i)
		from := document.Field(i)
		if isNamedList(from.Type()) {
			d.addObjects(key, to, from, dec, newPaths)
		} else {
			d.addSection(key, to, from, dec)
		}
	}
	d.addPositionsAndErrors(dec, newPaths)
}

// addSection copies a top-level section that is not a list of named objects from a document to the
// combined configuration, if the document has that section. If an earlier document has defined the
// section differently, it records an error in dec instead.
func (d *Manifest) addSection(key string, to, from reflect.Value, dec *decoder) {
	// dec.lines has the line of every path that appears in the document.
	if dec.lines[key] == 0 {
		return
	}
	first, isDefined := d.positions[key]
	if isDefined && !reflect.DeepEqual(to.Interface(), from.Interface()) {
		dec.errs = append(dec.errs, duplicateError(dec, key, key, first))
		return
	}
	to.Set(from)
}

// addObjects appends the objects of a document's list from to the combined list to, and records
// their new paths in newPaths. It skips an object that an earlier document has defined, and records
// an error in dec if the two definitions differ.
func (d *Manifest) addObjects(key string, to, from reflect.Value, dec *decoder, newPaths map[string]string) {
	earlierCount := to.Len()
	for i := range from.Len() {
		item := from.Index(i)
		name := nameOf(item)
		path := fmt.Sprintf("%s[%d]", key, i)
		id := [2]string{key, name}
		index, known := d.objectIndex[id]
		// A duplicate within one document is appended, and validation reports it later.
		isInEarlierDocument := known && index < earlierCount && name != ""
		if !isInEarlierDocument {
			d.objectIndex[id] = to.Len()
			newPaths[path] = fmt.Sprintf("%s[%d]", key, to.Len())
			to.Set(reflect.Append(to, item))
			continue
		}
		newPaths[path] = fmt.Sprintf("%s[%d]", key, index)
		if !reflect.DeepEqual(to.Index(index).Interface(), item.Interface()) {
			object := fmt.Sprintf("%s %q", Singular(key), name)
			dec.errs = append(dec.errs, duplicateError(dec, path, object, d.positions[newPaths[path]]))
		}
	}
}

// addPositionsAndErrors copies the positions, invalid paths and errors of one document to the
// manifest. It uses newPaths to convert paths in the document to paths in d.Config. A value that is
// defined more than once keeps its first position.
func (d *Manifest) addPositionsAndErrors(dec *decoder, newPaths map[string]string) {
	combinedPath := func(path string) string {
		end := strings.IndexByte(path, ']') + 1
		if to, ok := newPaths[path[:end]]; ok && to != path[:end] {
			return to + path[end:]
		}
		return path
	}
	if len(d.positions) == 0 {
		d.positions = make(map[string]filePosition, len(dec.lines))
	}
	for path, line := range dec.lines {
		to := combinedPath(path)
		if _, known := d.positions[to]; !known {
			d.positions[to] = filePosition{dec.file, line, dec.blocks[path]}
		}
	}
	for path := range dec.invalid {
		d.invalid[combinedPath(path)] = true
	}
	for _, configErr := range dec.errs {
		configErr.Path = combinedPath(configErr.Path)
		d.errs = append(d.errs, configErr)
	}
}

// duplicateError returns the error for an object at path that conflicts with its first definition.
func duplicateError(dec *decoder, path, object string, first filePosition) api.ConfigError {
	return api.ConfigError{
		File: dec.file,
		Line: dec.lines[path],
		Path: path,
		Message: fmt.Sprintf("%s is also defined in %s:%d, with different settings. Remove one of the definitions",
			object, first.file, first.line),
	}
}

// positionOf returns the file position of path or, if the files do not contain path, of its nearest
// ancestor.
func (d *Manifest) positionOf(path string) filePosition {
	for ; path != ""; path = parentPath(path) {
		if p, ok := d.positions[path]; ok {
			return p
		}
	}
	return d.positions[""]
}

// isInvalid reports whether path or one of its ancestors could not be decoded. A validation error
// about such a path would only repeat the decoding error.
func (d *Manifest) isInvalid(path string) bool {
	for ; path != ""; path = parentPath(path) {
		if d.invalid[path] {
			return true
		}
	}
	return false
}

// parentPath removes the last key or index from path, so that "hosts[0].name" becomes "hosts[0]".
// It returns "" for a top-level key.
func parentPath(path string) string { return path[:max(strings.LastIndexAny(path, ".["), 0)] }

// Load reads and validates a complete configuration from one file. name identifies the file in
// errors. drivers is the set of allowed fence drivers, and nil allows all. Load returns either a
// valid configuration, or nil and at least one error.
func Load(name string, raw []byte, drivers map[string]bool) (*witness.Config, api.ConfigErrors) {
	return Read(Source{name, raw}).Validate(nil, Checks{Drivers: drivers})
}

// sortAndLimitErrors sorts errs in place by file and line. It replaces the errors beyond
// maxReportedErrors with one error that counts them.
func (d *Manifest) sortAndLimitErrors(errs api.ConfigErrors) api.ConfigErrors {
	slices.SortStableFunc(errs, func(a, b api.ConfigError) int {
		return cmp.Or(d.fileOrder[a.File]-d.fileOrder[b.File], a.Line-b.Line)
	})
	if n := len(errs); n > maxReportedErrors {
		return append(errs[:maxReportedErrors:maxReportedErrors], api.ConfigError{
			File:    errs[0].File,
			Message: fmt.Sprintf("and %d more errors", n-maxReportedErrors),
		})
	}
	return errs
}
