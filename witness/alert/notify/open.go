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

// target is one address of a receiver. Only an Alertmanager receiver has several. The methods
// return errors of the type [*webhook.Failure], which contain no secrets.
type target interface {
	// send returns nil once the receiver has accepted the message.
	send(ctx context.Context, m *message) error
	// probe tests the target as far as possible without notifying anyone.
	probe(ctx context.Context) error
}

// receiverBuilder parses the settings of one receiver, and collects all errors in them.
type receiverBuilder struct {
	options.Errors
	dial     Dial
	settings map[string]string
	client   webhook.Client
}

// drivers maps the name of each driver to the function that creates its targets.
var drivers = map[string]func(*receiverBuilder) []target{
	alert.DriverAlertmanager: openAlertmanagers,
	alert.DriverPagerDuty:    openPagerDuty,
	alert.DriverSlack:        openChat(formatSlack),
	alert.DriverTeams:        openChat(formatTeams),
	alert.DriverNtfy:         openNtfy,
	alert.DriverWebhook:      openWebhook,
	alert.DriverEmail:        openMail,
}

// openTargets parses the settings of a receiver, and returns its targets. It makes no connection.
// The error lists all problems in the settings. If there is one, the targets may only be counted,
// not used.
func openTargets(driver string, settings map[string]string, dial Dial) ([]target, error) {
	if drivers[driver] == nil { // alert.Validate reports an unknown driver.
		return nil, nil
	}
	o := &receiverBuilder{Errors: options.Errors{Driver: driver}, dial: dial, settings: settings}
	targets := drivers[driver](o)
	return targets, o.Err()
}

// ValidateReceiver returns an error that lists, one per line, all problems in the settings of a
// receiver that can be found without a witness. It accepts a secret that is encrypted or equals
// mask. It does not read ca_file, which exists only on the witnesses.
func ValidateReceiver(r *alert.Receiver, mask string) error {
	settings := options.WithoutFiles(r.Settings)
	for name, value := range settings {
		if entry.IsSecretSetting(name) && value == mask {
			settings[name] = entry.SealedPrefix
		}
	}
	_, err := openTargets(r.Driver, settings, nil)
	return err
}

// parseSettings parses the driver's fields and the settings of the HTTP client, and configures
// o.client.
func (o *receiverBuilder) parseSettings(fields options.Fields) {
	o.client.Configure(&o.Errors, o.dial, o.settings, fields)
}

// parseSettingsWithLogin is like parseSettings, and also accepts either a token or a user with a
// password.
func (o *receiverBuilder) parseSettingsWithLogin(fields options.Fields) {
	c := &o.client
	fields["token"] = &c.Token
	fields["user"] = &c.User
	fields["password"] = &c.Password
	o.parseSettings(fields)
	if (c.User == "") != (c.Password == "") || c.User != "" && c.Token != "" {
		o.Add("set either `token`, or both `user` and `password`. If the receiver needs no authentication, set none " +
			"of them")
	}
}

// parseURL parses the URL in the named setting, and records an error if it is invalid. A secret
// that is still encrypted cannot be checked, and yields an empty URL.
func (o *receiverBuilder) parseURL(setting, text string) *url.URL {
	if entry.IsSealed(text) && entry.IsSecretSetting(setting) {
		return &url.URL{}
	}
	return webhook.ParseURL(&o.Errors, setting, text)
}

// splitList splits a text at commas and spaces.
func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }
