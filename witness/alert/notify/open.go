package notify

import (
	"context"
	"net"
	"net/url"
	"strings"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// Dial opens a connection from this witness.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// target is one address of a receiver. Only Alertmanagers have several. Errors are [*webhook.Failure], and have no secret.
type target interface {
	// send returns nil once the message was taken.
	send(ctx context.Context, m *message) error
	// probe finds out what it can without telling anybody anything.
	probe(ctx context.Context) error
}

// opening is a receiver while its settings are read.
type opening struct {
	options.Errors
	dial     Dial
	settings map[string]string
	client   webhook.Client
}

var drivers = map[string]func(*opening) []target{
	alert.DriverAlertmanager: openAlertmanagers,
	alert.DriverPagerDuty:    openPagerDuty,
	alert.DriverSlack:        openChat(slack),
	alert.DriverTeams:        openChat(teams),
	alert.DriverNtfy:         openNtfy,
	alert.DriverWebhook:      openWebhook,
	alert.DriverEmail:        openMail,
}

// open reads the settings of a receiver, and connects to nothing. The error has all their faults; with one, the targets
// are only good for counting.
func open(driver string, settings map[string]string, dial Dial) ([]target, error) {
	if drivers[driver] == nil { // [alert.Validate] says so
		return nil, nil
	}
	o := &opening{Errors: options.Errors{Driver: driver}, dial: dial, settings: settings}
	targets := drivers[driver](o)
	return targets, o.Err()
}

// ValidateReceiver returns all faults of the settings of a receiver that can be found without a witness, one on each line. A secret
// that is sealed, or is mask, passes; so does ca_file, which is on the witnesses.
func ValidateReceiver(r *alert.Receiver, mask string) error {
	settings := options.WithoutFiles(r.Settings)
	for name, value := range settings {
		if entry.IsSecretSetting(name) && value == mask {
			settings[name] = entry.SealedPrefix
		}
	}
	_, err := open(r.Driver, settings, nil)
	return err
}

func (o *opening) read(fields options.Fields) {
	o.client.Configure(&o.Errors, o.dial, o.settings, fields)
}

// readLogin is read for a receiver that takes a token, or a user with a password.
func (o *opening) readLogin(fields options.Fields) {
	c := &o.client
	fields["token"], fields["user"], fields["password"] = &c.Token, &c.User, &c.Password
	o.read(fields)
	if (c.User == "") != (c.Password == "") || c.User != "" && c.Token != "" {
		o.Add("set either token, or both user and password. If the receiver needs no authentication, set none of them")
	}
}

func (o *opening) address(setting, text string) *url.URL {
	if entry.IsSealed(text) && entry.IsSecretSetting(setting) {
		return &url.URL{}
	}
	return webhook.ParseURL(&o.Errors, setting, text)
}

// list returns what is separated by commas or spaces.
func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }
