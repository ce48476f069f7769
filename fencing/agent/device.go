package agent

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/internal/panics"
)

// Device is one machine as one agent knows it. It keeps nothing open between calls.
type Device struct {
	config Config
	trait  trait
	path   string
	mask   mask
}

var _ fencing.TimingOverrider = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// Patience: an agent needs a second to start, and one that switches waits for the device itself.
func (d *Device) TimingOverrides() fencing.Timing {
	status := d.config.StatusTimeout
	if !*d.config.Parallel {
		status *= time.Duration(max(1, len(d.config.Plugs)))
	}
	return fencing.Timing{
		OffAttemptTimeout: d.config.AttemptTimeout, ContactTimeout: status, CallTimeout: max(d.config.CallTimeout, status), FastPollInterval: 500 * time.Millisecond,
	}
}

// installed makes sure that the agent is there, and that nobody but its owner can have changed it.
func (d *Device) installed() error {
	info, err := os.Stat(d.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: the fence agent %s is not installed on this witness. "+
			"Install it (Debian package fence-agents), or use another fence device", fencing.ErrPermanent, d.path)
	case err != nil:
		return err
	case !info.Mode().IsRegular() || info.Mode().Perm()&0o111 == 0:
		return fmt.Errorf("%w: the fence agent %s is not an executable file", fencing.ErrPermanent, d.path)
	case info.Mode().Perm()&0o002 != 0:
		return fmt.Errorf("%w: refusing to run the fence agent %s because it is world-writable. Fix the permissions with `chmod o-w`", fencing.ErrPermanent, d.path)
	}
	return nil
}

// call runs the agent once and returns the end of what it says, without secrets.
func (d *Device) call(ctx context.Context, action, plug string, limit time.Duration) (int, string, error) {
	code, output, err := d.run(ctx, action, plug, limit)
	return code, d.mask.hide(lastWords(output)), err
}

// run runs the agent once. Its options go by standard input: arguments can be read by every user of the machine.
func (d *Device) run(ctx context.Context, action, plug string, limit time.Duration) (int, string, error) {
	for _, name := range []string{"ip", "ipaddr"} { // the older name is not known everywhere
		if address := d.config.Options[name]; address != "" {
			if err := fencing.ResolveAndCheckAddress(ctx, address); err != nil {
				return 0, "", err
			}
		}
	}
	if err := d.installed(); err != nil {
		return 0, "", err
	}
	var input strings.Builder
	fmt.Fprintf(&input, "action=%s\n", action)
	if plug != "" {
		fmt.Fprintf(&input, "plug=%s\nport=%s\n", plug, plug) // port is the older name; the newer one is not known everywhere
	}
	for _, name := range slices.Sorted(maps.Keys(d.config.Options)) {
		fmt.Fprintf(&input, "%s=%s\n", name, d.config.Options[name])
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%s timed out after %v", d.config.Agent, limit))
	defer cancel()
	return execute(ctx, d.path, input.String(), proxyEnvironment(d.config.Agent)...)
}

// proxyEnvironment returns the proxy variables for the agent of a public cloud. Other agents reach
// their devices directly, so that fencing does not depend on the proxy.
func proxyEnvironment(agent string) []string {
	publicClouds := []string{"fence_aws", "fence_azure_arm", "fence_gce", "fence_ibm_vpc", "fence_aliyun"}
	if slices.Contains(publicClouds, agent) {
		return httpclient.ProxyEnvironment()
	}
	return nil
}

// each runs f for every plug, or once without one.
func (d *Device) each(f func(i int, plug string)) {
	plugs := d.config.Plugs
	if len(plugs) == 0 {
		plugs = []string{""}
	}
	var wg panics.Group
	for i, plug := range plugs {
		if *d.config.Parallel {
			wg.Go(func() { f(i, plug) })
		} else {
			f(i, plug)
		}
	}
	wg.Wait()
}

// Read asks for the state of every plug, each by a run of its own: agents that are asked about several answer for one.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	n := max(1, len(d.config.Plugs))
	parts, errs := make([]fencing.PartReading, n), make([]error, n)
	d.each(func(i int, plug string) {
		parts[i], errs[i] = d.status(ctx, plug)
	})
	reading := fencing.Reading{
		State: fencing.PowerUnknown, At: time.Now(), Device: d.config.Name, OffEvidence: d.config.OffEvidence,
		Identity: fmt.Sprintf("%s risk=%s", d.path, d.trait.risk),
	}
	if err := errors.Join(errs...); err != nil {
		return reading, err
	}
	if err := d.doubtAbsent(ctx, parts); err != nil {
		return reading, err
	}
	if len(d.config.Plugs) == 0 {
		reading.State, reading.Raw = parts[0].State, parts[0].Raw
		return reading, nil
	}
	reading.State, reading.Parts, reading.Raw = fencing.CombinedState(parts), parts, string(fencing.CombinedState(parts))
	return reading, nil
}

// status is the state of one plug. The codes are those of FenceAgentAPI.md: 0 on, 2 off, 1 not reached.
func (d *Device) status(ctx context.Context, plug string) (fencing.PartReading, error) {
	code, says, err := d.call(ctx, "status", plug, d.config.StatusTimeout)
	part := fencing.PartReading{Name: plug, State: fencing.PowerUnknown, Raw: fmt.Sprintf("exit %d: %s", code, says)}
	switch {
	case err != nil:
		return part, fmt.Errorf("%s failed: %w (output: %q)", d.what("status", plug), err, says)
	case code == 0 && contradicts(says, "off"), code == 2 && contradicts(says, "on"):
		return part, nil // its words say the opposite of its code: believe neither
	case code == 2 && says != "" && !offWord.MatchString(says):
		return part, nil // shells and Python leave with 2 as well when a script is broken
	case code == 0:
		part.State = fencing.PowerOn
	case code == 2:
		part.State = fencing.PowerOff
	case code == 1:
		return part, fmt.Errorf("%s failed with exit code 1, which means that the fence agent cannot reach the device: %s", d.what("status", plug), says)
	}
	return part, nil
}

