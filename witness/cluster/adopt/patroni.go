package adopt

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"quorate/witness/cluster"
	"quorate/witness/cluster/patroni"
	"quorate/witness/host"
)

// Source is something that was read: a configuration file of one member.
type Source struct {
	Name string // to show in faults
	Data []byte
}

// patroniFile is what a member's configuration says of the cluster.
type patroniFile struct {
	Scope     string `yaml:"scope"`
	Namespace string `yaml:"namespace"`
	Name      string `yaml:"name"`
	RestAPI   struct {
		ConnectAddress string `yaml:"connect_address"`
		CertFile       string `yaml:"certfile"`
	} `yaml:"restapi"`
	PostgreSQL struct {
		ConnectAddress string `yaml:"connect_address"`
	} `yaml:"postgresql"`
	Bootstrap struct {
		DCS yaml.Node `yaml:"dcs"`
	} `yaml:"bootstrap"`
	Watchdog watchdogSection `yaml:"watchdog"`
}

// node is one member of a Patroni cluster, however it was found.
type node struct {
	name, host, api string
	port            uint16
	watchdog        watchdogSection
}

// PatroniFiles reads the configuration files of the members of one cluster, one
// file for each, and reports everything that is wrong with them at once.
func PatroniFiles(files []Source) (*Cluster, error) {
	var nodes []node
	var faults []error
	scope, namespace := "", ""
	config := defaultDynamicConfig()
	for _, f := range files {
		var p patroniFile
		if err := yaml.Unmarshal(f.Data, &p); err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", f.Name, err))
			continue
		}
		host, port, err := address(p.PostgreSQL.ConnectAddress)
		switch {
		case p.Scope == "" || p.Name == "":
			err = errors.New("this is no configuration of a Patroni member: scope and name are missing")
		case err != nil:
			err = fmt.Errorf("postgresql.connect_address: %w", err)
		case scope != "" && scope != p.Scope:
			err = fmt.Errorf("this is a member of %s, the others are of %s; adopt one cluster at a time", p.Scope, scope)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", f.Name, err))
			continue
		}
		api := "http://" + p.RestAPI.ConnectAddress
		if p.RestAPI.CertFile != "" {
			api = "https://" + p.RestAPI.ConnectAddress
		}
		scope, namespace = p.Scope, strings.Trim(p.Namespace, "/")
		nodes = append(nodes, node{p.Name, host, api, port, p.Watchdog})
		_ = p.Bootstrap.DCS.Decode(&config) // A value of an unexpected type keeps its default.
	}
	if len(files) == 0 {
		faults = append(faults, errors.New("there is no configuration of a Patroni member"))
	}
	if err := errors.Join(faults...); err != nil {
		return nil, err
	}
	return patroniReader(scope, namespace, nodes, &config)
}

// PatroniAnswers reads what the REST API of any member answers: GET /cluster,
// GET /patroni and GET /config. It does not tell the namespace.
func PatroniAnswers(cluster, patroniStatus, config []byte, namespace string) (*Cluster, error) {
	var status struct {
		Patroni struct {
			Scope string `json:"scope"`
		} `json:"patroni"`
	}
	var list struct {
		Members []struct {
			Name   string      `json:"name"`
			Host   string      `json:"host"`
			Port   json.Number `json:"port"`
			APIURL string      `json:"api_url"`
			Tags   struct {
				Watchdog watchdogSection `json:"quorate_watchdog"`
			} `json:"tags"`
		} `json:"members"`
	}
	if err := errors.Join(json.Unmarshal(patroniStatus, &status), json.Unmarshal(cluster, &list)); err != nil || status.Patroni.Scope == "" {
		return nil, errors.Join(errors.New("this is no answer of Patroni's REST API"), err)
	}
	var nodes []node
	for _, m := range list.Members {
		port, err := strconv.ParseUint(m.Port.String(), 10, 16)
		if err != nil || m.Host == "" {
			return nil, fmt.Errorf("%s has not said yet where its PostgreSQL listens; adopt the cluster when all members run", m.Name)
		}
		api := m.APIURL
		if u, err := url.Parse(api); err == nil {
			api = u.Scheme + "://" + u.Host
		}
		nodes = append(nodes, node{m.Name, m.Host, api, standard(port), m.Tags.Watchdog})
	}
	settings := defaultDynamicConfig()
	_ = yaml.Unmarshal(config, &settings) // JSON is YAML. A value of an unexpected type keeps its default.
	return patroniReader(status.Patroni.Scope, strings.Trim(namespace, "/"), nodes, &settings)
}

// patroniReader declares a cluster with its hosts.
func patroniReader(scope, namespace string, nodes []node, config *dynamicConfig) (*Cluster, error) {
	if len(nodes) == 0 {
		return nil, fmt.Errorf("the cluster %s has no members", scope)
	}
	if namespace == "service" {
		namespace = "" // Patroni's default, and ours
	}
	slices.SortFunc(nodes, func(a, b node) int { return strings.Compare(a.name, b.name) })
	out := &Cluster{APIs: map[string]string{}, Notes: config.advice(), SiteFailover: availableFailover(config, nodes)}
	spec := cluster.ClusterSpec{Name: scope, Kind: patroni.Name, Namespace: namespace, Scope: scope, Fast: cluster.FastOn}
	for _, n := range nodes {
		name := n.name
		if net.ParseIP(n.host) == nil {
			name, _, _ = strings.Cut(n.host, ".")
		}
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: n.name, Host: name, Port: n.port})
		out.Config.Hosts = append(out.Config.Hosts, host.Host{Name: name, Addresses: []string{n.host}})
		out.APIs[n.name] = n.api
	}
	out.Config.Clusters = []cluster.ClusterSpec{spec}
	return out, nil
}

// address splits host:port.
func address(text string) (host string, port uint16, err error) {
	host, number, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(number, 10, 16)
	return host, standard(n), err
}

// standard is 0 for PostgreSQL's own port.
func standard(port uint64) uint16 {
	if port == 5432 {
		return 0
	}
	return uint16(port)
}
