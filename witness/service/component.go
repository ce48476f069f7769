package service

import (
	"fmt"
	"slices"
	"strings"
)

// Component identifies something that can fail. It has the form KIND:NAME, such as "site:dublin".
type Component string

// Kind is the type of a [Component].
type Kind string

// These are the kinds of components.
const (
	KindSite       Kind = "site"
	KindHost       Kind = "host"
	KindFeed       Kind = "feed"
	KindUplink     Kind = "uplink"
	KindHypervisor Kind = "hypervisor"
	KindWitness    Kind = "witness"
	KindCluster    Kind = "cluster"
	KindService    Kind = "service"
	KindThirdParty Kind = "third-party"
)

// Kinds lists all kinds of components.
var Kinds = []Kind{
	KindSite, KindHost, KindFeed, KindUplink, KindHypervisor, KindWitness, KindCluster, KindService, KindThirdParty,
}

// Named returns the component of this kind with the given name.
func (k Kind) Named(name string) Component { return Component(string(k) + ":" + name) }

// ParseComponent checks that text has the form KIND:NAME with one of the given kinds, or with any
// of [Kinds] if none is given. It does not check that the component is configured.
func ParseComponent(text string, kinds ...Kind) (Component, error) {
	if len(kinds) == 0 {
		kinds = Kinds
	}
	c := Component(text)
	if slices.Contains(kinds, c.Kind()) && c.Name() != "" {
		return c, nil
	}
	names := make([]string, len(kinds))
	for i, kind := range kinds {
		names[i] = string(kind)
	}
	return "", fmt.Errorf("%.100q must have the form KIND:NAME. KIND is one of %s",
		text, strings.Join(names, ", "))
}

// Kind returns the part before the first colon.
func (c Component) Kind() Kind {
	kind, _, _ := strings.Cut(string(c), ":")
	return Kind(kind)
}

// Name returns the part after the first colon. The label of a feed, an uplink or a hypervisor may
// contain further colons.
func (c Component) Name() string {
	_, name, _ := strings.Cut(string(c), ":")
	return name
}

// Describe returns the component as it is written in a sentence, such as "host db1".
func (c Component) Describe() string {
	if c.Kind() == KindThirdParty { // Without quotes, a name such as "payments" reads as prose.
		return c.Kind().noun() + ` "` + c.Name() + `"`
	}
	return c.Kind().noun() + " " + c.Name()
}

// noun returns the kind as it is written in a sentence.
func (k Kind) noun() string {
	switch k {
	case KindThirdParty:
		return "third party"
	case KindFeed:
		return "power feed"
	}
	return string(k)
}

// NamesOf returns the names of the components that are of the given kind, in their original order.
func NamesOf(kind Kind, components []Component) (names []string) {
	for _, c := range components {
		if c.Kind() == kind {
			names = append(names, c.Name())
		}
	}
	return names
}
