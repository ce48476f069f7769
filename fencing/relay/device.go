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

// Device is the outlets of one machine at one relay. It is not safe for concurrent use.
type Device struct {
	config   Config
	protocol protocol
	origin   *url.URL
	wire     *wire

	identity string // as the device gave it; empty: not asked yet
}

var _ fencing.Device = (*Device)(nil)

// Name identifies the device in evidence.
func (d *Device) Name() string { return d.config.Name }

// recognise asks the device who it is, and refuses any other than the configured one. Every call starts here.
func (d *Device) recognise(ctx context.Context) error {
	if d.identity != "" || d.config.Identity == "" {
		return nil
	}
	status, body, err := d.send(ctx, d.protocol.identify.filled(d.protocol.first, ""))
	if err != nil {
		return err
	}
	if err := d.refused(status, body); err != nil {
		return err
	}
	got := d.protocol.identityIn(body)
	switch {
	case got == "":
		return fmt.Errorf("relay %s did not report its identity (HTTP %d). Quorate sends no command until it can "+
			"compare the MAC address or serial number with the setting `identity`. Check the settings `url` and `model`", d.origin.Host, status)
	case got != plain(d.config.Identity):
		return fmt.Errorf("%w: the setting `url` points to the wrong device. Relay %s has the MAC address or serial number %q, but %q is configured. No command was sent", fencing.ErrPermanent, d.origin.Host, got, d.config.Identity)
	}
	d.identity = got
	return nil
}

// refused makes a permanent error of an answer that no retry changes.
func (d *Device) refused(status int, body []byte) error {
	if d.protocol.auth == "query" && strings.Contains(string(field(body, "WARNING")), "password") {
		status = http.StatusUnauthorized // Tasmota says so in the answer, with status 200
	}
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w: the relay at %s rejects the login of user %q (HTTP %d). Check the user name and password, and that the HTTP API is enabled",
			fencing.ErrPermanent, d.origin.Host, d.config.Username, status)
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return fmt.Errorf("%w: the relay at %s does not have the expected API endpoint (HTTP %d). Check that the model is %s and that the output exists", fencing.ErrPermanent, d.origin.Host, status, d.config.Model)
	}
	return nil
}

// Read asks for the state of every output.
func (d *Device) Read(ctx context.Context) (fencing.Reading, error) {
	reading := fencing.Reading{State: fencing.PowerUnknown, Device: d.config.Name, OffEvidence: fencing.EvidenceFeedsOff}
	if err := d.recognise(ctx); err != nil {
		return reading, err
	}
	for _, output := range d.config.Outputs {
		status, body, err := d.send(ctx, d.protocol.status.filled(output, ""))
		if err != nil {
			return reading, err
		}
		if err := d.refused(status, body); err != nil {
			return reading, err
		}
		part := fencing.PartReading{Name: fmt.Sprintf("output %d", output), State: fencing.PowerUnknown, Raw: fmt.Sprintf("HTTP %d", status)}
		if status == http.StatusOK {
			part = d.protocol.judge(body, output)
			var more []byte
			if part.State == fencing.PowerOff {
				if more, err = d.ask(ctx, d.protocol.more, output); err != nil {
					return reading, err
				}
			}
			part = d.protocol.evidence(body, more, output).weigh(part)
		}
		reading.Parts = append(reading.Parts, part)
	}
	reading.At, reading.State = time.Now(), fencing.CombinedState(reading.Parts)
	reading.Raw = raw(reading.Parts)
	reading.Identity = fmt.Sprintf("%s %s://%s", d.config.Model, d.origin.Scheme, d.origin.Host)
	if d.identity != "" {
		reading.Identity += " id=" + d.identity
	}
	return reading, nil
}

// raw is what the device said, of each output if there are several.
func raw(parts []fencing.PartReading) string {
	if len(parts) == 1 {
		return parts[0].Raw
	}
	list := make([]string, len(parts))
	for i, p := range parts {
		list[i] = strings.TrimPrefix(p.Name, "output ") + "=" + p.Raw
	}
	return strings.Join(list, " ")
}

