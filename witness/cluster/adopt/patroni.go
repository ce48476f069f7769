package adopt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
)

// node is one member of a Patroni cluster, from a file or from the REST API.
type node struct {
	name     string
	host     string // This is an IP address or a host name.
	port     uint16
	watchdog watchdogSection
}

// keyLocation has the settings that determine where Patroni keeps the keys of a cluster.
type keyLocation struct {
	namespace  string
	scope      string
	citusGroup string
}

const defaultNamespace = "service"

// keyPrefix returns the prefix of the keys without leading, trailing or repeated slashes.
func (l keyLocation) keyPrefix() string {
	return joinSegments("/", cmp.Or(l.namespace, defaultNamespace), l.scope, l.citusGroup)
}

// joinSegments splits paths at their slashes, and joins the segments that are not empty.
func joinSegments(separator string, paths ...string) string {
	return strings.Join(strings.FieldsFunc(strings.Join(paths, "/"), func(r rune) bool { return r == '/' }), separator)
}

// ParsePatroniResponses reads a member's responses to GET /cluster, GET /patroni and GET /config.
// The REST API does not report the namespace.
func ParsePatroniResponses(cluster, patroniStatus, config []byte, namespace string) (*Cluster, error) {
	var status struct {
		Patroni struct {
			Scope string `json:"scope"`
		} `json:"patroni"`
	}
	var list struct {
		Members []struct {
			Name string      `json:"name"`
			Host string      `json:"host"`
			Port json.Number `json:"port"`
			Tags struct {
				Watchdog watchdogSection `json:"quorate_watchdog"`
			} `json:"tags"`
		} `json:"members"`
	}
	err := errors.Join(json.Unmarshal(patroniStatus, &status), json.Unmarshal(cluster, &list))
	if err != nil || status.Patroni.Scope == "" {
		return nil, errors.Join(errors.New("the server is not Patroni's REST API. Check the URL"), err)
	}
	var nodes []node
	for _, m := range list.Members {
		port, err := strconv.ParseUint(m.Port.String(), 10, 16)
		if err != nil || m.Host == "" {
			//nolint:staticcheck // The message starts with a proper name.
			return nil, fmt.Errorf("Patroni member %s has not published its address. "+
				"Adopt the cluster when all members are running", m.Name)
		}
		nodes = append(nodes, node{name: m.Name, host: m.Host, port: omitDefaultPort(port), watchdog: m.Tags.Watchdog})
	}
	settings := defaultDynamicConfig()
	_ = yaml.Unmarshal(config, &settings) // JSON is YAML. A value of an unexpected type keeps its default.
	return newPatroniCluster(keyLocation{namespace: namespace, scope: status.Patroni.Scope}, nodes, &settings)
}

// newPatroniCluster returns the configuration of a cluster and its hosts. From Patroni's dynamic
// configuration it also derives warnings about risky settings, and the kind of site failover that
// the cluster is already set up for.
func newPatroniCluster(location keyLocation, nodes []node, config *dynamicConfig) (*Cluster, error) {
	if len(nodes) == 0 {
		return nil, fmt.Errorf("the cluster %s has no members", location.scope)
	}
	// The witnesses' scope is the last segment of the prefix, and their namespace is the rest.
	namespace, scope := path.Split(location.keyPrefix())
	namespace = strings.TrimSuffix(namespace, "/")
	if namespace == "" {
		return nil, errors.New("cannot adopt the cluster, because its Patroni namespace is \"/\". " +
			"The witnesses do not support that namespace. Migrate the cluster manually to another namespace, " +
			"such as /service (see docs/guides/patroni.md)")
	}
	if namespace == defaultNamespace {
		namespace = ""
	}
	slices.SortFunc(nodes, func(a, b node) int { return strings.Compare(a.name, b.name) })
	out := &Cluster{
		Notes:        config.configWarnings(),
		IsCitus:      location.citusGroup != "",
		SiteFailover: availableFailover(config, nodes),
		patroniScope: location.scope,
	}
	spec := cluster.ClusterSpec{
		Name:         joinSegments("-", location.scope, location.citusGroup),
		Kind:         patroni.Name,
		FastFailover: cluster.FastFailoverOn,
		PatroniSpec:  cluster.PatroniSpec{Namespace: namespace, Scope: scope},
	}
	hostNames := map[string]string{}
	for _, member := range nodes {
		if spec.Member(member.name) != nil {
			return nil, fmt.Errorf("two Patroni configurations have the member name %s. "+
				"Pass one configuration for each member", member.name)
		}
		if hostNames[member.host] == "" {
			hostNames[member.host] = hostName(member, nodes)
			out.Config.Hosts = append(out.Config.Hosts, host.Host{
				Name:      hostNames[member.host],
				Addresses: []string{member.host},
			})
		}
		spec.Members = append(spec.Members, cluster.MemberSpec{
			Name: member.name,
			Host: hostNames[member.host],
			Port: member.port,
		})
	}
	out.Config.Clusters = []cluster.ClusterSpec{spec}
	return out, nil
}

// hostName returns the first label of a member's host name. It returns the member's name if the
// member has only an IP address, or if another host has the same first label.
func hostName(n node, nodes []node) string {
	label, _, _ := strings.Cut(n.host, ".")
	isShared := slices.ContainsFunc(nodes, func(other node) bool {
		return other.host != n.host && strings.HasPrefix(other.host+".", label+".")
	})
	if isIP(n.host) || isShared {
		return n.name
	}
	return label
}

// omitDefaultPort returns 0 for PostgreSQL's default port, so that the generated configuration
// omits it. Any other port is returned unchanged.
func omitDefaultPort(port uint64) uint16 {
	if port == 5432 {
		return 0
	}
	return uint16(port)
}
