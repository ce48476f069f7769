package adopt

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Source is a configuration file that was read.
type Source struct {
	Name string // Name identifies the file in errors.
	Data []byte
}

// patroniFile is the part of a member's configuration that describes the cluster.
type patroniFile struct {
	Scope      string `yaml:"scope"`
	Namespace  string `yaml:"namespace"`
	Name       string `yaml:"name"`
	PostgreSQL struct {
		Name           string `yaml:"name"`
		Listen         string `yaml:"listen"`
		ConnectAddress string `yaml:"connect_address"`
	} `yaml:"postgresql"`
	Citus struct {
		Group *int `yaml:"group"`
	} `yaml:"citus"`
	Bootstrap struct {
		DCS yaml.Node `yaml:"dcs"`
	} `yaml:"bootstrap"`
	Watchdog watchdogSection `yaml:"watchdog"`
}

const environmentAdvice = "Patroni may get it from a PATRONI_* environment variable. " +
	"If so, give this command the URL of Patroni's REST API instead of the files"

// memberName returns the top-level name, or postgresql.name if the top-level name is not set.
func (p *patroniFile) memberName() string { return cmp.Or(p.Name, p.PostgreSQL.Name) }

// keyLocation returns the settings that determine where Patroni keeps the cluster's keys.
func (p *patroniFile) keyLocation() keyLocation {
	location := keyLocation{namespace: p.Namespace, scope: p.Scope}
	if p.Citus.Group != nil {
		location.citusGroup = strconv.Itoa(*p.Citus.Group)
	}
	return location
}

// toNode returns the member that the file configures, and all errors in the file.
func (p *patroniFile) toNode() (node, []error) {
	var errs []error
	if p.Scope == "" {
		errs = append(errs, errors.New("the setting `scope` is missing. "+environmentAdvice))
	}
	if p.memberName() == "" {
		errs = append(errs, errors.New("the setting `name` is missing. "+environmentAdvice))
	}
	host, port, err := p.postgresAddress()
	if err != nil {
		errs = append(errs, err)
	}
	return node{name: p.memberName(), host: host, port: port, watchdog: p.Watchdog}, errs
}

// postgresAddress returns the host and port at which other hosts reach PostgreSQL. The default port
// is returned as 0. Without connect_address, Patroni publishes the first address in listen.
func (p *patroniFile) postgresAddress() (string, uint16, error) {
	text := cmp.Or(p.PostgreSQL.ConnectAddress, p.PostgreSQL.Listen)
	hosts, port := text, "5432"
	if i := strings.LastIndex(text, ":"); i > strings.LastIndex(text, "]") {
		hosts, port = text[:i], text[i+1:]
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("the PostgreSQL address %q has an invalid port", text)
	}
	host, _, _ := strings.Cut(hosts, ",")
	host = strings.Trim(host, " []")
	if strings.Trim(host, "*") == "" || net.ParseIP(host).IsUnspecified() {
		return "", 0, errors.New("postgresql.connect_address is missing. " + environmentAdvice)
	}
	return host, omitDefaultPort(number), nil
}

// ParsePatroniFiles reads the configuration of one cluster from one source for each member. It
// reports all errors at once. Host names are left in the addresses for the caller to resolve.
func ParsePatroniFiles(files []Source) (*Cluster, error) {
	return ParsePatroniFilesInNamespace(files, "")
}

// ParsePatroniFilesInNamespace is like ParsePatroniFiles, but a namespace that is not empty
// overrides the files, as PATRONI_NAMESPACE does.
func ParsePatroniFilesInNamespace(files []Source, namespace string) (*Cluster, error) {
	if len(files) == 0 {
		return nil, errors.New("no Patroni configuration was found: the files must end in .yml or .yaml")
	}
	var nodes []node
	var errs []error
	var location keyLocation
	config := defaultDynamicConfig()
	for _, file := range files {
		var parsed patroniFile
		if err := unmarshalPatroni(file.Data, &parsed); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", file.Name, err))
			continue
		}
		parsed.Namespace = cmp.Or(namespace, parsed.Namespace)
		member, fileErrs := parsed.toNode()
		if location.scope == "" {
			location = parsed.keyLocation()
		}
		if parsed.Scope != "" && parsed.keyLocation().keyPrefix() != location.keyPrefix() {
			fileErrs = append(fileErrs,
				fmt.Errorf("this file is for the Patroni cluster /%s, but another file is for /%s. Adopt one cluster "+
					"at a time", parsed.keyLocation().keyPrefix(), location.keyPrefix()))
		}
		for _, err := range fileErrs {
			errs = append(errs, fmt.Errorf("%s: %w", file.Name, err))
		}
		nodes = append(nodes, member)
		_ = parsed.Bootstrap.DCS.Decode(&config) // A value of an unexpected type keeps its default.
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return newPatroniCluster(location, nodes, &config)
}

// SourcesFromPatroniDir returns one source for each member in the files of a directory, which must
// be in alphabetical order. If every file configures a different member, the files are returned as
// they are. Otherwise they are merged, as Patroni does when it is started with a directory.
func SourcesFromPatroniDir(name string, files []Source) ([]Source, error) {
	merged := map[string]any{}
	members := map[string]bool{}
	for _, file := range files {
		var parsed patroniFile
		var settings map[string]any
		if err := unmarshalPatroni(file.Data, &parsed); err != nil {
			return nil, fmt.Errorf("%s: %w", file.Name, err)
		}
		if err := unmarshalPatroni(file.Data, &settings); err != nil {
			return nil, fmt.Errorf("%s: %w", file.Name, err)
		}
		if parsed.Scope != "" && parsed.memberName() != "" {
			members[parsed.Scope+"/"+parsed.memberName()] = true
		}
		mergeSettings(merged, settings)
	}
	if len(members) == len(files) {
		return files, nil
	}
	if len(members) > 1 {
		return nil, fmt.Errorf("cannot tell which files in %s belong to which member. Pass one file or directory for "+
			"each member",
			name)
	}
	data, err := yaml.Marshal(merged)
	return []Source{{Name: name, Data: data}}, err
}

// mergeSettings merges patch into settings recursively. A null value in patch removes its key.
func mergeSettings(settings, patch map[string]any) {
	for key, value := range patch {
		section, isSection := settings[key].(map[string]any)
		sectionPatch, isPatch := value.(map[string]any)
		switch {
		case value == nil:
			delete(settings, key)
		case isSection && isPatch:
			mergeSettings(section, sectionPatch)
		default:
			settings[key] = value
		}
	}
}

// unmarshalPatroni decodes YAML as Patroni's parser does, which accepts a repeated key and uses the
// last value. Files that are generated from templates often repeat keys.
func unmarshalPatroni(data []byte, out any) error {
	var document yaml.Node
	if err := yaml.Unmarshal(data, &document); err != nil {
		return err
	}
	removeRepeatedKeys(&document)
	return document.Decode(out)
}

// removeRepeatedKeys keeps only the last occurrence of each key in every mapping of the YAML tree.
func removeRepeatedKeys(n *yaml.Node) {
	for _, child := range n.Content {
		removeRepeatedKeys(child)
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	last := map[string]int{}
	for i := 0; i < len(n.Content); i += 2 {
		last[n.Content[i].Value] = i
	}
	var kept []*yaml.Node
	for i := 0; i < len(n.Content); i += 2 {
		if last[n.Content[i].Value] == i {
			kept = append(kept, n.Content[i], n.Content[i+1])
		}
	}
	n.Content = kept
}

func isIP(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}
