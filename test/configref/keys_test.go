package configref

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/must"
)

// description is an entry of a file in the directory keys. The reference lists the keys in the
// order of that file.
type description struct {
	// Key is a path such as hosts[].name. The settings of a driver are below a path such as
	// devices[].settings(ipmi).
	Key string `yaml:"key"`
	// Like names another key, whose description supplies all fields that this entry omits.
	Like string `yaml:"like"`
	Text string `yaml:"text"`
	Unit string `yaml:"unit"`

	// Example is omitted for a section. The example of a section consists of its required and
	// typical keys.
	Example  any  `yaml:"example"`
	Required bool `yaml:"required"`
	Typical  bool `yaml:"typical"`

	Default     any    `yaml:"default"`
	DefaultText string `yaml:"default_text"` // DefaultText explains a default that is not a fixed value.

	// Values lists the valid values. They are compared with what the code accepts, unless Unchecked
	// is set.
	Values    []string `yaml:"values"`
	Unchecked bool     `yaml:"unchecked"`
	// Refused lists values or settings that the code knows only in order to reject them with a
	// specific message.
	Refused []string `yaml:"refused"`
}

// key is a key that the code accepts, with its description.
type key struct {
	description
	shape    shape
	format   *format
	name     string
	driver   string // driver is set for the section that holds the settings of one driver.
	parent   *key   // parent is nil for the root of a file.
	children []*key
}

// describedRoots returns the root key of each format. It fails the test if the descriptions do not
// match the code.
func describedRoots(t *testing.T) []*key {
	t.Helper()
	return must.Get(describeFormats())(t)
}

// describeFormats builds the key tree of every format once, and caches the result.
var describeFormats = sync.OnceValues(func() ([]*key, error) {
	candidates, err := possibleSettings()
	if err != nil {
		return nil, err
	}
	var roots []*key
	var errs []error
	for _, f := range formats {
		file := "keys/" + f.name + ".yaml"
		descriptions, err := readDescriptions(file)
		if err == nil {
			var root *key
			root, err = buildKeyTree(f, descriptions, f.collectShapes(candidates))
			roots = append(roots, root)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("test/configref/%s:\n%w", file, err))
		}
	}
	return roots, errors.Join(errs...)
})

