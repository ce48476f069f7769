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
	"github.com/quorate/quorate/witness/agent/storagecheck"
	"github.com/quorate/quorate/witness/agent/vip"
)

// Config is the content of agent.yaml. See docs/reference/configuration.md.
type Config struct {
	Client      leaseclient.Config `yaml:",inline"`
	SelfFencing selffence.Config   `yaml:",inline"`
	StateDir    string             `yaml:"state_dir"`
	Leases      []*Lease           `yaml:"leases"`
	VirtualIPs  []vip.Config       `yaml:"virtual_ips"`
	// Tasks is left undecoded here. cmd/witness-agent decodes it with [DecodeStrict].
	Tasks []yaml.Node `yaml:"tasks"`

	StorageChecks []storagecheck.Config `yaml:"storage_checks"`

	Failsafe FailsafeConfig `yaml:",inline"`

	// raw is the unparsed file, for the self-fencing process and the releaser.
	raw []byte
}

// Lease configures one service and the lease that allows it to accept writes.
type Lease struct {
	Name    string        `yaml:"name"`
	Member  string        `yaml:"member"`
	Timeout time.Duration `yaml:"timeout"` // Timeout limits the start, promote and follow jobs.
	// BusyTimeout is how long a primary may be busy before another member may take over.
	BusyTimeout time.Duration `yaml:"busy_timeout"`

	Hooks struct {
		Promoted string `yaml:"promoted"`
		Demoted  string `yaml:"demoted"`
	} `yaml:"hooks"`
	// Sections has all other keys. There must be exactly one, and its name selects the driver.
	Sections map[string]yaml.Node `yaml:",inline"`

	Driver driver.Driver `yaml:"-"`
}

// driverFactory creates a driver from its section of agent.yaml.
type driverFactory func(section *yaml.Node) (driver.Driver, error)

// newDriverFactory returns a factory that strictly decodes a section into the driver's
// configuration type C and passes it to open. Errors carry no line numbers, because those would
// refer to the re-encoded section and not to the file.
func newDriverFactory[C any](open func(C) (driver.Driver, error)) driverFactory {
	return func(section *yaml.Node) (driver.Driver, error) {
		var c C
		// The section is encoded again, because a yaml.Node cannot be decoded strictly.
		raw, err := yaml.Marshal(resolveAnchors(section))
		if err != nil {
			return nil, err
		}
		if err := DecodeStrict(raw, &c); err != nil {
			return nil, errors.New(lineNumberPattern.ReplaceAllString(err.Error(), ""))
		}
		return open(c)
	}
}

// resolveAnchors returns the value of a node with its aliases expanded, so that it can be encoded
// without the rest of the file. It returns the node itself if the node cannot be decoded.
func resolveAnchors(n *yaml.Node) any {
	var v any
	if err := n.Decode(&v); err != nil {
		return n
	}
	return v
}

var (
	lineNumberPattern   = regexp.MustCompile(`(?m)^line \d+: `)
	unknownFieldPattern = regexp.MustCompile(`field (\S+) not found in type .*`)
	leaseNamePattern    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

// DecodeStrict decodes YAML into the value that into points to. It returns an error for settings
// that the target does not have, and for a 0 that the target would replace with its default
// ([settings.CheckZeros]). Empty input is allowed.
func DecodeStrict(raw []byte, into any) error {
	d := yaml.NewDecoder(bytes.NewReader(raw))
	d.KnownFields(true)
	err := d.Decode(into)
	if e, ok := errors.AsType[*yaml.TypeError](err); ok {
		return errors.New(unknownFieldPattern.ReplaceAllString(strings.Join(e.Errors, "\n"), "unknown setting $1"))
	} else if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return settings.CheckZeros(raw, into)
}

// ParseConfig parses agent.yaml, fills in the defaults and creates the drivers, without touching
// any service. It returns all validation errors at once. The Config is not nil even if there is an
// error.
func ParseConfig(raw []byte) (*Config, error) {
	c := &Config{raw: raw}
	err := DecodeStrict(raw, c)
	// A syntax error makes further validation pointless. Other errors are reported together with
	// those below.
	if err != nil && strings.HasPrefix(err.Error(), "yaml: ") {
		return c, err
	}
	c.StateDir = cmp.Or(c.StateDir, "/var/lib/witness-agent")
	errs := []error{err, c.SelfFencing.Validate(), c.Failsafe.validate(), storagecheck.Validate(c.StorageChecks)}
	seen := map[string]bool{}
	if len(c.Leases)+len(c.Tasks)+len(c.VirtualIPs)+len(c.StorageChecks) == 0 {
		errs = append(errs,
			errors.New("the configuration has no leases, tasks, virtual IPs or storage checks. Add at least one"))
	}
	leaseMembers := map[string]string{}
	for i, lease := range c.Leases {
		if lease == nil { // The list entry is empty.
			lease = &Lease{}
		}
		leaseMembers[lease.Name] = lease.Member
		label := lease.Name
		if label == "" {
			label = fmt.Sprint(i + 1)
		}
		for _, problem := range lease.validateAndBuildDriver(seen) {
			errs = append(errs, fmt.Errorf("lease %s: %s", label, problem))
		}
	}
	return c, errors.Join(append(errs, vip.Validate(c.VirtualIPs, leaseMembers))...)
}

// validateAndBuildDriver fills in the default timeouts, sets l.Driver, and returns a message for
// each invalid setting. seen has the names of the earlier leases, and the name of l is added to it.
func (l *Lease) validateAndBuildDriver(seen map[string]bool) (problems []string) {
	if !leaseNamePattern.MatchString(l.Name) {
		problems = append(problems, "name: this is not a valid cluster name. Use the name of a cluster in the "+
			"Quorate configuration")
	} else if seen[l.Name] {
		problems = append(problems, "name: an earlier lease in this file has the same name. Each lease name must be "+
			"unique")
	}
	seen[l.Name] = true
	if l.Member == "" {
		problems = append(problems,
			"the setting `member` is missing. Set it to this host's member name from the Quorate configuration")
	}
	l.Timeout = cmp.Or(l.Timeout, 10*time.Minute)
	if l.Timeout < time.Second {
		problems = append(problems, "timeout: must be at least 1s")
	}
	l.BusyTimeout = cmp.Or(l.BusyTimeout, time.Minute)
	if l.BusyTimeout < time.Second {
		problems = append(problems, "busy_timeout: must be at least 1s")
	}
	if _, ok := l.Sections["ctdb"]; ok {
		const key = "driver ctdb" // No valid lease name contains a space.
		if seen[key] {
			problems = append(problems, "ctdb: only one lease on a host can use this driver")
		}
		seen[key] = true
	}
	driverCount := 0
	for _, name := range textutil.SortedKeys(l.Sections) {
		var err error
		if drivers[name] == nil {
			problems = append(problems, "unknown setting or driver "+name)
			continue
		}
		driverCount++
		if l.Driver, err = drivers[name](new(l.Sections[name])); err != nil {
			for line := range strings.SplitSeq(err.Error(), "\n") {
				problems = append(problems, name+": "+line)
			}
		} else if d, ok := l.Driver.(driver.LeaseAware); ok {
			d.SetLease(l.Name)
		}
	}
	if driverCount != 1 {
		problems = append(problems,
			"the lease must have exactly one of these driver "+
				"sections: "+strings.Join(textutil.SortedKeys(drivers), ", "))
	}
	return problems
}
