package provider

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/httpclient"
)

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// drivers holds all supported DNS providers by driver name.
var drivers = map[string]struct {
	open         func(*options) Provider
	recheckDelay time.Duration // See RecheckDelay.
}{
	"cloudflare": {open: openCloudflare},
	"powerdns":   {open: openPowerDNS, recheckDelay: time.Minute},
	"rfc2136":    {open: openRFC2136},
	"route53":    {open: openRoute53},
}

// RecheckDelay returns how long after a [Target.Write] the caller should repeat the same write, or
// 0 if that is not necessary. Providers without conditional writes need the repetition, because a
// writer that was paused may have restored older records in the meantime.
func RecheckDelay(driver string) time.Duration { return drivers[driver].recheckDelay }

// Open creates a provider from the name of its driver and its settings, without contacting the
// provider. The error lists every invalid, missing or unknown setting.
func Open(driver string, settings map[string]string, dial Dial) (Provider, error) {
	found, known := drivers[driver]
	if !known {
		supported := strings.Join(slices.Sorted(maps.Keys(drivers)), ", ")
		return nil, fmt.Errorf("unknown DNS provider driver %q. This witness supports %s", driver, supported)
	}
	o := &options{dial: dial, settings: maps.Clone(settings)}
	p := found.open(o)
	for _, name := range slices.Sorted(maps.Keys(o.settings)) {
		o.addError("%s: unknown setting", name)
	}
	return p, errors.Join(o.errs...)
}

// options holds the settings of one provider while its driver reads them, and collects validation
// errors. Reading a setting removes it, so the settings that remain are unknown to the driver.
type options struct {
	settings map[string]string
	dial     Dial
	errs     []error
}

func (o *options) addError(format string, args ...any) {
	o.errs = append(o.errs, fmt.Errorf(format, args...))
}

// takeRequired removes a setting and returns its value. If the setting is missing or empty, it
// records an error that contains description.
func (o *options) takeRequired(name, description string) string {
	value := o.takeOptional(name, "")
	if value == "" {
		o.addError("%s is missing. Set it to %s", name, description)
	}
	return value
}

// takeOptional removes a setting and returns its value, or fallback if the setting is missing or
// empty.
func (o *options) takeOptional(name, fallback string) string {
	value := o.settings[name]
	delete(o.settings, name)
	return cmp.Or(value, fallback)
}

// newAPI returns a client for the HTTP API at address, which redacts secret from its errors. If the
// setting "ca" is present, the client trusts only those certificates. An invalid address or CA is
// recorded as a validation error.
func (o *options) newAPI(name, address, secret string) *api {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if pem := o.takeOptional("ca", ""); pem != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			o.addError("ca: no certificate found. Set `ca` to the contents of a PEM file")
		}
	}
	switch {
	case strings.Contains(address, "@"):
		o.addError("url: the URL must not contain a user name or password. Quorate stores the URL unencrypted")
	case !isHTTPURL(address):
		o.addError("url: %q is not a valid URL. Use a form such as https://dns.example:8081", address)
	}
	client := httpclient.New(httpclient.Options{Dial: o.dial, TLS: config, KeepAlive: true})
	return &api{name: name, base: strings.TrimSuffix(address, "/"), secret: secret, client: client}
}

// isHTTPURL reports whether address is a valid http or https URL with a host.
func isHTTPURL(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return false
	}
	return u.Scheme == "https" || u.Scheme == "http"
}
