package redfish

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// OutletConfig describes the outlets that feed one host on one PDU. The embedded Config describes
// the connection, and its fields that select a system stay empty.
type OutletConfig struct {
	Config
	PDU    string // PDU is the ID or path of the PDU. It may be empty if the service has only one.
	Serial string // Serial is the PDU's serial number. If it is set and does not match, no command is sent.
	// Outlets is a comma-separated list of IDs or paths. Exactly one of Outlets and Group must be
	// set.
	Outlets string
	Group   string // Group is the ID or path of an outlet group.

	// outlets is the parsed form of Outlets.
	outlets []string
}

// usesOnlyPaths reports whether the group and all outlets are given as full paths, so that no ID
// has to be looked up in the PDU.
func (c *OutletConfig) usesOnlyPaths() bool {
	return (c.Group == "" || strings.HasPrefix(c.Group, "/")) &&
		!slices.ContainsFunc(c.outlets, func(o string) bool { return !strings.HasPrefix(o, "/") })
}

// OpenOutlets returns a device for the textual settings of a configuration file. Its only I/O is
// reading ca_file. The error lists all invalid settings at once. OUTLETS.md describes the settings.
func OpenOutlets(settings map[string]string) (fencing.Device, error) {
	var c OutletConfig
	return fencing.Open("redfish", settings, &c, NewOutlets, c.settingFields(options.Fields{
		"pdu":     &c.PDU,
		"serial":  &c.Serial,
		"outlets": &c.Outlets,
		"group":   &c.Group,
	}))
}

// NewOutlets validates c and returns a device. Its only I/O is reading CAFile. The error lists all
// invalid settings at once.
func NewOutlets(c OutletConfig) (*OutletDevice, error) {
	errs := options.Errors{Driver: "redfish"}
	for part := range strings.SplitSeq(c.Outlets, ",") {
		switch part = strings.TrimSpace(part); {
		case part == "":
		case slices.Contains(c.outlets, part):
			errs.Add("outlets: %s is listed twice", part)
		default:
			c.outlets = append(c.outlets, part)
		}
	}
	switch {
	case len(c.outlets) == 0 && c.Group == "":
		errs.Add("`outlets` or `group` is required. Include every outlet of this PDU that powers the host. " +
			"If you omit an outlet, the host keeps running when it is fenced")
	case len(c.outlets) > 0 && c.Group != "":
		errs.Add("`outlets` and `group` cannot both be set. Either list the outlets or name an outlet group")
	case len(c.outlets) > fencing.MaxParts:
		errs.Add("outlets: %d outlets are listed, but the limit is %d", len(c.outlets), fencing.MaxParts)
	}
	for _, name := range append([]string{c.PDU, c.Group}, c.outlets...) {
		if strings.HasPrefix(name, "/") || !strings.Contains(name, "/") {
			continue
		}
		errs.Add("%q is neither an ID nor a full Redfish path. A path in `pdu`, `outlets` or `group` must "+
			"begin with a slash",
			redactURL(name))
	}
	conn, err := New(c.Config)
	if err = errors.Join(err, errs.Err()); err != nil {
		return nil, err
	}
	if c.Name == "" {
		c.Name = conn.origin.Host + " outlet " + strings.Join(append(slices.Clone(c.outlets), c.Group), ", ")
		c.Name = strings.TrimSuffix(c.Name, ", ")
	}
	return &OutletDevice{config: c, conn: conn}, nil
}

// maxCycleSeconds is the longest off phase of a power cycle that Check accepts without a warning.
// It leaves a margin below [fencing.Timing.Linger], the time for which an outlet that was already
// off must stay off before that counts as fenced.
const maxCycleSeconds = 15

// Check reads every outlet, verifies that the outlets or the group can be switched off, and warns
// about settings that weaken fencing. It changes nothing on the PDU. It returns an error only if
// Read does.
func (d *OutletDevice) Check(ctx context.Context) (fencing.Readiness, error) {
	ready, err := fencing.NewReadiness(d.Read(ctx))
	if err != nil {
		return ready, err
	}
	// A command goes to the group if there is one, and otherwise to each outlet.
	recipients := d.outlets
	if d.group != nil {
		recipients = []*powerTarget{d.group}
	}
	for _, s := range recipients {
		if _, err := d.powerControlPath(s, "Off"); err != nil {
			ready.AddError(err)
		}
	}
	// s.last is the latest usable resource that Read has received for the outlet or group.
	for _, s := range d.outletsAndGroup() {
		name := "outlet " + s.name // The name of a group starts with "group".
		if s.last.locked {
			ready.AddWarning("%s is locked on the PDU, so the PDU may reject a power-off", name)
		}
		if s.last.offDelaySeconds > 0 {
			ready.AddWarning("%s is configured to wait %g s before it powers off, which delays fencing. "+
				"Set PowerOffDelaySeconds to 0 on the PDU", name, s.last.offDelaySeconds)
		}
		if s.last.cycleDelaySeconds > maxCycleSeconds {
			ready.AddWarning("%s is configured to stay off for %g s during a power cycle. Quorate could mistake such "+
				"a long cycle for a permanent power-off. Set PowerCycleDelaySeconds to at most %d on the PDU",
				name, s.last.cycleDelaySeconds, maxCycleSeconds)
		}
	}
	if d.group != nil && len(d.outlets) == 0 {
		ready.AddWarning("the PDU does not list the members of outlet %s, so Quorate cannot check that each outlet "+
			"is off. List the outlets in the setting `outlets`, and remove the setting `group`", d.group.name)
	}
	if d.config.Insecure {
		ready.AddWarning("the PDU's certificate is not verified. "+
			"An attacker on the network can read the password and forge the power state. "+
			"To pin the certificate, set `cert_sha256` to %s", d.conn.transport.certFingerprint())
	}
	if d.config.Serial == "" {
		ready.AddWarning("`serial` is not set, so Quorate cannot verify that it controls the right PDU. After an "+
			"address mix-up, it could switch off outlets of another PDU. Set `serial` to %q", d.serial)
	}
	return ready, nil
}
