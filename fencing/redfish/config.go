package redfish

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Auth is the way to log in.
type Auth string

// AuthBasic needs no session, so none can be left behind. AuthSession logs in and out, and falls back to Basic where
// the BMC has no session to give (iDRAC allows few, and answers 503 when they are used up).
const (
	AuthBasic   Auth = "basic"
	AuthSession Auth = "session"
)

// Config describes one system behind one BMC.
type Config struct {
	Name     string // in evidence; default: the URL's host and the system
	URL      string // https://bmc.example[:port]; http only together with Insecure
	Username string
	Password string
	Auth     Auth // default AuthBasic

	// Which system. A BMC with several systems needs one of these; each one given must match exactly, or nothing is
	// sent. System is the path of the resource, such as /redfish/v1/Systems/1.
	System, UUID, Serial, HostName string

	// Chassis is the path of the machine's chassis, whose Chassis.Reset is used where the system itself offers no ForceOff.
	// It must hold this system and no other.
	Chassis string

	options.TLSOptions

	DialTimeout time.Duration // default 2 s
	CallTimeout time.Duration // one request and its whole answer; default 5 s
}

// Open makes a device from textual settings, as they stand in configuration. It does no I/O but reading ca_file. Its
// error reports every fault at once; README.md lists the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("redfish", settings, &c, New, c.fields(options.Fields{
		"system": &c.System, "chassis": &c.Chassis, "uuid": &c.UUID, "serial": &c.Serial, "hostname": &c.HostName,
	}))
}

// fields are the settings that every Redfish device has, and more.
func (c *Config) fields(more options.Fields) options.Fields {
	maps.Copy(more, options.Fields{
		"name": &c.Name, "url": &c.URL, "user": &c.Username, "password": &c.Password, "auth": (*string)(&c.Auth),
		"ca_file": &c.CAFile, "cert_sha256": &c.CertSHA256, "spki_sha256": &c.SPKISHA256, "insecure": &c.Insecure,
		"dial_timeout": &c.DialTimeout, "call_timeout": &c.CallTimeout,
	})
	return more
}

// New makes a device. It does no I/O but reading CAFile. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	faults := options.Errors{Driver: "redfish"}

	origin, err := url.Parse(c.URL)
	switch {
	case err != nil || origin.Host == "" || (origin.Scheme != "https" && origin.Scheme != "http"):
		faults.Add("url: %q is not of the form https://host[:port]", redact(c.URL))
		origin = &url.URL{}
	case origin.Scheme == "http" && !c.Insecure:
		faults.Add("url: http sends the password unencrypted. Use https, or set `insecure` to accept this risk")
	case origin.User != nil || strings.Trim(origin.Path, "/") != "" || origin.RawQuery != "" || origin.Fragment != "":
		faults.Add("url: must contain only https://host[:port]. Put the credentials in `user` and `password`")
	}
	if c.Username == "" || c.Password == "" {
		faults.Add("the settings `user` and `password` are required")
	}
	for _, pin := range []*string{&c.System, &c.Chassis, &c.UUID, &c.Serial, &c.HostName} {
		*pin = strings.TrimSpace(*pin)
	}
	switch c.Auth {
	case "":
		c.Auth = AuthBasic
	case AuthBasic, AuthSession:
	default:
		faults.Add("auth: %q is invalid. Use %s or %s", c.Auth, AuthBasic, AuthSession)
	}
	if c.System != "" {
		if c.System, err = localPath(origin, c.System); err != nil {
			faults.Add("system: %v", err)
		}
	}
	if c.Chassis != "" {
		if c.Chassis, err = localPath(origin, c.Chassis); err != nil {
			faults.Add("chassis: %v", err)
		}
	}
	c.DialTimeout, c.CallTimeout = cmp.Or(c.DialTimeout, 2*time.Second), cmp.Or(c.CallTimeout, 5*time.Second)
	trust := c.TLSConfig(&faults, errPin)
	if err := faults.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, origin.Host+c.System)
	return &Device{config: c, origin: origin, wire: newWire(c, origin, trust)}, nil
}

// localPath turns a link from a BMC, or from the settings, into a path on the BMC itself. Credentials go nowhere else.
func localPath(origin *url.URL, link string) (string, error) {
	u, err := url.Parse(link)
	if err != nil {
		return "", fmt.Errorf("cannot parse the link %q", link)
	}
	if (u.Host != "" || u.Scheme != "") && (u.Scheme != origin.Scheme || u.Host != origin.Host) {
		return "", fmt.Errorf("the link %q points to another origin than the setting `url`. It is not followed, to protect the password", redact(link))
	}
	path := u.EscapedPath()
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") {
		return "", fmt.Errorf("the link %q is not an absolute path", redact(link))
	}
	if u.RawQuery != "" {
		path += "?" + u.RawQuery
	}
	return path, nil
}

// redact keeps passwords that stand in a URL out of error texts.
func redact(link string) string {
	u, err := url.Parse(link)
	if err != nil {
		return "(unparseable)"
	}
	return u.Redacted()
}
