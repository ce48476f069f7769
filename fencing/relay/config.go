package relay

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Config describes the outputs of one relay device that feed one machine.
type Config struct {
	// Name identifies the device in the fencing evidence. It defaults to the URL's host and the
	// outputs.
	Name     string
	Model    string // Model is shelly-gen1, shelly-gen2, tasmota, netio or gude.
	URL      string // URL has the form https://relay.example[:port]. The scheme http requires Insecure.
	Username string // The default is admin.
	Password string // Password is empty if the device requires no login.
	Outputs  []int  // Outputs must all be off for the machine to count as off.
	// Identity is the MAC address or serial number that the device must have. It is checked before
	// any command is sent.
	Identity string

	options.TLSOptions // Insecure also allows http.

	DialTimeout time.Duration // DialTimeout limits the time to connect. The default is 2 s.
	// CallTimeout limits one request, including its complete response. The default is 5 s.
	CallTimeout time.Duration
}

// Open returns a device for the textual settings of a configuration file. Its only I/O is reading
// ca_file. The error lists all invalid settings at once. README.md describes the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("relay", settings, &c, New, options.Fields{
		"name":         &c.Name,
		"model":        &c.Model,
		"url":          &c.URL,
		"user":         &c.Username,
		"password":     &c.Password,
		"identity":     &c.Identity,
		"output":       options.ParseInto(&c.Outputs, options.ParseInts),
		"ca_file":      &c.CAFile,
		"cert_sha256":  &c.CertSHA256,
		"insecure":     &c.Insecure,
		"dial_timeout": &c.DialTimeout,
		"call_timeout": &c.CallTimeout,
	})
}

// New validates c, applies the defaults, and returns a device. Its only I/O is reading CAFile. The
// error lists all invalid settings at once.
func New(c Config) (*Device, error) {
	errs := options.Errors{Driver: "relay"}

	proto, modelKnown := protocols[c.Model]
	if !modelKnown {
		models := slices.Sorted(maps.Keys(protocols))
		errs.Add("model: %q is unknown. Use one of %s", c.Model, strings.Join(models, ", "))
	}
	origin, err := url.Parse(c.URL)
	switch {
	case err != nil || !isHTTPURL(origin):
		// The message omits the URL, which may contain a password.
		errs.Add("url: the URL must be of the form https://host[:port]")
		origin = &url.URL{}
	case origin.Scheme == "http" && !c.Insecure:
		errs.Add("url: plain HTTP is not secure. An attacker on the network can switch the outlet and forge its " +
			"state. " +
			"Use https, or set `insecure` to accept this risk")
	case origin.User != nil || hasPathQueryOrFragment(origin):
		errs.Add("url: the URL must contain only http[s]://host[:port]. Put the credentials in `user` and `password`")
	}
	if len(c.Outputs) == 0 || len(c.Outputs) > fencing.MaxParts {
		errs.Add("output: list 1 to %d outputs, separated by commas", fencing.MaxParts)
	}
	for i, n := range c.Outputs {
		if modelKnown && (n < proto.firstOutput || n > proto.lastOutput) {
			errs.Add("output: model %s has outputs %d to %d, so output %d does not exist",
				c.Model, proto.firstOutput, proto.lastOutput, n)
		}
		if slices.Contains(c.Outputs[:i], n) {
			errs.Add("output: %d is listed twice", n)
		}
	}
	if c.Identity != "" && modelKnown && proto.identityPath == nil {
		errs.Add("identity: model %s does not report a MAC address or serial number. Its identity cannot be "+
			"verified. Remove this setting", c.Model)
	}
	if c.Username != "" && c.Password == "" {
		errs.Add("password: required when `user` is set")
	}
	tlsConfig := c.TLSConfig(&errs, errPinMismatch)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	if c.Name == "" {
		outputs := strings.Trim(fmt.Sprint(c.Outputs), "[]")
		c.Name = fmt.Sprintf("%s %s", origin.Host, strings.ReplaceAll(outputs, " ", ","))
	}
	c.Username = cmp.Or(c.Username, "admin")
	c.DialTimeout = cmp.Or(c.DialTimeout, 2*time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	return &Device{config: c, protocol: proto, origin: origin, transport: newTransport(c, proto, tlsConfig)}, nil
}

// isHTTPURL reports whether u has a host and the scheme http or https.
func isHTTPURL(u *url.URL) bool {
	return u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
}

func hasPathQueryOrFragment(u *url.URL) bool {
	return strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != ""
}
