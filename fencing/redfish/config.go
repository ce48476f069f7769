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

// Auth is the authentication method.
type Auth string

// AuthBasic uses HTTP Basic authentication, so it cannot leave a session behind. AuthSession
// creates a session and deletes it at the end. It falls back to Basic authentication if the BMC
// cannot provide a session. For example, iDRAC allows few sessions, and responds with 503 when all
// are in use.
const (
	AuthBasic   Auth = "basic"
	AuthSession Auth = "session"
)

// Config describes one system behind one BMC.
type Config struct {
	// Name identifies the device in the fencing evidence. It defaults to the URL's host followed by
	// System.
	Name     string
	URL      string // URL has the form https://bmc.example[:port]. The scheme http requires Insecure.
	Username string
	Password string
	Auth     Auth // The default is AuthBasic.

	// System, UUID, Serial and HostName select the system. A BMC with several systems needs at
	// least one of them. Each value that is set must match, or no command is sent. System is the
	// path of the resource, such as /redfish/v1/Systems/1.
	System, UUID, Serial, HostName string

	// Chassis is the path of the machine's chassis. Its Chassis.Reset action is used if the system
	// itself does not offer ForceOff. The chassis must contain this system and no other.
	Chassis string

	options.TLSOptions

	DialTimeout time.Duration // DialTimeout limits the time to connect. The default is 2 s.
	// CallTimeout limits one request, including its complete response. The default is 5 s.
	CallTimeout time.Duration
}

// Open returns a device for the textual settings of a configuration file. Its only I/O is reading
// ca_file. The error lists all invalid settings at once. README.md describes the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("redfish", settings, &c, New, c.settingFields(options.Fields{
		"system": &c.System, "chassis": &c.Chassis, "uuid": &c.UUID, "serial": &c.Serial, "hostname": &c.HostName,
	}))
}

// settingFields adds the connection settings that all Redfish devices share to extra, and returns
// the result. Each entry maps the name of a setting to the field of c that receives its value.
func (c *Config) settingFields(extra options.Fields) options.Fields {
	maps.Copy(extra, options.Fields{
		"name": &c.Name, "url": &c.URL, "user": &c.Username, "password": &c.Password, "auth": (*string)(&c.Auth),
		"ca_file": &c.CAFile, "cert_sha256": &c.CertSHA256, "spki_sha256": &c.SPKISHA256, "insecure": &c.Insecure,
		"dial_timeout": &c.DialTimeout, "call_timeout": &c.CallTimeout,
	})
	return extra
}

// New validates c, applies the defaults, and returns a device. Its only I/O is reading CAFile. The
// error lists all invalid settings at once.
func New(c Config) (*Device, error) {
	errs := options.Errors{Driver: "redfish"}

	origin, err := url.Parse(c.URL)
	switch {
	case err != nil || !isHTTPURL(origin):
		errs.Add("url: %q is not of the form https://host[:port]", redactURL(c.URL))
		origin = &url.URL{}
	case origin.Scheme == "http" && !c.Insecure:
		errs.Add("url: plain HTTP sends the password unencrypted. Use https, or set `insecure` to accept this risk")
	case origin.User != nil || hasPathQueryOrFragment(origin):
		errs.Add("url: the URL must contain only https://host[:port]. Put the credentials in `user` and `password`")
	}
	if c.Username == "" || c.Password == "" {
		errs.Add("the settings `user` and `password` are required")
	}
	for _, selector := range []*string{&c.System, &c.Chassis, &c.UUID, &c.Serial, &c.HostName} {
		*selector = strings.TrimSpace(*selector)
	}
	switch c.Auth {
	case "":
		c.Auth = AuthBasic
	case AuthBasic, AuthSession:
	default:
		errs.Add("auth: %q is invalid. Use %s or %s", c.Auth, AuthBasic, AuthSession)
	}
	if c.System != "" {
		if c.System, err = localPath(origin, c.System); err != nil {
			errs.Add("system: %v", err)
		}
	}
	if c.Chassis != "" {
		if c.Chassis, err = localPath(origin, c.Chassis); err != nil {
			errs.Add("chassis: %v", err)
		}
	}
	c.DialTimeout = cmp.Or(c.DialTimeout, 2*time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	tlsConfig := c.TLSConfig(&errs, errPinMismatch)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, origin.Host+c.System)
	return &Device{config: c, origin: origin, transport: newTransport(c, origin, tlsConfig)}, nil
}

// isHTTPURL reports whether u has a host and the scheme http or https.
func isHTTPURL(u *url.URL) bool {
	return u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
}

func hasPathQueryOrFragment(u *url.URL) bool {
	return strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != ""
}

// localPath converts a link from a BMC response or from the settings to an absolute path, including
// the query, on the BMC at origin. It rejects links that could lead to another server, so that the
// credentials are sent only to the configured BMC.
func localPath(origin *url.URL, link string) (string, error) {
	u, err := url.Parse(link)
	if err != nil {
		return "", fmt.Errorf("cannot parse the link %q", link)
	}
	hasOrigin := u.Host != "" || u.Scheme != ""
	sameOrigin := u.Scheme == origin.Scheme && u.Host == origin.Host
	if hasOrigin && !sameOrigin {
		return "", fmt.Errorf("the link %q points to a different scheme, host or port than the setting `url`. "+
			"Quorate does not follow the link, because that could expose the password", redactURL(link))
	}
	path := u.EscapedPath()
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") {
		return "", fmt.Errorf("the link %q is not an absolute path", redactURL(link))
	}
	if u.RawQuery != "" {
		path += "?" + u.RawQuery
	}
	return path, nil
}

// redactURL returns link with its password masked, for use in error messages.
func redactURL(link string) string {
	u, err := url.Parse(link)
	if err != nil {
		return "(unparseable)"
	}
	return u.Redacted()
}
