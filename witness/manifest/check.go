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

// Checks holds the validations that need more knowledge than the configuration schema, and that the
// caller therefore supplies. Any field may be nil.
type Checks struct {
	Drivers map[string]bool // Drivers is the set of allowed fence drivers.
	// Settings checks the settings of devices and providers. The configuration may have other
	// errors.
	Settings func(*witness.Config) []host.ValidationError
	// Records checks the records of DNS zones. The configuration may have other errors.
	Records func(*witness.Config) []host.ValidationError
	// Zones checks everything about DNS. It requires an otherwise valid configuration.
	Zones func(*witness.Config) []host.ValidationError
}

// existingConfigFile is the file name in errors about objects that no file defines.
const existingConfigFile = "existing configuration"

// Validate checks the manifest as a complete configuration. Masked secrets get their values from
// current. If current is nil, a mask is treated as ordinary text. Validate returns either a valid
// configuration, or nil and at least one error.
func (d *Manifest) Validate(current *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	return d.mergeAndValidate(&witness.Config{}, current, checks)
}

// MergeInto is like [Manifest.Validate], but first merges the manifest into current. An object in
// the manifest replaces the object with the same kind and name, and all other objects stay.
func (d *Manifest) MergeInto(current *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	return d.mergeAndValidate(current, current, checks)
}

// mergeAndValidate merges the manifest into base and validates the result. It takes the values of
// masked secrets from the configuration secrets, unless that is nil. It returns either the merged
// configuration, or nil and all errors with their file positions.
func (d *Manifest) mergeAndValidate(base, secrets *witness.Config, checks Checks) (*witness.Config, api.ConfigErrors) {
	// If a file could not be read at all, report only the errors from reading.
	if d.unreadable {
		return nil, d.sortAndLimitErrors(slices.Clone(d.errs))
	}
	declared := d.Config
	var found []host.ValidationError
	if secrets != nil {
		declared, found = RestoreMaskedSecrets(declared, secrets)
	}
	if checks.Settings != nil {
		found = append(found, checks.Settings(declared)...)
	}
	errs := append(slices.Clone(d.errs), d.locateInFiles(found, nil)...)
	merged, view, keptCounts := mergeConfigs(base, declared)
	view = view.Indexed()
	found = view.Validate(checks.Drivers)
	switch {
	case len(found)+len(errs) == 0 && checks.Zones != nil:
		found = checks.Zones(view)
	case len(found)+len(errs) > 0 && checks.Records != nil:
		found = append(found, checks.Records(view)...)
	}
	errs = append(errs, d.locateInFiles(found, keptCounts)...)
	// A probable attempt to rename a cluster gets one error that explains how to do that, instead
	// of its conflicts with the old cluster.
	if errs = d.reportRenamedClusters(base, errs); len(errs) > 0 {
		return nil, d.sortAndLimitErrors(errs)
	}
	return merged, nil
}

// Warnings runs the find functions on the result of merging the manifest into current. It returns
// their findings about objects in the manifest, with file positions. Findings about other existing
// objects are dropped.
func (d *Manifest) Warnings(
	current *witness.Config, find ...func(*witness.Config) []host.ValidationError,
) api.ConfigErrors {
	_, view, keptCounts := mergeConfigs(current, d.Config)
	out := api.ConfigErrors{}
	for _, f := range find {
		for _, w := range d.locateInFiles(f(view), keptCounts) {
			if w.File != existingConfigFile {
				out = append(out, w)
			}
		}
	}
	return d.sortAndLimitErrors(out)
}

// mergeConfigs overlays declared on current, without modifying either. It returns:
//
//   - merged, in which each declared object replaces the current object with the same name, and new
//     objects come last. A section that is not a list of named objects is replaced as a whole if it
//     is declared.
//   - view, which has the same objects for validation, but lists the kept objects of current first.
//     If two objects conflict, the error then refers to the declared one.
//   - keptCounts, the number of kept objects at the start of each list in view, by YAML key.
func mergeConfigs(current, declared *witness.Config) (merged, view *witness.Config, keptCounts map[string]int) {
	merged = &witness.Config{}
	view = &witness.Config{}
	keptCounts = map[string]int{}
	mergedStruct := reflect.ValueOf(merged).Elem()
	viewStruct := reflect.ValueOf(view).Elem()
	currentStruct := reflect.ValueOf(*current)
	declaredStruct := reflect.ValueOf(*declared)
	for i := range numFields(declaredStruct.Type()) {
		currentField := currentStruct.Field(i)
		declaredField := declaredStruct.Field(i)
		if !isNamedList(declaredField.Type()) {
			section := declaredField
			if section.IsZero() {
				section = currentField
			}
			mergedStruct.Field(i).Set(section)
			viewStruct.Field(i).Set(section)
			continue
		}
		mergedList, viewList, keptCount := mergeLists(currentField, declaredField)
		mergedStruct.Field(i).Set(mergedList)
		viewStruct.Field(i).Set(viewList)
		keptCounts[yamlName(declaredStruct.Type().Field(i))] = keptCount
	}
	return merged, view, keptCounts
}

