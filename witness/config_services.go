package witness

import (
	"fmt"
	"slices"
	"sync"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

func serviceName(s *service.Spec) string { return s.Name }

func thirdPartyName(t *service.ThirdParty) string { return t.Name }

// Service returns the configured business service with the given name, or nil.
func (c *Config) Service(name string) *service.Spec {
	return findNamed(c.Services, c.validIndex().services, serviceName, name)
}

// ThirdParty returns the configured third party with the given name, or nil.
func (c *Config) ThirdParty(name string) *service.ThirdParty {
	return findNamed(c.ThirdParties, c.validIndex().thirdParties, thirdPartyName, name)
}

// graphCache holds the dependency graph of one configuration, which is built on its first use.
type graphCache struct {
	once  sync.Once
	graph *service.Graph
}

// ServiceGraph returns the dependencies between services, third parties, clusters and hosts. An
// indexed configuration builds the graph only once. See [Config.Indexed].
func (c *Config) ServiceGraph() *service.Graph {
	cache := c.validIndex().graph
	if cache == nil {
		cache = &graphCache{}
	}
	cache.once.Do(func() { cache.graph = service.NewGraph(c.serviceSpecs()) })
	return cache.graph
}

// serviceSpecs returns the parts of the configuration that concern business services.
func (c *Config) serviceSpecs() service.Specs {
	tiers := make(map[string]service.Objectives, len(c.Tiers))
	for i := range c.Tiers {
		tiers[c.Tiers[i].Name] = c.Tiers[i].objectives()
	}
	return service.Specs{
		Services:     c.Services,
		ThirdParties: c.ThirdParties,
		Clusters:     c.Clusters,
		Hosts:        c.Hosts,
		Sites:        c.Sites,
		Tiers:        tiers,
	}
}

// validateServices adds to v the errors in the services and third parties, including their
// references to health checks.
func validateServices(v *host.Validator, cfg *Config) {
	service.Validate(v, cfg.serviceSpecs())
	for i, t := range cfg.ThirdParties {
		if t.Check == "" {
			continue
		}
		path := fmt.Sprintf("third_parties[%d].check", i)
		switch at := slices.IndexFunc(cfg.Checks, func(c alert.Check) bool { return c.Name == t.Check }); {
		case at < 0:
			v.AddMissing("check", t.Check, path, "third party %q refers to check %q, which is not configured",
				t.Name, t.Check)
		case cfg.Checks[at].Driver == alert.CheckLag || cfg.Checks[at].Driver == alert.CheckBackup:
			v.Add(path, "third party %q cannot use check %q. The `%s` checks monitor only database clusters. "+
				"Choose a check that tests the third party's service",
				t.Name, t.Check, cfg.Checks[at].Driver)
		}
	}
}
