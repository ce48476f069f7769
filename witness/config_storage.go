package witness

import (
	"fmt"

	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/host"
)

// StorageCheck returns the GlusterFS or Ceph check with the given name, or nil.
func (c *Config) StorageCheck(name string) *alert.Check {
	for i := range c.Checks {
		if check := &c.Checks[i]; check.Name == name && check.IsStorage() {
			return check
		}
	}
	return nil
}

// validateStorageRules adds to v an error for each rule that refers to an unknown storage check.
func validateStorageRules(v *host.Validator, cfg *Config) {
	for i, rule := range cfg.Rules {
		if rule.Check != "" && cfg.StorageCheck(rule.Check) == nil {
			v.AddMissing("check", rule.Check, fmt.Sprintf("rules[%d].check", i),
				"rule %q refers to check %q. No `gluster` or `ceph` check with that name is configured",
				rule.Name, rule.Check)
		}
	}
}
