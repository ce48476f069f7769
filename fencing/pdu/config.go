package pdu

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// Config describes the outlets of one host on one PDU.
type Config struct {
	// Name identifies the device in evidence. The default consists of the address and the outlets.
	Name    string
	Address string // Address has the form host[:port]. The default port is 161.
	Model   string // Model is the name of a built-in model (see README.md), or "custom".
	Outlets string // Outlets is a comma-separated list of outlets in the model's numbering scheme.
	SysName string // SysName, if set, must equal the PDU's sysName. Otherwise no command is sent.

	Version   string // Version is the SNMP version: "3" (the default), "2c" or "1".
	Community string // Community is the write community for versions 1 and 2c.
	// Username and the following fields apply to version 3, which always uses authentication and
	// privacy.
	Username     string
	AuthProtocol string // AuthProtocol defaults to SHA.
	AuthPassword string
	PrivProtocol string // PrivProtocol defaults to AES.
	PrivPassword string
	Context      string

	// Custom describes a PDU that has no built-in model. It is allowed only if Model is "custom".
	Custom CustomModel

	// Timeout is the time after which a query is sent again. A Set request is sent once and waits
	// three times as long, but at least 3 s. The default is 1 s.
	Timeout time.Duration
	// CallTimeout limits one reading or command, including all of its requests. The default is 5 s.
	CallTimeout time.Duration
	// Linger overrides fencing.Timing.Linger, the time for which an Off reading must last. It must
	// be longer than this PDU keeps an outlet off during a reboot. The default is 20 s.
	Linger time.Duration
}

// CustomModel is an operator's description of a PDU that has no built-in model. OffOID, OnOID,
// StatusOID and OnlyIfOID name table columns, to which the outlet's index is appended. OffValue and
// OnValue are written to switch an outlet. StatusOff and StatusOn are the values that read as off
// and on, and every other value is unknown.
type CustomModel struct {
	ObjectID                               string // ObjectID is the PDU's sysObjectID.
	OffOID, OnOID, StatusOID               string // OnOID defaults to OffOID.
	OffValue, OnValue, StatusOff, StatusOn *int
	// OnlyIfOID optionally names a column that must have OnlyIfValue for an outlet to count as off.
	// The column may show, for example, that no command is pending or that the relay works.
	OnlyIfOID   string
	OnlyIfValue *int
}

const customModel = "custom"

var (
	snmpVersions  = map[string]gosnmp.SnmpVersion{"1": gosnmp.Version1, "2c": gosnmp.Version2c, "3": gosnmp.Version3}
	authProtocols = map[string]gosnmp.SnmpV3AuthProtocol{
		"SHA":     gosnmp.SHA,
		"SHA-224": gosnmp.SHA224,
		"SHA-256": gosnmp.SHA256,
		"SHA-384": gosnmp.SHA384,
		"SHA-512": gosnmp.SHA512,
	}
	// AES-192 and AES-256 need longer keys than SHA provides, and two key extensions are in use.
	// The plain names select Blumenthal's (draft-blumenthal-aes-usm-04, used by net-snmp). The
	// suffix -C selects Reeder's (draft-reeder-snmpv3-usm-3desede, used by Cisco).
	privProtocols = map[string]gosnmp.SnmpV3PrivProtocol{
		"AES":       gosnmp.AES,
		"AES-192":   gosnmp.AES192,
		"AES-256":   gosnmp.AES256,
		"AES-192-C": gosnmp.AES192C,
		"AES-256-C": gosnmp.AES256C,
	}
)

// Open creates a device from textual settings, which README.md lists. It does no I/O. The returned
// error reports all invalid settings at once.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	number := func(to **int) any { return options.ParseInto(to, parseNumber) }
	return fencing.Open("pdu", settings, &c, New, options.Fields{
		"name":             &c.Name,
		"address":          &c.Address,
		"model":            &c.Model,
		"outlets":          &c.Outlets,
		"sysname":          &c.SysName,
		"version":          &c.Version,
		"community":        &c.Community,
		"user":             &c.Username,
		"context":          &c.Context,
		"auth_protocol":    &c.AuthProtocol,
		"auth_password":    &c.AuthPassword,
		"priv_protocol":    &c.PrivProtocol,
		"priv_password":    &c.PrivPassword,
		"timeout":          &c.Timeout,
		"call_timeout":     &c.CallTimeout,
		"confirm_off_time": &c.Linger,

		"object_id":     &c.Custom.ObjectID,
		"off_oid":       &c.Custom.OffOID,
		"on_oid":        &c.Custom.OnOID,
		"status_oid":    &c.Custom.StatusOID,
		"off_value":     number(&c.Custom.OffValue),
		"on_value":      number(&c.Custom.OnValue),
		"status_off":    number(&c.Custom.StatusOff),
		"status_on":     number(&c.Custom.StatusOn),
		"only_if_oid":   &c.Custom.OnlyIfOID,
		"only_if_value": number(&c.Custom.OnlyIfValue),
	})
}

// parseNumber parses a signed 32-bit integer. It returns a pointer, so that 0 differs from an
// omitted setting.
func parseNumber(value string) (*int, error) {
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		err = fmt.Errorf("%q is not a whole number", value)
	}
	return new(int(n)), err
}

