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

// Device controls the power of one host by running a fence agent, an external program. It keeps
// nothing open between calls.
type Device struct {
	config  Config
	profile agentProfile
	path    string
	masker  secretMasker
}

var _ fencing.TimingOverrider = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// TimingOverrides adapts the fencing timeouts to a fence agent, which needs about a second to start
// and waits for the device when it switches. If the plugs are queried one after another, the status
// timeout is multiplied by their number.
func (d *Device) TimingOverrides() fencing.Timing {
	status := d.config.StatusTimeout
	if !*d.config.Parallel {
		status *= time.Duration(max(1, len(d.config.Plugs)))
	}
	return fencing.Timing{
		OffAttemptTimeout: d.config.AttemptTimeout,
		ContactTimeout:    status,
		CallTimeout:       max(d.config.CallTimeout, status),
		FastPollInterval:  500 * time.Millisecond,
	}
}

// checkExecutable returns an error unless the fence agent is installed as an executable file that
// is not world-writable. Otherwise any local user could replace the program that the witness runs.
func (d *Device) checkExecutable() error {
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
		return fmt.Errorf("%w: refusing to run the fence agent %s because it is world-writable. "+
			"Fix the permissions with `chmod o-w`", fencing.ErrPermanent, d.path)
	}
	return nil
}

// runAndSummarize runs the fence agent once. It returns the exit code and the last lines of the
// output, with secrets masked.
func (d *Device) runAndSummarize(ctx context.Context, action, plug string, timeout time.Duration) (int, string, error) {
	code, output, err := d.runAction(ctx, action, plug, timeout)
	return code, d.masker.maskSecrets(summarizeOutput(output)), err
}

