package agent

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// DefaultDir is where Debian and Pacemaker keep fence agents. Nothing else is run.
const DefaultDir = "/usr/sbin"

// optionPrefix marks settings that go to the agent.
const optionPrefix = "option."

// Config describes one machine as one agent knows it.
type Config struct {
	Name    string            // in evidence; default: the agent and its plugs
	Agent   string            // fence_…
	Plugs   []string          // outlets or machines at the device; several: all must be off. None for a device that is the machine
	Options map[string]string // the agent's own, such as ip and password

	// OffEvidence is what "off" means: GradeObservedOff for the machine, GradeFeedsOff for outlets. Default: what is known of the agent.
	OffEvidence fencing.EvidenceKind
	Parallel    *bool // several plugs at the same time; default: only for agents over SNMP, since many devices take one login

	StatusTimeout  time.Duration // one run that asks for the state; default 10 s
	CallTimeout    time.Duration // one run that switches; default 30 s
	AttemptTimeout time.Duration // from the first run to the proof; default 45 s

	Dir string // of the agents; default Directory. It cannot be set in configuration
}

// Open makes a device from textual settings. It does no I/O. Its error reports every fault at once; README.md lists the
// settings.
func Open(settings map[string]string) (fencing.Device, error) {
	c := Config{Options: map[string]string{}}
	fields := options.Fields{
		"name": &c.Name, "agent": &c.Agent, "evidence": (*string)(&c.OffEvidence), "parallel": options.ParseInto(&c.Parallel, parseBool),
		"plug":           func(value string) error { c.Plugs = options.SplitList(value); return nil },
		"status_timeout": &c.StatusTimeout, "call_timeout": &c.CallTimeout, "attempt_timeout": &c.AttemptTimeout,
	}
	for key := range settings {
		if option, ok := strings.CutPrefix(key, optionPrefix); ok {
			fields[key] = func(value string) error { c.Options[option] = value; return nil }
		} else if fields[key] == nil {
			fields[key] = func(string) error {
				return fmt.Errorf("unknown setting. To pass an option to the fence agent, write %s%s", optionPrefix, key)
			}
		}
	}
	return fencing.Open("agent", settings, &c, New, fields)
}

func parseBool(value string) (*bool, error) {
	if value != "true" && value != "false" {
		return nil, fmt.Errorf("must be true or false, not %q", value)
	}
	return new(value == "true"), nil
}

var agentName = regexp.MustCompile(`^fence_[a-z0-9_]{1,40}$`)

// New makes a device. It does no I/O. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	t := traitOf(c.Agent)
	faults := options.Errors{Driver: "agent"}
	if !agentName.MatchString(c.Agent) {
		faults.Add("agent: %q is not a valid fence agent name. Use a name such as fence_ipmilan", c.Agent)
	}
	if t.useless != "" {
		faults.Add("agent: %s is not supported because %s", c.Agent, t.useless)
	}
	if len(c.Plugs) > fencing.MaxParts {
		faults.Add("plug: %d plugs are listed, but the limit is %d. Configure a second fence device for the remaining plugs", len(c.Plugs), fencing.MaxParts)
	}
	t.checkOptions(&faults, c.Options)
	for i, plug := range c.Plugs {
		if slices.Contains(c.Plugs[:i], plug) {
			faults.Add("plug: %q is listed twice", plug)
		} else if plug == "" || strings.ContainsAny(plug, "\r\n\x00=,") {
			faults.Add("plug: %q is invalid. A plug must be one non-empty line without '=' or ','", plug)
		}
	}
	c.OffEvidence = cmp.Or(c.OffEvidence, t.proves)
	if t.useless == "" && c.OffEvidence != fencing.EvidenceObservedOff && c.OffEvidence != fencing.EvidenceFeedsOff {
		faults.Add("evidence: %q is invalid. Use %s if the agent reads the power state of the host, or %s if it reads outlets", c.OffEvidence, fencing.EvidenceObservedOff, fencing.EvidenceFeedsOff)
	}
	if err := faults.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, strings.TrimSpace(c.Agent+" "+strings.Join(c.Plugs, ",")))
	c.Parallel = cmp.Or(c.Parallel, &t.parallel)
	c.StatusTimeout = cmp.Or(c.StatusTimeout, 10*time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 30*time.Second)
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, 45*time.Second)
	return &Device{config: c, trait: t, path: filepath.Join(cmp.Or(c.Dir, DefaultDir), c.Agent), mask: newMask(c.Options)}, nil
}