// New validates the configuration, applies the defaults and creates a device. It does no I/O. The
// returned error reports all invalid settings at once.
func New(c Config) (*Device, error) {
	validator := &configValidator{options.Errors{Driver: "pdu"}}
	host, port := validator.parseAddress(c.Address)
	variants := validator.resolveModel(&c)
	outlets := validator.parseOutlets(variants, c.Outlets)
	validator.checkCredentials(&c)
	c.Timeout = cmp.Or(c.Timeout, time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	if err := validator.Err(); err != nil {
		return nil, err
	}
	if c.Name == "" {
		c.Name = fmt.Sprintf("%s outlet %s", c.Address, joinOutletNames(outlets))
	}
	return &Device{config: c, host: host, port: port, variants: variants, outlets: outlets}, nil
}

func joinOutletNames(outlets []outlet) string {
	var list []string
	for _, o := range outlets {
		list = append(list, o.name)
	}
	return strings.Join(list, ", ")
}

// configValidator checks the settings and collects all errors, so that they can be reported
// together.
type configValidator struct{ options.Errors }

// parseAddress splits a host[:port] address, with the SNMP port 161 as the default. It records an
// error if the address is invalid.
func (v *configValidator) parseAddress(text string) (host string, port uint16) {
	host, service, err := net.SplitHostPort(text)
	if err != nil { // The address has no port.
		host, service = strings.Trim(text, "[]"), "161"
	}
	number, err := strconv.ParseUint(service, 10, 16)
	isValidPort := err == nil && number != 0
	isValidHost := host != "" && !strings.ContainsAny(host, "/ @")
	if !isValidPort || !isValidHost {
		v.Add("address: %q is not of the form host[:port]. Do not include a URL scheme", text)
	}
	return host, uint16(number)
}

// resolveModel returns the firmware variants of the configured model. For an unknown model, it
// records an error and returns nil.
func (v *configValidator) resolveModel(c *Config) []*model {
	if c.Model == customModel {
		return []*model{v.buildCustomModel(&c.Custom)}
	}
	if c.Custom != (CustomModel{}) {
		v.Add("the OID settings work only with `model: custom`. Set `model: custom`, or remove the OID settings " +
			"(such as `object_id`, `off_oid`, `off_value` and `status_oid`)")
	}
	if list := variantsOf(c.Model); list != nil {
		return list
	}
	var known []string
	for _, m := range models {
		known = append(known, m.name)
	}
	slices.Sort(known)
	known = slices.Compact(known)
	v.Add("model: %q is unknown. Use one of %s, custom", c.Model, strings.Join(known, ", "))
	return nil
}

// parseOutlets parses a comma-separated list of outlets in the model's numbering scheme. It records
// an error if the list is empty or too long, and for each invalid or duplicate outlet. variants is
// nil if the model is unknown.
func (v *configValidator) parseOutlets(variants []*model, text string) []outlet {
	var list []outlet
	if strings.TrimSpace(text) == "" {
		v.Add("outlets: this setting is required. List every outlet of this PDU that powers the host. " +
			"If you omit an outlet, the host keeps running when it is fenced")
		return nil
	}
	if variants == nil {
		return nil
	}
	for part := range strings.SplitSeq(text, ",") {
		o, err := variants[0].parseOutlet(part) // All variants of a model number their outlets alike.
		switch {
		case err != nil:
			v.Add("outlets: %v", err)
		case slices.ContainsFunc(list, func(other outlet) bool { return slices.Equal(o.index, other.index) }):
			v.Add("outlets: %s is listed twice", o.name)
		default:
			list = append(list, o)
		}
	}
	if len(list) > fencing.MaxParts {
		v.Add("outlets: %d outlets are listed, but the limit is %d", len(list), fencing.MaxParts)
	}
	return list
}

// checkCredentials applies the defaults for the SNMP version and protocols to c. It records an
// error for each credential that is missing, invalid or meant for another version.
func (v *configValidator) checkCredentials(c *Config) {
	c.Version = cmp.Or(c.Version, "3")
	if _, ok := snmpVersions[c.Version]; !ok {
		v.Add("version: must be 3, 2c or 1, not %q", c.Version)
		return
	}
	if c.Version != "3" {
		if c.Community == "" {
			v.Add("community: SNMP version %s requires the write community", c.Version)
		}
		if c.Username+c.AuthProtocol+c.AuthPassword+c.PrivProtocol+c.PrivPassword+c.Context != "" {
			v.Add("`version` is %s, but the device has settings that apply only to SNMP version 3. Remove `user`, "+
				"`auth_*`, `priv_*` and `context`, or set `version` to 3",
				c.Version)
		}
		return
	}
	if c.Community != "" {
		v.Add("`community` applies only to SNMP versions 1 and 2c, but `version` is 3")
	}
	if c.Username == "" {
		v.Add("user: this setting is required for SNMP version 3")
	}
	c.AuthProtocol = cmp.Or(c.AuthProtocol, "SHA")
	c.PrivProtocol = cmp.Or(c.PrivProtocol, "AES")
	if _, ok := authProtocols[c.AuthProtocol]; !ok {
		supported := slices.Sorted(maps.Keys(authProtocols))
		v.Add("auth_protocol: %q is not one of %s", c.AuthProtocol, strings.Join(supported, ", "))
	}
	if _, ok := privProtocols[c.PrivProtocol]; !ok {
		supported := slices.Sorted(maps.Keys(privProtocols))
		v.Add("priv_protocol: %q is not supported. Use one of %s", c.PrivProtocol, strings.Join(supported, ", "))
	}
	for key, value := range map[string]string{"auth_password": c.AuthPassword, "priv_password": c.PrivPassword} {
		if len(value) < 8 { // RFC 3414, section 11.2, requires this length.
			v.Add("%s: must have at least 8 characters", key)
		}
	}
}
