package vm

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

var (
	instanceUUIDPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

	errVSpherePinMismatch = fmt.Errorf("%w: the vSphere server's certificate does not match the pinned fingerprint. "+
		"Someone may be intercepting the connection. If the certificate was renewed, "+
		"update the fingerprint in the device's `cert_sha256` or `spki_sha256` setting",
		fencing.ErrPermanent)
)

// VSphereConfig describes one VM in vCenter or on a standalone ESXi host.
type VSphereConfig struct {
	Name     string
	URL      *url.URL // URL is the address of the SOAP API, with the path /sdk.
	User     string
	Password string
	// UUID is the instance UUID in lower case. Unlike the BIOS UUID, a clone does not inherit it.
	UUID string
	TLS  *tls.Config
	// CallTimeout limits one reading including the login, or one command including its task.
	CallTimeout time.Duration
}

// ParseVSphere is the [Parser] of the driver vsphere. It returns a [*VSphereConfig].
func ParseVSphere(settings map[string]string, purpose Purpose) (Config, error) {
	c := &VSphereConfig{CallTimeout: 10 * time.Second}
	var address string
	var trust options.TLSOptions
	errs := options.Errors{Driver: "vsphere"}
	errs.Parse(settings, options.Fields{
		"name": &c.Name, "url": &address, "user": &c.User, "password": &c.Password, "uuid": &c.UUID,
		"ca_file": &trust.CAFile, "cert_sha256": &trust.CertSHA256, "spki_sha256": &trust.SPKISHA256,
		"insecure": &trust.Insecure, "call_timeout": &c.CallTimeout,
	})
	c.URL = parseVSphereURL(&errs, address, trust.Insecure)
	if c.User == "" || c.Password == "" {
		errs.Add("the settings `user` and `password` are required")
	}
	c.UUID = strings.ToLower(strings.TrimSpace(c.UUID))
	switch {
	case c.UUID == "" && purpose == ForFencing:
		errs.Add("the setting `uuid` is required. Set it to the instance UUID of the VM")
	case c.UUID != "" && !instanceUUIDPattern.MatchString(c.UUID):
		errs.Add("uuid: %q is not of the form 5012a3b4-c5d6-e7f8-0912-a3b4c5d6e7f8", c.UUID)
	}
	c.TLS = trust.TLSConfig(&errs, errVSpherePinMismatch)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, strings.TrimSuffix(c.URL.Host+"/"+c.UUID, "/"))
	return c, nil
}

// parseVSphereURL returns the address of the SOAP API, or records an error and returns nil. The
// error does not quote the setting, which may contain a password.
func parseVSphereURL(errs *options.Errors, address string, allowHTTP bool) *url.URL {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		errs.Add("url: the URL must have the form https://host[:port]")
		return nil
	}
	path := strings.TrimSuffix(u.Path, "/")
	hasOtherPath := path != "" && path != "/sdk"
	switch {
	case u.Scheme != "https" && u.Scheme != "http":
		errs.Add("url: the URL must have the form https://host[:port]")
	case u.Scheme == "http" && !allowHTTP:
		errs.Add("url: plain HTTP sends the password unencrypted. Use https, or set `insecure` to accept this risk")
	case u.User != nil:
		errs.Add("url: the URL must not contain credentials. Put them in `user` and `password`")
	case hasOtherPath || u.RawQuery != "" || u.Fragment != "":
		errs.Add("url: the URL must contain only https://host[:port][/sdk]")
	default:
		return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/sdk"}
	}
	return nil
}

// DeviceName implements [Config].
func (c *VSphereConfig) DeviceName() string { return c.Name }

// Addresses implements [Config].
func (c *VSphereConfig) Addresses() []string { return []string{c.URL.String()} }

// Timing implements [Config]. Linger keeps its default, because vCenter answers from a cache that
// can lag behind the ESXi host.
func (c *VSphereConfig) Timing() fencing.Timing {
	return fencing.Timing{
		OffAttemptTimeout: 3 * c.CallTimeout,
		ContactTimeout:    c.CallTimeout,
		CallTimeout:       c.CallTimeout,
		CloseTimeout:      3 * time.Second,
		// A command waits for its task, so frequent readings would only add load on vCenter.
		FastPollInterval: time.Second,
		SlowPollInterval: 2 * time.Second,
	}
}
