package agent

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/internal/settings"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// Config is agent.yaml. docs/reference/configuration.md describes it.
type Config struct {
	Client   leaseclient.Config `yaml:",inline"`
	Guard    selffence.Config   `yaml:",inline"`
	StateDir string             `yaml:"state_dir"`
	Leases   []*Lease           `yaml:"leases"`
	Tasks    []yaml.Node        `yaml:"tasks"` // of another room: see [Decode]

	Failsafe FailsafeConfig `yaml:",inline"`

	raw []byte
}

// Lease is one service, and the lease under which it takes writes.
type Lease struct {
	Name    string        `yaml:"name"`
	Member  string        `yaml:"member"`
	Timeout time.Duration `yaml:"timeout"` // of start, promote and follow
	// BusyTimeout is how long a primary may be busy before another member may take over.
	BusyTimeout time.Duration `yaml:"busy_timeout"`

	Hooks struct {
		Promoted string `yaml:"promoted"`
		Demoted  string `yaml:"demoted"`
	} `yaml:"hooks"`
	Sections map[string]yaml.Node `yaml:",inline"` // one, with the name of a driver

	Driver driver.Driver `yaml:"-"`
}

// maker makes a driver of its section.
type maker func(section *yaml.Node) (driver.Driver, error)

func row[C any](open func(C) (driver.Driver, error)) maker {
	return func(section *yaml.Node) (driver.Driver, error) {
		var c C
		raw, err := yaml.Marshal(expand(section)) // a node by itself is not decoded strictly
		if err != nil {
			return nil, err
		}
		if err := DecodeStrict(raw, &c); err != nil {
			return nil, errors.New(lineNumber.ReplaceAllString(err.Error(), ""))
		}
		return open(c)
	}
}

// expand returns a node that needs no anchor outside of it.
func expand(n *yaml.Node) any {
	var v any
	if err := n.Decode(&v); err != nil {
		return n
	}
	return v
}

var (
	lineNumber = regexp.MustCompile(`(?m)^line \d+: `)
	unknown    = regexp.MustCompile(`field (\S+) not found in type .*`)
	fileName   = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

// DecodeStrict reads YAML, and refuses the settings that its target does not have.
func DecodeStrict(raw []byte, into any) error {
	d := yaml.NewDecoder(bytes.NewReader(raw))
	d.KnownFields(true)
	err := d.Decode(into)
	if e, ok := errors.AsType[*yaml.TypeError](err); ok {
		return errors.New(unknown.ReplaceAllString(strings.Join(e.Errors, "\n"), "unknown setting $1"))
	} else if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return settings.CheckZeros(raw, into)
}

// ParseConfig reads a configuration and makes its drivers. It touches nothing, and returns all faults at once.
func ParseConfig(raw []byte) (*Config, error) {
	c := &Config{raw: raw}
	err := DecodeStrict(raw, c)
	if err != nil && strings.HasPrefix(err.Error(), "yaml: ") {
		return c, err
	}
	c.StateDir = cmp.Or(c.StateDir, "/var/lib/witness-agent")
	faults, seen := []error{err, c.Guard.Validate(), c.Failsafe.check()}, map[string]bool{}
	if len(c.Leases)+len(c.Tasks) == 0 {
		faults = append(faults, errors.New("the configuration has no leases and no tasks. Add at least one lease or task"))
	}
	for i, l := range c.Leases {
		l = cmp.Or(l, &Lease{})
		for _, fault := range l.check(seen) {
			faults = append(faults, fmt.Errorf("lease %s: %s", cmp.Or(l.Name, fmt.Sprint(i+1)), fault))
		}
	}
	return c, errors.Join(faults...)
}

func (l *Lease) check(seen map[string]bool) (faults []string) {
	if !fileName.MatchString(l.Name) {
		faults = append(faults, "name: must be the name of a cluster in the Quorate configuration")
	} else if seen[l.Name] {
		faults = append(faults, "name: must be unique in this file, but an earlier lease has the same name")
	}
	if seen[l.Name] = true; l.Member == "" {
		faults = append(faults, "member: the setting is missing. Set it to this host's member name from the Quorate configuration")
	}
	if l.Timeout = cmp.Or(l.Timeout, 10*time.Minute); l.Timeout < time.Second {
		faults = append(faults, "timeout: must be at least 1s")
	}
	if l.BusyTimeout = cmp.Or(l.BusyTimeout, time.Minute); l.BusyTimeout < time.Second {
		faults = append(faults, "busy_timeout: must be at least 1s")
	}
	found := 0
	for _, name := range textutil.SortedKeys(l.Sections) {
		var err error
		if drivers[name] == nil {
			faults = append(faults, "unknown setting or driver "+name)
			continue
		}
		found++
		if l.Driver, err = drivers[name](new(l.Sections[name])); err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				faults = append(faults, name+": "+line)
			}
		} else if d, ok := l.Driver.(driver.LeaseAware); ok {
			d.SetLease(l.Name)
		}
	}
	if found != 1 {
		faults = append(faults, "must have exactly one of these driver sections: "+strings.Join(textutil.SortedKeys(drivers), ", "))
	}
	return faults
}
