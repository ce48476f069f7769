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

// Config describes the outlets of one machine at one device.
type Config struct {
	Name     string // in evidence; default: the URL's host and the outputs
	Model    string // shelly-gen1, shelly-gen2, tasmota, netio or gude
	URL      string // https://relay.example[:port]; http only together with Insecure
	Username string // default admin
	Password string // none: the device asks for none
	Outputs  []int  // all must be off
	Identity string // MAC address or serial number that the device must have; checked before anything is sent

	options.TLSOptions // Insecure allows http as well

	DialTimeout time.Duration // default 2 s
	CallTimeout time.Duration // one request and its whole answer; default 5 s
}

// Open makes a device from textual settings. It does no I/O but reading ca_file. Its error reports every fault at once;
// README.md lists the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("relay", settings, &c, New, options.Fields{
		"name": &c.Name, "model": &c.Model, "url": &c.URL, "user": &c.Username, "password": &c.Password, "identity": &c.Identity,
		"output":  options.ParseInto(&c.Outputs, options.ParseInts),
		"ca_file": &c.CAFile, "cert_sha256": &c.CertSHA256, "insecure": &c.Insecure,
		"dial_timeout": &c.DialTimeout, "call_timeout": &c.CallTimeout,
	})
}

// New makes a device. It does no I/O but reading CAFile. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	faults := options.Errors{Driver: "relay"}

	p, ok := protocols[c.Model]
	if !ok {
		faults.Add("model: %q is unknown. Use one of %s", c.Model, strings.Join(slices.Sorted(maps.Keys(protocols)), ", "))
	}
	origin, err := url.Parse(c.URL)
	switch {
	case err != nil || origin.Host == "" || (origin.Scheme != "https" && origin.Scheme != "http"):
		faults.Add("url: must be of the form https://host[:port]") // it may hold a password, so it is not repeated
		origin = &url.URL{}
	case origin.Scheme == "http" && !c.Insecure:
		faults.Add("url: with http, an attacker on the network can switch the outlet and forge its state. Use https, or set `insecure` to accept this risk")
	case origin.User != nil || strings.Trim(origin.Path, "/") != "" || origin.RawQuery != "" || origin.Fragment != "":
		faults.Add("url: must contain only http[s]://host[:port]. Put the credentials in `user` and `password`")
	}
	if len(c.Outputs) == 0 || len(c.Outputs) > fencing.MaxParts {
		faults.Add("output: list 1 to %d outputs, separated by commas", fencing.MaxParts)
	}
	for i, n := range c.Outputs {
		if ok && (n < p.first || n > p.last) {
			faults.Add("output: model %s has outputs %d to %d, so output %d does not exist", c.Model, p.first, p.last, n)
		}
		if slices.Contains(c.Outputs[:i], n) {
			faults.Add("output: %d is listed twice", n)
		}
	}
	if c.Identity != "" && ok && p.identity == nil {
		faults.Add("identity: model %s does not report a MAC address or serial number to compare with. Remove this setting", c.Model)
	}
	if c.Username != "" && c.Password == "" {
		faults.Add("password: required when `user` is set")
	}
	trust := c.TLSConfig(&faults, errPin)
	if err := faults.Err(); err != nil {
		return nil, err
	}
	if c.Name == "" {
		c.Name = fmt.Sprintf("%s %s", origin.Host, strings.Trim(strings.ReplaceAll(fmt.Sprint(c.Outputs), " ", ","), "[]"))
	}
	c.Username = cmp.Or(c.Username, "admin")
	c.DialTimeout, c.CallTimeout = cmp.Or(c.DialTimeout, 2*time.Second), cmp.Or(c.CallTimeout, 5*time.Second)
	return &Device{config: c, protocol: p, origin: origin, wire: newWire(c, p, trust)}, nil
}
