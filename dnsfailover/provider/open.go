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

// drivers are all that there are.
var drivers = map[string]struct {
	open func(*options) Provider
	look time.Duration // see RecheckDelay
}{
	"cloudflare": {open: openCloudflare},
	"powerdns":   {open: openPowerDNS, look: time.Minute},
	"rfc2136":    {open: openUpdates},
	"route53":    {open: openRoute53},
}

// RecheckDelay returns how long after a Write there should be another one of the same, for providers
// that know no conditions: a writer that slept may have put back what was before. 0 = never.
func RecheckDelay(driver string) time.Duration { return drivers[driver].look }

// Open makes a provider of its settings, and touches nothing. The error has every fault.
func Open(driver string, settings map[string]string, dial Dial) (Provider, error) {
	found, known := drivers[driver]
	if !known {
		return nil, fmt.Errorf("unknown DNS provider driver %q. This witness supports %s", driver, strings.Join(slices.Sorted(maps.Keys(drivers)), ", "))
	}
	o := &options{dial: dial, settings: maps.Clone(settings)}
	p := found.open(o)
	for _, name := range slices.Sorted(maps.Keys(o.settings)) {
		o.fault("%s: unknown setting", name)
	}
	return p, errors.Join(o.faults...)
}

// options are the settings of one provider. What was read is taken out.
type options struct {
	settings map[string]string
	dial     Dial
	faults   []error
}

func (o *options) fault(format string, args ...any) {
	o.faults = append(o.faults, fmt.Errorf(format, args...))
}

// need returns a setting that has to be there.
func (o *options) need(name, what string) string {
	value := o.may(name, "")
	if value == "" {
		o.fault("%s is missing. Set it to %s", name, what)
	}
	return value
}

func (o *options) may(name, otherwise string) string {
	value := o.settings[name]
	delete(o.settings, name)
	return cmp.Or(value, otherwise)
}

// api returns what speaks to an API over HTTP. secret never gets into an error.
func (o *options) api(name, address, secret string) *api {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if pem := o.may("ca", ""); pem != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(pem)) {
			o.fault("ca: no certificate found. Set it to the contents of a PEM file")
		}
	}
	switch u, err := url.Parse(address); {
	case strings.Contains(address, "@"):
		o.fault("url: must not contain a user name or password, because Quorate stores the URL unencrypted")
	case err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http":
		o.fault("url: %q is not a valid URL. Use a form such as https://dns.example:8081", address)
	}
	client := httpclient.New(httpclient.Options{Dial: o.dial, TLS: config, KeepAlive: true})
	return &api{name: name, base: strings.TrimSuffix(address, "/"), secret: secret, client: client}
}