// readDescriptions reads a file in the directory keys. An entry with the field "like" inherits the
// fields that it omits from the entry that it names.
func readDescriptions(file string) ([]description, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var all []description
	var nodes []yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(raw))
	decoder.KnownFields(true)
	if err := errors.Join(decoder.Decode(&all), yaml.Unmarshal(raw, &nodes)); err != nil {
		return nil, err
	}
	for i, d := range all {
		if d.Like == "" {
			continue
		}
		at := slices.IndexFunc(all, func(other description) bool { return other.Key == d.Like && other.Like == "" })
		if at < 0 {
			return nil, fmt.Errorf("%s is like %s, which has no description of its own", d.Key, d.Like)
		}
		all[i] = all[at]
		if err := nodes[i].Decode(&all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

var driverSection = regexp.MustCompile(`^settings\((.+)\)$`)

// buildKeyTree joins the descriptions with the keys that the code accepts, and returns the root
// key. It returns every difference as an error, and removes the described keys from accepted.
func buildKeyTree(fileFormat *format, descriptions []description, accepted shapes) (*key, error) {
	root := &key{format: fileFormat, shape: shape{kind: kindSection}}
	keys := map[string]*key{"": root}
	var errs []error
	for _, entry := range descriptions {
		valueShape, exists := accepted[entry.Key]
		if !exists {
			errs = append(errs, fmt.Errorf("%s is described twice, or the code does not accept it", entry.Key))
			continue
		}
		delete(accepted, entry.Key)
		for _, name := range entry.Refused {
			delete(accepted, entry.Key+"."+name)
		}
		if valueShape.kind == kindSetting {
			valueShape = settingShape(entry.Example)
		}
		k := &key{description: entry, shape: valueShape, format: fileFormat}
		k.attachToSection(keys)
	}
	for _, path := range slices.Sorted(maps.Keys(accepted)) {
		errs = append(errs, fmt.Errorf("%s is accepted by the code, but is not described", path))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	if fileFormat.defaults != nil {
		for path, value := range fileFormat.defaults(keys) {
			errs = append(errs, keys[path].setDefault(value))
		}
	}
	for _, k := range root.descendants() {
		if k.Text == "" || !k.hasExample() {
			errs = append(errs, fmt.Errorf("%s lacks a text or an example", k.Key))
		}
	}
	return root, errors.Join(errs...)
}

// attachToSection adds k to its section, which is the longest described prefix of its path. It also
// adds k to keys, which maps paths to the keys that are already attached.
func (k *key) attachToSection(keys map[string]*key) {
	k.parent, k.name = keys[""], k.Key
	for i, c := range k.Key {
		if parent := keys[strings.TrimSuffix(k.Key[:i], "[]")]; c == '.' && parent != nil {
			k.parent, k.name = parent, k.Key[i+1:]
		}
	}
	if m := driverSection.FindStringSubmatch(k.name); m != nil {
		k.name, k.driver = "settings", m[1]
		selector := k.parent.findChild("driver")
		selector.Values = append(selector.Values, k.driver)
		selector.Unchecked = true // The drivers themselves were compared with the code.
	}
	k.parent.children = append(k.parent.children, k)
	keys[k.Key] = k
}

// setDefault sets a default that comes from the code. It returns an error if the description has a
// default too.
func (k *key) setDefault(value any) error {
	if k.Default != nil || k.DefaultText != "" {
		return fmt.Errorf("%s must not have a default, because its default is taken from the code", k.Key)
	}
	if text, isProse := value.(prose); isProse {
		k.DefaultText = string(text)
	} else {
		k.Default = value
	}
	return nil
}

// findChild returns the key with the given name in a section, or nil.
func (k *key) findChild(name string) *key {
	for _, c := range k.children {
		if c.name == name && c.driver == "" {
			return c
		}
	}
	return nil
}

// descendants returns all keys below k. Each section precedes its keys.
func (k *key) descendants() []*key {
	var all []*key
	for _, c := range k.children {
		all = append(append(all, c), c.descendants()...)
	}
	return all
}

// isSection reports whether k has fixed keys, or is a list of items that do.
func (k *key) isSection() bool {
	return k.shape.kind == kindSection || k.shape.kind == kindList && k.shape.item.kind == kindSection
}

func (k *key) isSetting() bool { return k.parent != nil && k.parent.driver != "" }

// exampleSource returns the key that supplies the example of k. For the key "settings", that is the
// section of the driver in the example.
func (k *key) exampleSource() *key {
	if k.name != "settings" || k.driver != "" {
		return k
	}
	for _, sibling := range k.parent.children {
		if sibling.driver != "" && sibling.driver == k.parent.findChild("driver").Example {
			return sibling
		}
	}
	return k
}

// exampleKeys returns the keys that appear in the example of a section.
func (k *key) exampleKeys() []*key {
	return slices.DeleteFunc(slices.Clone(k.children), func(c *key) bool { return !c.Required && !c.Typical })
}

func (k *key) hasExample() bool {
	k = k.exampleSource()
	return k.Example != nil || len(k.exampleKeys()) > 0
}

// exampleValue returns the example of k. The example of a section is built from the examples of its
// keys.
func (k *key) exampleValue() any {
	if k = k.exampleSource(); k.isSection() {
		return k.wrapInList(k.exampleMapping())
	}
	return k.Example
}

// exampleMapping returns the examples of a section's required and typical keys, by name.
func (k *key) exampleMapping() map[string]any {
	mapping := map[string]any{}
	for _, c := range k.exampleKeys() {
		mapping[c.name] = c.exampleValue()
	}
	return mapping
}

// wrapInList puts a value into a list if k is a list.
func (k *key) wrapInList(value any) any {
	if k.shape.kind == kindList {
		return []any{value}
	}
	return value
}

// mappingWith returns the example of the section that contains k, with a value for k. A nil value
// omits k.
func (k *key) mappingWith(value any) map[string]any {
	mapping := k.parent.exampleMapping()
	mapping[k.name] = value
	if value == nil {
		delete(mapping, k.name)
	}
	if k.driver != "" {
		mapping["driver"] = k.driver
	}
	return mapping
}

// buildDocument returns a whole file in which the section k has the given mapping.
func (k *key) buildDocument(mapping map[string]any) map[string]any {
	if k.parent == nil {
		return mapping
	}
	return k.parent.buildDocument(k.mappingWith(k.wrapInList(mapping)))
}

// loadSection passes a mapping for the section k to the code that reads it in production.
func (k *key) loadSection(t *testing.T, mapping map[string]any) (any, error) {
	if k.driver == "" {
		return k.format.load(t, must.Get(yaml.Marshal(k.buildDocument(mapping)))(t))
	}
	settings := map[string]string{}
	for name, value := range mapping {
		settings[name] = fmt.Sprint(value)
	}
	return k.format.driverLists[k.parent.Key].open(k.driver, settings)
}
