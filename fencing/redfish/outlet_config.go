package redfish

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// OutletConfig describes the outlets of one host on one PDU. The connection is that of Config, of which the fields about
// systems stay empty.
type OutletConfig struct {
	Config
	PDU     string // ID or path of the PDU; default the only one
	Serial  string // of the PDU; must match, or nothing is sent; empty: not checked
	Outlets string // comma-separated, IDs or paths; either these
	Group   string // or the ID or path of an outlet group

	outlets []string
}

// paths reports whether nothing has to be looked up in the PDU.
func (c *OutletConfig) paths() bool {
	return (c.Group == "" || strings.HasPrefix(c.Group, "/")) &&
		!slices.ContainsFunc(c.outlets, func(o string) bool { return !strings.HasPrefix(o, "/") })
}

// OpenOutlets makes a device from textual settings, as they stand in configuration. It does no I/O but reading ca_file. Its
// error reports every fault at once; README.md lists the settings.
func OpenOutlets(settings map[string]string) (fencing.Device, error) {
	var c OutletConfig
	return fencing.Open("redfish", settings, &c, NewOutlets, c.fields(options.Fields{"pdu": &c.PDU, "serial": &c.Serial, "outlets": &c.Outlets, "group": &c.Group}))
}

// NewOutlets makes a device. It does no I/O but reading CAFile. Its error reports every fault at once.
func NewOutlets(c OutletConfig) (*OutletDevice, error) {
	faults := options.Errors{Driver: "redfish"}
	for part := range strings.SplitSeq(c.Outlets, ",") {
		switch part = strings.TrimSpace(part); {
		case part == "":
		case slices.Contains(c.outlets, part):
			faults.Add("outlets: %s is listed twice", part)
		default:
			c.outlets = append(c.outlets, part)
		}
	}
	switch {
	case len(c.outlets) == 0 && c.Group == "":
		faults.Add("`outlets` or `group` is required. Include every outlet of this PDU that powers the host. " +
			"If you omit an outlet, the host keeps running when it is fenced")
	case len(c.outlets) > 0 && c.Group != "":
		faults.Add("`outlets` and `group` cannot both be set. Either list the outlets or name an outlet group")
	case len(c.outlets) > fencing.MaxParts:
		faults.Add("outlets: %d outlets are listed, but the limit is %d", len(c.outlets), fencing.MaxParts)
	}
	for _, name := range append([]string{c.PDU, c.Group}, c.outlets...) {
		if strings.HasPrefix(name, "/") || !strings.Contains(name, "/") {
			continue
		}
		faults.Add("pdu, outlets, group: %q is neither an ID nor a full Redfish path. A path must begin with a slash", redact(name))
	}
	link, err := New(c.Config)
	if err = errors.Join(err, faults.Err()); err != nil {
		return nil, err
	}
	if c.Name == "" {
		c.Name = link.origin.Host + " outlet " + strings.Join(append(slices.Clone(c.outlets), c.Group), ", ")
		c.Name = strings.TrimSuffix(c.Name, ", ")
	}
	return &OutletDevice{config: c, link: link}, nil
}

// longestCycle leaves a margin to [fencing.Timing.Linger], in seconds.
const longestCycle = 15

// Check reads every outlet and makes sure that each can be switched. It changes nothing.
func (d *OutletDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	ready, err := fencing.NewReadiness(d.Read(ctx))
	if err != nil {
		return ready, err
	}
	to := d.outlets
	if d.group != nil {
		to = []*socket{d.group}
	}
	for _, s := range to {
		if _, err := d.target(s, "Off"); err != nil {
			ready.AddError(err)
		}
	}
	for _, s := range d.all() {
		if s.last.locked {
			ready.AddWarning("%s is locked on the PDU, so the PDU may reject a power-off", s.name)
		}
		if s.last.delay > 0 {
			ready.AddWarning("%s waits %g s before it powers off, which delays fencing. Set PowerOffDelaySeconds to 0 on the PDU", s.name, s.last.delay)
		}
		if s.last.cycle > longestCycle {
			ready.AddWarning("%s stays off for %g s during a power cycle. Quorate could mistake that for a lasting power-off. "+
				"Set PowerCycleDelaySeconds to at most %d on the PDU", s.name, s.last.cycle, longestCycle)
		}
	}
	if d.group != nil && len(d.outlets) == 0 {
		ready.AddWarning("%s does not list its outlets, so they cannot be checked individually. Use the setting `outlets` instead of `group`", d.group.name)
	}
	if d.config.Insecure {
		ready.AddWarning("the PDU's certificate is not verified. An attacker on the network can read the password and forge the power state. "+
			"To pin the certificate, set `cert_sha256` to %s", d.link.wire.fingerprint())
	}
	if d.config.Serial == "" {
		ready.AddWarning("the identity of the PDU is not pinned. Set `serial` to %q so that an address mix-up cannot switch the wrong PDU", d.serial)
	}
	return ready, nil
}
