package alert

import (
	"fmt"

	"quorate/witness/entry"
	"quorate/witness/host"
)

// Check declares a synthetic check, which every witness makes.
type Check struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Cluster  string            `json:"cluster,omitempty" yaml:"cluster,omitempty"` // whose service it looks at
	Every    entry.Duration    `json:"every,omitempty" yaml:"every,omitempty"`     // the default is its driver's
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// Place returns what its secrets are sealed for.
func (c *Check) Place() string { return "check " + c.Name }

func validateChecks(v *host.Validator, checks []Check) {
	for i, c := range checks {
		v.Name(v.Declared("check"), fmt.Sprintf("checks[%d].name", i), c.Name, "check")
	}
}