// ask joins the answers to some requests to one object.
func (d *Device) ask(ctx context.Context, requests []request, output int) ([]byte, error) {
	joined := map[string]json.RawMessage{}
	for _, r := range requests {
		status, body, err := d.send(ctx, r.filled(output, ""))
		if err == nil {
			err = d.refused(status, body)
		}
		if err != nil {
			return nil, err
		}
		read(body, &joined) // a command that it does not know says nothing
	}
	return json.Marshal(joined)
}

// Off switches every output off, and none is kept waiting by another that fails.
func (d *Device) Off(ctx context.Context) error { return d.switchAll(ctx, d.protocol.setOff) }

// On switches every output on.
func (d *Device) On(ctx context.Context) error { return d.switchAll(ctx, d.protocol.setOn) }

func (d *Device) switchAll(ctx context.Context, value string) error {
	if err := d.recognise(ctx); err != nil {
		return fencing.WrapNotSent(err)
	}
	var failed error
	for i, output := range d.config.Outputs {
		status, body, err := d.send(ctx, d.protocol.set.filled(output, value))
		if err == nil {
			if err = d.refused(status, body); err == nil && (status != http.StatusOK || d.protocol.lookup(body, d.protocol.taken, output) == nil) {
				err = fmt.Errorf("relay %s did not acknowledge the command (HTTP %d)", d.origin.Host, status)
			}
		}
		switch {
		case err == nil:
		case i == 0 && errors.Is(err, fencing.ErrPermanent):
			return err // nothing was switched, and the others would be refused as well
		default: // not marked as permanent: another output may have been switched
			failed = errors.Join(failed, fmt.Errorf("cannot switch output %d: %s", output, err.Error()))
		}
	}
	return failed
}

// Check does all but switching.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	for _, part := range reading.Parts {
		if part.State == fencing.PowerUnknown {
			ready.Errors = append(ready.Errors, fmt.Sprintf("cannot read the state of relay %s (%s). %s", part.Name, part.Raw, d.present(ctx)))
		}
	}
	for _, output := range d.config.Outputs {
		if d.protocol.advise == nil {
			break
		}
		answers, err := d.ask(ctx, d.protocol.settings, output)
		if err != nil {
			ready.AddWarning("cannot read the settings of the relay: %v", err)
		} else if advice := d.protocol.advise(answers, output); advice != "" {
			ready.AddWarning("%s", advice)
		}
	}
	if d.config.Insecure {
		ready.AddWarning("the connection to the relay is not protected because `insecure` is set. " +
			"An attacker on the network can switch the outlets and forge their state. " +
			"Keep the relay on an isolated network")
	}
	if d.config.Password == "" {
		ready.AddWarning("the relay accepts commands without a login. Set a password on the relay and in the device settings")
	}
	if d.config.Identity == "" && d.protocol.identity != nil {
		ready.AddWarning("the identity of the relay is not pinned. Set `identity` to its MAC address or serial number " +
			"so that an address mix-up cannot cause the wrong machine to be fenced")
	}
	if d.protocol.lacking != "" {
		ready.AddWarning("support for model %s is experimental. %s", d.config.Model, d.protocol.lacking)
	}
	return ready, nil
}

// present says which outputs there are.
func (d *Device) present(ctx context.Context) string {
	n := d.protocol.first
	for ; n <= d.protocol.last; n++ {
		status, body, err := d.send(ctx, d.protocol.status.filled(n, ""))
		if err != nil || status != http.StatusOK || d.protocol.lookup(body, d.protocol.state, n) == nil {
			break
		}
	}
	switch n -= d.protocol.first; n {
	case 0:
		return fmt.Sprintf("Check that the device model is %s", d.config.Model)
	case 1:
		return fmt.Sprintf("The relay has only output %d", d.protocol.first)
	default:
		return fmt.Sprintf("The outputs of the relay are %d to %d", d.protocol.first, d.protocol.first+n-1)
	}
}

// Close drops the connection.
func (d *Device) Close(context.Context) error {
	d.identity = ""
	d.wire.base.CloseIdleConnections()
	return nil
}