// runAction runs the fence agent once for at most timeout, and returns its exit code and its
// unmasked output. It first checks that the device's address is allowed and that the agent is safe
// to run. The options are passed on standard input, because every local user can read the arguments
// of a process.
func (d *Device) runAction(ctx context.Context, action, plug string, timeout time.Duration) (int, string, error) {
	// Some agents know only one of the two names. The older name is ipaddr.
	for _, name := range []string{"ip", "ipaddr"} {
		if address := d.config.Options[name]; address != "" {
			if err := fencing.ResolveAndCheckAddress(ctx, address); err != nil {
				return 0, "", err
			}
		}
	}
	if err := d.checkExecutable(); err != nil {
		return 0, "", err
	}
	var input strings.Builder
	fmt.Fprintf(&input, "action=%s\n", action)
	if plug != "" {
		// Some agents know only the older option name "port", so both names are sent.
		fmt.Fprintf(&input, "plug=%s\nport=%s\n", plug, plug)
	}
	for _, name := range slices.Sorted(maps.Keys(d.config.Options)) {
		fmt.Fprintf(&input, "%s=%s\n", name, d.config.Options[name])
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	return runProgram(ctx, d.path, input.String(), proxyEnvironment(d.config.Agent)...)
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

// forEachPlug calls f for every plug, concurrently if Config.Parallel is set, and waits for all
// calls. If the device has no plugs, f is called once with an empty plug.
func (d *Device) forEachPlug(f func(i int, plug string)) {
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

// Read returns the combined power state of all plugs. It runs the fence agent once per plug,
// because an agent that is given several plugs reports the state of only one.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	n := max(1, len(d.config.Plugs))
	parts, errs := make([]fencing.PartReading, n), make([]error, n)
	d.forEachPlug(func(i int, plug string) {
		parts[i], errs[i] = d.readPlugState(ctx, plug)
	})
	reading := fencing.Reading{
		State: fencing.PowerUnknown, At: time.Now(), Device: d.config.Name, OffEvidence: d.config.OffEvidence,
		Identity: fmt.Sprintf("%s risk=%s", d.path, d.profile.risk),
	}
	if err := errors.Join(errs...); err != nil {
		return reading, err
	}
	if err := d.distrustUnlistedPlugs(ctx, parts); err != nil {
		return reading, err
	}
	if len(d.config.Plugs) == 0 {
		reading.State, reading.Raw = parts[0].State, parts[0].Raw
		return reading, nil
	}
	reading.State = fencing.CombinedState(parts)
	reading.Parts = parts
	reading.Raw = string(reading.State)
	return reading, nil
}

// readPlugState runs the status action for one plug. FenceAgentAPI.md defines the exit codes: 0
// means on, 2 means off, and 1 means that the device is unreachable. Any other code, or output that
// casts doubt on the code, gives PowerUnknown, so that a broken agent cannot confirm a power-off.
func (d *Device) readPlugState(ctx context.Context, plug string) (fencing.PartReading, error) {
	code, summary, err := d.runAndSummarize(ctx, "status", plug, d.config.StatusTimeout)
	part := fencing.PartReading{Name: plug, State: fencing.PowerUnknown, Raw: fmt.Sprintf("exit %d: %s", code, summary)}
	exitsOnButPrintsOff := code == 0 && printsStatus(summary, "off")
	exitsOffButPrintsOn := code == 2 && printsStatus(summary, "on")
	switch {
	case err != nil:
		return part, d.actionError("status", plug, err, summary)
	case exitsOnButPrintsOff || exitsOffButPrintsOn:
		return part, nil // Neither the output nor the exit code can be trusted.
	case code == 2 && summary != "" && !offPattern.MatchString(summary):
		return part, nil // Shells and Python also exit with 2 when a script is broken.
	case code == 0:
		part.State = fencing.PowerOn
	case code == 2:
		part.State = fencing.PowerOff
	case code == 1:
		return part, fmt.Errorf(
			"%s failed with exit code 1. The fence agent cannot reach the device. Output: %s",
			d.describeAction("status", plug), summary,
		)
	}
	return part, nil
}

// distrustUnlistedPlugs changes the state of a part from off to unknown if the agent's list action
// does not show its plug. It applies only to agents that are known to report a nonexistent plug as
// off (needsListCheck in their profile).
//
// Since SNMP version 2c, a query for a missing value gets a regular response, and some agents treat
// every response except "on" as off. They would report "off" for an outlet that does not exist, and
// for every outlet of a different kind of device, while the host keeps running.
func (d *Device) distrustUnlistedPlugs(ctx context.Context, parts []fencing.PartReading) error {
	isOff := func(p fencing.PartReading) bool { return p.State == fencing.PowerOff }
	if !d.profile.needsListCheck || !slices.ContainsFunc(parts, isOff) {
		return nil
	}
	code, output, err := d.runAction(ctx, "list", "", d.config.StatusTimeout)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	if err != nil {
		summary := d.masker.maskSecrets(summarizeOutput(output))
		return d.actionError("list", "", err, summary)
	}
	listed := map[string]bool{}
	for line := range strings.Lines(output) { // Each line has the form NUMBER,NAME.
		number, name, _ := strings.Cut(strings.TrimSpace(line), ",")
		listed[number] = true
		listed[name] = true
	}
	for i, part := range parts {
		if isOff(part) && (part.Name == "" || !listed[part.Name]) {
			parts[i].State = fencing.PowerUnknown
			parts[i].Raw += fmt.Sprintf(", but %s does not list plug %q. The plug may not exist. Check the settings "+
				"`plug` and `agent`",
				d.config.Agent, part.Name)
		}
	}
	return nil
}

// offPattern matches the output of an agent that reports an outlet or a machine as off, such as
// "Status: OFF".
var offPattern = regexp.MustCompile(`(?i)\boff\b`)

// printsStatus reports whether the output names the given lowercase state in the format of the
// fence-agents package, such as "Status: ON".
func printsStatus(summary, state string) bool {
	return strings.Contains(strings.ToLower(summary), "status: "+state)
}

// describeAction names an action, the agent and the plug for use in error messages.
func (d *Device) describeAction(action, plug string) string {
	what := fmt.Sprintf("the %s action of %s", action, d.config.Agent)
	if plug != "" {
		what += " for plug " + plug
	}
	return what
}

// actionError describes a failed action of the agent, and adds the agent's output if there is any.
func (d *Device) actionError(action, plug string, err error, output string) error {
	if output != "" {
		err = fmt.Errorf("%w (output: %q)", err, output)
	}
	return fmt.Errorf("%s failed: %w", d.describeAction(action, plug), err)
}

// alreadyInStatePattern matches the output of an agent that sent no command because it found the
// device already in the requested state. The fence-agents package then prints "Success: Already
// OFF" and exits with 0.
var alreadyInStatePattern = regexp.MustCompile(`(?i)\balready (on|off)\b`)

// Off runs the agent's off action for every plug. It never uses the reboot action, because some
// agents then cycle the power, which cannot be verified.
func (d *Device) Off(ctx context.Context) error { return d.switchAll(ctx, "off") }

// On runs the agent's on action for every plug.
func (d *Device) On(ctx context.Context) error { return d.switchAll(ctx, "on") }

// switchAll runs the action "on" or "off" for every plug, even if it fails for some of them, and
// returns the joined errors. If no plug failed but the agent skipped one as already in that state,
// switchAll returns [fencing.ErrAlreadyInState].
func (d *Device) switchAll(ctx context.Context, action string) error {
	if err := d.checkExecutable(); err != nil {
		return err
	}
	plugCount := max(1, len(d.config.Plugs))
	errs := make([]error, plugCount)
	already := make([]error, plugCount)
	d.forEachPlug(func(i int, plug string) {
		code, summary, err := d.runAndSummarize(ctx, action, plug, d.config.CallTimeout)
		switch {
		case err != nil:
			errs[i] = d.actionError(action, plug, err, summary)
		case code != 0:
			errs[i] = fmt.Errorf("%s failed with exit code %d. Output: %s",
				d.describeAction(action, plug), code, summary)
		case alreadyInStatePattern.MatchString(summary):
			already[i] = fmt.Errorf("%w (%s printed %q)",
				fencing.ErrAlreadyInState, d.describeAction(action, plug), summary)
		}
	})
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return errors.Join(already...)
}

// Check reads the power state without changing it. It warns about the known risks of the agent,
// about a missing required option, and about configured options that the agent does not support.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	if reading.State == fencing.PowerUnknown {
		ready.Errors = append(ready.Errors,
			"the power state is unknown, because the fence agent gave an unexpected or contradictory result. Quorate "+
				"expects exit code 0 for on or 2 for off, and output that agrees with the code. "+
				"The result was "+reading.Raw)
	}
	// The profile rates the risk that this agent reports a power-off that did not happen. A medium
	// risk can be avoided with the right settings. The other ratings are low, high and unassessed.
	if d.profile.risk == riskMedium {
		ready.AddWarning("%s has a known limitation. %s", d.config.Agent, d.profile.riskReason)
	} else if d.profile.risk == riskUnassessed {
		ready.AddWarning("the fence agent %s has not been assessed. %s", d.config.Agent, d.profile.riskReason)
	} else if d.profile.risk != riskLow {
		ready.AddWarning("%s may report a power-off that did not happen (risk: %s). %s",
			d.config.Agent, d.profile.risk, d.profile.riskReason)
	}
	if required := d.profile.requiredOption; required != "" && d.config.Options[required] == "" {
		ready.AddWarning("%s%s is not set, so the fence agent may power off the wrong machine. "+
			"Set this option in the device settings", optionPrefix, required)
	}
	names, err := d.listSupportedOptions(ctx)
	if err != nil {
		ready.AddWarning("cannot check the options of the fence agent for spelling errors: %v", err)
		return ready, nil
	}
	for _, option := range slices.Sorted(maps.Keys(d.config.Options)) {
		if !slices.Contains(names, option) {
			ready.AddWarning("%s does not have the option %s and ignores it. Check the spelling in the device settings",
				d.config.Agent, option)
		}
	}
	return ready, nil
}

// listSupportedOptions runs the agent's metadata action and returns the option names in its XML
// output.
func (d *Device) listSupportedOptions(ctx context.Context) ([]string, error) {
	if err := d.checkExecutable(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, d.config.StatusTimeout,
		fmt.Errorf("timed out after %v", d.config.StatusTimeout))
	defer cancel()
	code, output, err := runProgram(ctx, d.path, "action=metadata\n")
	if err != nil {
		return nil, fmt.Errorf("the fence agent's metadata action failed: %w", err)
	}
	if code != 0 {
		return nil, fmt.Errorf("the fence agent's metadata action failed with exit code %d", code)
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

// Close does nothing, because the fence agent logs out at the end of each run.
func (d *Device) Close(context.Context) error { return nil }
