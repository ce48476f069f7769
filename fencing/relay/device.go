package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// Device switches the outputs of one relay that feed one machine. It is not safe for concurrent
// use.
type Device struct {
	config    Config
	protocol  protocol
	origin    *url.URL
	transport *transport

	// identity is the relay's verified identity. It is empty until verifyIdentity has read it.
	identity string
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in the fencing evidence.
func (d *Device) Name() string { return d.config.Name }

// verifyIdentity asks the relay for its MAC address or serial number, and returns a permanent error
// if that differs from the configured one. Every operation calls it first, so that an address
// mix-up cannot switch the wrong machine. It does nothing if no identity is configured, or if the
// identity has been verified since the last Close.
func (d *Device) verifyIdentity(ctx context.Context) error {
	if d.identity != "" || d.config.Identity == "" {
		return nil
	}
	status, body, err := d.sendWithRetry(ctx, d.protocol.identify.withValues(d.protocol.firstOutput, ""))
	if err != nil {
		return err
	}
	if err := d.permanentError(status, body); err != nil {
		return err
	}
	got := d.protocol.parseIdentity(body)
	switch {
	case got == "":
		return fmt.Errorf("relay %s did not report its identity (MAC address or serial number). Quorate sends no "+
			"command, because this could be the wrong relay. Check the settings `url` and `model`. The relay "+
			"responded with HTTP %d",
			d.origin.Host, status)
	case got != normalizeIdentity(d.config.Identity):
		return fmt.Errorf("%w: the setting `url` points to the wrong device. Relay %s identifies itself as %q, but "+
			"the setting `identity` is %q. No command was sent",
			fencing.ErrPermanent, d.origin.Host, got, d.config.Identity)
	}
	d.identity = got
	return nil
}

// permanentError returns a [fencing.ErrPermanent] error if the response shows a rejected login or a
// missing API endpoint, which no retry can fix. It returns nil for every other response, including
// other HTTP errors.
func (d *Device) permanentError(status int, body []byte) error {
	// Only Tasmota uses the login method "query".
	if d.protocol.auth == "query" && strings.Contains(string(objectField(body, "WARNING")), "password") {
		status = http.StatusUnauthorized // Tasmota reports a rejected login in the body, with status 200.
	}
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w: the relay at %s rejects the login of user %q (HTTP %d). "+
			"Check the user name and password, and that the HTTP API is enabled",
			fencing.ErrPermanent, d.origin.Host, d.config.Username, status)
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return fmt.Errorf("%w: the relay at %s does not have the expected API endpoint (HTTP %d). "+
			"Check that the model is %s and that the output exists",
			fencing.ErrPermanent, d.origin.Host, status, d.config.Model)
	}
	return nil
}

// Read returns the combined state of all configured outputs. An output counts as off only if the
// relay reports it as off, and its meter, timers and error flags do not contradict that. An error
// means that the relay did not respond, could not be identified, or refused permanently.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{
		State:       fencing.PowerUnknown,
		Device:      d.config.Name,
		OffEvidence: fencing.EvidenceFeedsOff,
	}
	if err := d.verifyIdentity(ctx); err != nil {
		return reading, err
	}
	for _, output := range d.config.Outputs {
		status, body, err := d.sendWithRetry(ctx, d.protocol.status.withValues(output, ""))
		if err != nil {
			return reading, err
		}
		if err := d.permanentError(status, body); err != nil {
			return reading, err
		}
		part := fencing.PartReading{
			Name:  fmt.Sprintf("output %d", output),
			State: fencing.PowerUnknown,
			Raw:   fmt.Sprintf("HTTP %d", status),
		}
		if status == http.StatusOK {
			// The telemetry (meter, timers and error flags) can make this state less certain, but
			// never turns it into off. Some models need extra requests for it, which are sent only
			// for an output that reads off.
			part = d.protocol.parseState(body, output)
			var extra []byte
			if part.State == fencing.PowerOff {
				if extra, err = d.queryMerged(ctx, d.protocol.extraRequests, output); err != nil {
					return reading, err
				}
			}
			part = d.protocol.parseTelemetry(body, extra, output).crossCheck(part)
		}
		reading.Parts = append(reading.Parts, part)
	}
	reading.At = time.Now()
	reading.State = fencing.CombinedState(reading.Parts)
	reading.Raw = joinRawStates(reading.Parts)
	reading.Identity = fmt.Sprintf("%s %s://%s", d.config.Model, d.origin.Scheme, d.origin.Host)
	if d.identity != "" {
		reading.Identity += " id=" + d.identity
	}
	return reading, nil
}

// joinRawStates returns the states as the relay reported them. If there are several outputs, each
// state is put in words and prefixed with the output's number. The evidence keeps only a short text.
func joinRawStates(parts []fencing.PartReading) string {
	if len(parts) == 1 {
		return parts[0].Raw
	}
	list := make([]string, len(parts))
	for i, p := range parts {
		list[i] = strings.TrimPrefix(p.Name, "output ") + "=" + describeState(p)
	}
	return strings.Join(list, " ")
}

