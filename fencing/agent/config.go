package agent

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// DefaultDir is the directory in which Debian and Pacemaker keep fence agents. Device settings
// cannot select a program in any other directory.
const DefaultDir = "/usr/sbin"

// optionPrefix marks the settings that are passed to the fence agent as its own options.
const optionPrefix = "option."

// Config describes how a fence agent controls the power of one host.
type Config struct {
	// Name identifies the device in evidence. The default is the agent's name followed by the
	// plugs.
	Name  string
	Agent string // Agent is the file name of the fence agent, such as fence_ipmilan.
	// Plugs lists the host's outlets, or its name on a device that controls several machines. All
	// plugs must be off for the host to count as off. Plugs is empty if the device controls only
	// this host.
	Plugs   []string
	Options map[string]string // Options holds the fence agent's own options, such as ip and password.

	// OffEvidence states what an "off" status shows: [fencing.EvidenceObservedOff] if the agent
	// reads the host's power state, or [fencing.EvidenceFeedsOff] if it reads outlets. The default
	// depends on the agent.
	OffEvidence fencing.EvidenceKind
	// Parallel runs the agent for all plugs at the same time. By default only SNMP agents run in
	// parallel, because many devices accept only one login at a time.
	Parallel *bool

	// StatusTimeout limits one run of the agent that queries the state. The default is 10 s.
	StatusTimeout time.Duration
	// CallTimeout limits one run of the agent that switches the power. The default is 30 s.
	CallTimeout time.Duration
	// AttemptTimeout limits the time from the first run until the power-off is confirmed. The
	// default is 45 s.
	AttemptTimeout time.Duration

	// Dir is the directory that contains the agent. The default is [DefaultDir]. Device settings
	// cannot change it.
	Dir string
}

// Open creates a device from textual settings, which README.md lists. It does no I/O. The returned
// error reports all invalid settings at once.
func Open(settings map[string]string) (fencing.Device, error) {
	c := Config{Options: map[string]string{}}
	fields := options.Fields{
		"name":            &c.Name,
		"agent":           &c.Agent,
		"evidence":        (*string)(&c.OffEvidence),
		"parallel":        options.ParseInto(&c.Parallel, parseBool),
		"plug":            func(value string) error { c.Plugs = options.SplitList(value); return nil },
		"status_timeout":  &c.StatusTimeout,
		"call_timeout":    &c.CallTimeout,
		"attempt_timeout": &c.AttemptTimeout,
	}
	for key := range settings {
		if option, ok := strings.CutPrefix(key, optionPrefix); ok {
			fields[key] = func(value string) error { c.Options[option] = value; return nil }
		} else if fields[key] == nil {
			fields[key] = func(string) error {
				return fmt.Errorf("there is no setting `%[2]s`. If you meant an option of the fence agent, rename "+
					"the setting to `%[1]s%[2]s`",
					optionPrefix, key)
			}
		}
	}
	return fencing.Open("agent", settings, &c, New, fields)
}

func parseBool(value string) (*bool, error) {
	if value != "true" && value != "false" {
		return nil, fmt.Errorf("the value must be true or false, not %q", value)
	}
	return new(value == "true"), nil
}

var agentNamePattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^fence_[a-z0-9_]{1,40}$`)
})

// New validates the configuration, applies the defaults and creates a device. It does no I/O. The
// returned error reports all invalid settings at once.
func New(c Config) (*Device, error) {
	// The profile holds what is known about this agent: its defaults, and whether it is
	// unsupported.
	profile := lookupProfile(c.Agent)
	problems := options.Errors{Driver: "agent"}
	if !agentNamePattern().MatchString(c.Agent) {
		problems.Add("%q is not a valid fence agent name. Use a name such as fence_ipmilan", c.Agent)
	}
	if profile.unsupportedReason != "" {
		problems.Add("%s is not supported. Reason: %s", c.Agent, profile.unsupportedReason)
	}
	if len(c.Plugs) > fencing.MaxParts {
		problems.Add("plug: %d plugs are listed, but the limit is %d. "+
			"Configure a second fence device for the remaining plugs", len(c.Plugs), fencing.MaxParts)
	}
	profile.checkOptions(&problems, c.Options)
	for i, plug := range c.Plugs {
		if slices.Contains(c.Plugs[:i], plug) {
			problems.Add("plug: %q is listed twice", plug)
		} else if !isPlainWord(plug) || strings.ContainsAny(plug, "=,") {
			problems.Add("plug: %q is invalid. A plug must be one word and must not start with '-'. It must not "+
				"contain quotes, '=', ',' or shell metacharacters", plug)
		}
	}
	c.OffEvidence = cmp.Or(c.OffEvidence, profile.evidence)
	isValidEvidence := c.OffEvidence == fencing.EvidenceObservedOff || c.OffEvidence == fencing.EvidenceFeedsOff
	if profile.unsupportedReason == "" && !isValidEvidence {
		problems.Add("evidence: %q is invalid. This setting describes what the fence agent checks. Use `%s` if the "+
			"agent checks the host's power state, or `%s` if it checks power outlets",
			c.OffEvidence, fencing.EvidenceObservedOff, fencing.EvidenceFeedsOff)
	}
	if err := problems.Err(); err != nil {
		return nil, err
	}
	if c.Name == "" {
		c.Name = strings.TrimSpace(c.Agent + " " + strings.Join(c.Plugs, ","))
	}
	c.Parallel = cmp.Or(c.Parallel, &profile.parallel)
	c.StatusTimeout = cmp.Or(c.StatusTimeout, 10*time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 30*time.Second)
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, 45*time.Second)
	return &Device{
		config:  c,
		profile: profile,
		path:    filepath.Join(cmp.Or(c.Dir, DefaultDir), c.Agent),
		masker:  newSecretMasker(c.Options),
	}, nil
}