// doubtAbsent takes back "off" for plugs that the device does not list. From SNMP version 2c on a missing value is an answer, and
// some agents take every answer but "on" for off: an outlet that does not exist, and any outlet of a device of another kind.
func (d *Device) doubtAbsent(ctx context.Context, parts []fencing.PartReading) error {
	isOff := func(p fencing.PartReading) bool { return p.State == fencing.PowerOff }
	if !d.trait.lists || !slices.ContainsFunc(parts, isOff) {
		return nil
	}
	code, output, err := d.run(ctx, "list", "", d.config.StatusTimeout)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	if err != nil {
		return fmt.Errorf("%s failed: %w (output: %q)", d.what("list", ""), err, d.mask.hide(lastWords(output)))
	}
	there := map[string]bool{}
	for line := range strings.Lines(output) { // NUMBER,NAME
		number, name, _ := strings.Cut(strings.TrimSpace(line), ",")
		there[number], there[name] = true, true
	}
	for i, part := range parts {
		if isOff(part) && (part.Name == "" || !there[part.Name]) {
			parts[i].State = fencing.PowerUnknown
			parts[i].Raw += fmt.Sprintf(", but %s does not list plug %q. Check the settings `plug` and `agent`", d.config.Agent, part.Name)
		}
	}
	return nil
}

// offWord is what an agent says that is not silent about an outlet or a machine that is off ("Status: OFF").
var offWord = regexp.MustCompile(`(?i)\boff\b`)

// contradicts reports whether an agent of fence-agents prints this state ("Status: ON").
func contradicts(says, state string) bool {
	return strings.Contains(strings.ToLower(says), "status: "+state)
}

func (d *Device) what(action, plug string) string {
	what := fmt.Sprintf("the %s action of %s", action, d.config.Agent)
	if plug != "" {
		what += " for plug " + plug
	}
	return what
}

// alreadyWord is what the agents of fence-agents say ("Success: Already OFF", exit 0) when their own look at the device has kept
// them from sending anything.
var alreadyWord = regexp.MustCompile(`(?i)\balready (on|off)\b`)

// Off runs the agent's off for every plug. It never uses reboot: some agents cycle then, which cannot be verified.
func (d *Device) Off(ctx context.Context) error { return d.switchAll(ctx, "off") }

// On runs the agent's on for every plug.
func (d *Device) On(ctx context.Context) error { return d.switchAll(ctx, "on") }

func (d *Device) switchAll(ctx context.Context, action string) error {
	if err := d.installed(); err != nil {
		return err
	}
	errs, already := make([]error, max(1, len(d.config.Plugs))), make([]error, max(1, len(d.config.Plugs)))
	d.each(func(i int, plug string) {
		code, says, err := d.call(ctx, action, plug, d.config.CallTimeout)
		switch {
		case err != nil:
			errs[i] = fmt.Errorf("%s failed: %w (output: %q)", d.what(action, plug), err, says)
		case code != 0:
			errs[i] = fmt.Errorf("%s failed with exit code %d: %s", d.what(action, plug), code, says)
		case alreadyWord.MatchString(says):
			already[i] = fmt.Errorf("%w (%s printed %q)", fencing.ErrAlreadyInState, d.what(action, plug), says)
		}
	})
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return errors.Join(already...)
}

// Check reads the state, and compares the options with those that the agent lists.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if reading.State == fencing.PowerUnknown {
		ready.Errors = append(ready.Errors, fmt.Sprintf("the fence agent did not report a valid power state: %s", reading.Raw))
	}
	if d.trait.risk != low {
		ready.AddWarning("%s may report a power-off that did not happen (risk: %s). %s", d.config.Agent, d.trait.risk, d.trait.why)
	}
	if demand := d.trait.demand; demand != "" && d.config.Options[demand] == "" {
		ready.AddWarning("%s%s is not set, so the fence agent may power off the wrong machine. Set this option in the device settings", optionPrefix, demand)
	}
	names, err := d.options(ctx)
	if err != nil {
		ready.AddWarning("cannot check the options of the fence agent for spelling errors: %v", err)
		return ready, nil
	}
	for _, option := range slices.Sorted(maps.Keys(d.config.Options)) {
		if !slices.Contains(names, option) {
			ready.AddWarning("%s does not have the option %s and ignores it. Check the spelling in the device settings", d.config.Agent, option)
		}
	}
	return ready, nil
}

// options are the names that the agent's metadata list.
func (d *Device) options(ctx context.Context) ([]string, error) {
	if err := d.installed(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, d.config.StatusTimeout, fmt.Errorf("the metadata action timed out after %v", d.config.StatusTimeout))
	defer cancel()
	code, output, err := execute(ctx, d.path, "action=metadata\n")
	if err != nil {
		return nil, fmt.Errorf("the metadata action failed: %w", err)
	}
	if code != 0 {
		return nil, fmt.Errorf("the metadata action failed with exit code %d", code)
	}
	var metadata struct {
		Parameters []struct {
			Name string `xml:"name,attr"`
		} `xml:"parameters>parameter"`
	}
	if err := xml.Unmarshal([]byte(output), &metadata); err != nil {
		return nil, fmt.Errorf("cannot parse the metadata of the fence agent: %w", err)
	}
	var names []string
	for _, p := range metadata.Parameters {
		names = append(names, p.Name)
	}
	return names, nil
}

// Close has nothing to do: each run of the agent logs out itself.
func (d *Device) Close(context.Context) error { return nil }