// mergeLists merges two lists of named objects. Its results are those of mergeConfigs for one list.
func mergeLists(current, declared reflect.Value) (merged, view reflect.Value, keptCount int) {
	if current.Len() > 0 && declared.Len() == 0 {
		// Sharing the unchanged slice makes later comparisons with it fast.
		return current, current, current.Len()
	}
	declaredIndex := indexByName(declared)
	isReplacement := map[int]bool{}
	merged = reflect.Zero(declared.Type())
	view = reflect.Zero(declared.Type())
	for i := range current.Len() {
		item := current.Index(i)
		if index, isDeclared := declaredIndex[nameOf(item)]; isDeclared {
			item = declared.Index(index)
			isReplacement[index] = true
		} else {
			view = reflect.Append(view, item)
		}
		merged = reflect.Append(merged, item)
	}
	keptCount = view.Len()
	for i := range declared.Len() {
		if !isReplacement[i] {
			merged = reflect.Append(merged, declared.Index(i))
		}
		view = reflect.Append(view, declared.Index(i))
	}
	return merged, view, keptCount
}

// locateInFiles converts validation errors to errors with a file and a line. keptCounts is the
// number of objects at the start of each list that no file defines (see mergeConfigs). Errors about
// values that could not be decoded are dropped, because those values already have an error.
func (d *Manifest) locateInFiles(found []host.ValidationError, keptCounts map[string]int) api.ConfigErrors {
	out := api.ConfigErrors{}
	for _, finding := range found {
		path, isInFiles := manifestPath(finding.Path, keptCounts)
		if !isInFiles {
			out = append(out, api.ConfigError{File: existingConfigFile, Path: finding.Path, Message: finding.Msg})
			continue
		}
		if d.isInvalid(path) {
			continue
		}
		position := d.positionOf(path)
		located := api.ConfigError{
			File:    position.file,
			Line:    position.line,
			Path:    path,
			Message: finding.Msg,
			Missing: finding.Missing,
		}
		// finding.Line is a line within a multi-line value. It corresponds to a line of the file
		// only if the value is a YAML block.
		switch {
		case finding.Line > 0 && position.block:
			located.Line += finding.Line
		case finding.Line > 0:
			located.Message = fmt.Sprintf("line %d: %s", finding.Line, finding.Msg)
		}
		out = append(out, located)
	}
	return out
}

// manifestPath converts a path in the validated view, such as "hosts[5].site", to the path in the
// manifest, by subtracting the number of kept objects from the list index. It returns false if the
// path refers to a kept object, which no file defines.
func manifestPath(path string, keptCounts map[string]int) (string, bool) {
	list, rest, indexed := strings.Cut(path, "[")
	if n := keptCounts[list]; indexed && n > 0 {
		number, rest, _ := strings.Cut(rest, "]")
		i, err := strconv.Atoi(number)
		if err != nil || i < n {
			return path, false
		}
		return fmt.Sprintf("%s[%d]%s", list, i-n, rest), true
	}
	return path, true
}

// ValidateStandalone returns the errors that the manifest has regardless of the configuration that
// it is merged into, or nil if there are none. If there is such an error, it also returns all other
// errors that it can find in the files. It omits references to missing objects, which may exist in
// the current configuration.
func (d *Manifest) ValidateStandalone(checks Checks) api.ConfigErrors {
	errs := slices.Clone(d.errs)
	if !d.unreadable && checks.Settings != nil {
		errs = append(errs, d.locateInFiles(checks.Settings(d.Config), nil)...)
	}
	if !d.unreadable && checks.Records != nil {
		errs = append(errs, d.locateInFiles(checks.Records(d.Config), nil)...)
	}
	if len(errs) == 0 {
		return nil
	}
	_, errs = d.Validate(nil, checks)
	return slices.DeleteFunc(errs, func(f api.ConfigError) bool { return f.Missing != "" })
}

// LocateErrors maps errors that a server has reported to positions in the original files. sent is
// the serialized Config that the server received, to which the lines in errs refer. An error within
// a multi-line YAML block, such as the records of a zone, keeps its offset from the first line of
// that block.
func (d *Manifest) LocateErrors(errs api.ConfigErrors, sent []byte) api.ConfigErrors {
	sentManifest := Read(Source{Raw: sent})
	out := api.ConfigErrors{}
	for _, f := range errs {
		if f.Path != "" && f.File != existingConfigFile {
			position := d.positionOf(f.Path)
			if lineOffset := f.Line - sentManifest.positionOf(f.Path).line; position.block && lineOffset > 0 {
				position.line += lineOffset
			}
			f.File, f.Line = position.file, position.line
		}
		out = append(out, f)
	}
	return d.sortAndLimitErrors(out)
}