// queryMerged sends the requests for one output, and merges the members of their JSON responses
// into one JSON object.
func (d *Device) queryMerged(ctx context.Context, requests []request, output int) ([]byte, error) {
	joined := map[string]json.RawMessage{}
	for _, r := range requests {
		status, body, err := d.sendWithRetry(ctx, r.withValues(output, ""))
		if err == nil {
			err = d.permanentError(status, body)
		}
		if err != nil {
			return nil, err
		}
		decodeLeniently(body, &joined) // A command that the relay does not know contributes nothing useful.
	}
	return json.Marshal(joined)
}

// Off switches every configured output off. The failure of one output does not keep the others from
// being switched, unless the first output fails permanently.
func (d *Device) Off(ctx context.Context) error { return d.switchAll(ctx, d.protocol.setOff) }

// On switches every configured output on.
func (d *Device) On(ctx context.Context) error { return d.switchAll(ctx, d.protocol.setOn) }

// switchAll sends the set command with the protocol's value for on or off to each output. It
// returns a permanent error only if no output can have been switched.
func (d *Device) switchAll(ctx context.Context, value string) error {
	if err := d.verifyIdentity(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	var failed error
	for i, output := range d.config.Outputs {
		err := d.switchOutput(ctx, output, value)
		switch {
		case err == nil:
		case i == 0 && errors.Is(err, fencing.ErrPermanent):
			return err // Nothing was switched, and the other outputs would be refused as well.
		default: // Drop any permanent marker, because another output may have been switched.
			failed = errors.Join(failed, fmt.Errorf("cannot switch output %d: %s", output, err.Error()))
		}
	}
	return failed
}

// switchOutput sends the set command for one output, and returns nil if the relay acknowledged it.
// The acknowledgment is a 200 response whose JSON has a value at the protocol's ackPath.
func (d *Device) switchOutput(ctx context.Context, output int, value string) error {
	status, body, err := d.sendWithRetry(ctx, d.protocol.set.withValues(output, value))
	if err != nil {
		return err
	}
	if err := d.permanentError(status, body); err != nil {
		return err
	}
	if status != http.StatusOK || d.protocol.lookupOutput(body, d.protocol.ackPath, output) == nil {
		return fmt.Errorf("relay %s did not acknowledge the command (HTTP %d)", d.origin.Host, status)
	}
	return nil
}

// Check reports whether the device could fence now, without switching anything. It reads every
// output, and warns about settings that weaken fencing. It returns an error only if Read does.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	for _, part := range reading.Parts {
		if part.State == fencing.PowerUnknown {
			ready.Errors = append(ready.Errors, fmt.Sprintf("cannot read the state of relay %s (%s). %s",
				part.Name, part.Raw, d.describeAvailableOutputs(ctx)))
		}
	}
	for _, output := range d.config.Outputs {
		if d.protocol.checkSettings == nil {
			break
		}
		responses, err := d.queryMerged(ctx, d.protocol.settingsRequests, output)
		if err != nil {
			ready.AddWarning("cannot read the settings of the relay: %v", err)
		} else if problem := d.protocol.checkSettings(responses, output); problem != nil {
			ready.AddWarning("%s", problem)
		}
	}
	if d.config.Insecure {
		ready.AddWarning("the connection to the relay is not protected because `insecure` is set. " +
			"An attacker on the network can switch the outlets and forge their state. " +
			"Keep the relay on an isolated network")
	}
	if d.config.Password == "" {
		ready.AddWarning("the relay accepts commands without a login. " +
			"Set a password on the relay and in the device settings")
	}
	if d.config.Identity == "" && d.protocol.identityPath != nil {
		ready.AddWarning("`identity` is not set, so Quorate cannot verify that it controls the right relay. After an " +
			"address mix-up, it could fence the wrong machine. Set `identity` to the relay's MAC address or serial " +
			"number")
	}
	if d.protocol.experimentalNote != "" {
		ready.AddWarning("support for model %s is experimental. %s", d.config.Model, d.protocol.experimentalNote)
	}
	return ready, nil
}

// describeAvailableOutputs returns a hint for an operator who may have configured a wrong output.
// It queries the outputs in order until one has no state, and names the range that exists.
func (d *Device) describeAvailableOutputs(ctx context.Context) string {
	n := d.protocol.firstOutput
	for ; n <= d.protocol.lastOutput; n++ {
		status, body, err := d.sendWithRetry(ctx, d.protocol.status.withValues(n, ""))
		if err != nil || status != http.StatusOK || d.protocol.lookupOutput(body, d.protocol.statePath, n) == nil {
			break
		}
	}
	switch count := n - d.protocol.firstOutput; count {
	case 0:
		return fmt.Sprintf("Check that the relay matches the setting `model` (%s)", d.config.Model)
	case 1:
		return fmt.Sprintf("The relay has only output %d", d.protocol.firstOutput)
	default:
		return fmt.Sprintf("The outputs of the relay are %d to %d",
			d.protocol.firstOutput, d.protocol.firstOutput+count-1)
	}
}

// Close drops the connection. The relay's identity is verified again at the next call.
func (d *Device) Close(context.Context) error {
	d.identity = ""
	d.transport.base.CloseIdleConnections()
	return nil
}
