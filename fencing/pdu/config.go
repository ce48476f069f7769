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
	Name    string // in evidence; default: address and outlets
	Address string // host[:port]; default port 161
	Model   string // a row of the table, or "custom"
	Outlets string // comma-separated, as the model numbers them
	SysName string // must match the PDU's sysName exactly, or nothing is sent; empty: not checked

	Version      string // "3" (default), "2c" or "1"
	Community    string // of versions 1 and 2c
	Username     string // the rest is for version 3, always with authentication and privacy
	AuthProtocol string // default SHA
	AuthPassword string
	PrivProtocol string // default AES
	PrivPassword string
	Context      string

	// Custom describes a PDU that is not in the table; only with Model custom.
	Custom CustomModel

	Timeout     time.Duration // until a request is sent again, and until a Set counts as unanswered; default 1 s
	CallTimeout time.Duration // one reading or one command with all of its requests; default 5 s
	Linger      time.Duration // fencing.Timing.Linger: longer than an outlet is off in a reboot by this PDU; default 20 s
}

// CustomModel is the operator's own row. OIDs are columns: the outlet's index is appended. Values are what is written and what
// is read as off and on; every other value read is unknown.
type CustomModel struct {
	ObjectID                               string // sysObjectID
	OffOID, OnOID, StatusOID               string // OnOID: default OffOID
	OffValue, OnValue, StatusOff, StatusOn *int
	// Off counts only while OnlyIfOID has this value: no command waits, or the relay obeys. Empty: not read.
	OnlyIfOID   string
	OnlyIfValue *int
}

const customModel = "custom"

var (
	versions  = map[string]gosnmp.SnmpVersion{"1": gosnmp.Version1, "2c": gosnmp.Version2c, "3": gosnmp.Version3}
	authKinds = map[string]gosnmp.SnmpV3AuthProtocol{
		"SHA": gosnmp.SHA, "SHA-224": gosnmp.SHA224, "SHA-256": gosnmp.SHA256, "SHA-384": gosnmp.SHA384, "SHA-512": gosnmp.SHA512,
	}
	// AES-192 and AES-256 need longer keys than SHA gives, and two ways of extending them are in use: Blumenthal's
	// (draft-blumenthal-aes-usm-04; net-snmp's) and, with a C, Reeder's (draft-reeder-snmpv3-usm-3desede; Cisco's).
	privKinds = map[string]gosnmp.SnmpV3PrivProtocol{
		"AES": gosnmp.AES, "AES-192": gosnmp.AES192, "AES-256": gosnmp.AES256, "AES-192-C": gosnmp.AES192C, "AES-256-C": gosnmp.AES256C,
	}
)

// Open makes a device from textual settings, as they stand in configuration. It does no I/O. Its error reports every fault
// at once; README.md lists the settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	number := func(to **int) any { return options.ParseInto(to, parseNumber) }
	return fencing.Open("pdu", settings, &c, New, options.Fields{
		"name": &c.Name, "address": &c.Address, "model": &c.Model, "outlets": &c.Outlets, "sysname": &c.SysName,
		"version": &c.Version, "community": &c.Community, "user": &c.Username, "context": &c.Context,
		"auth_protocol": &c.AuthProtocol, "auth_password": &c.AuthPassword,
		"priv_protocol": &c.PrivProtocol, "priv_password": &c.PrivPassword,
		"timeout": &c.Timeout, "call_timeout": &c.CallTimeout, "confirm_off_time": &c.Linger,

		"object_id": &c.Custom.ObjectID, "off_oid": &c.Custom.OffOID, "on_oid": &c.Custom.OnOID, "status_oid": &c.Custom.StatusOID,
		"off_value": number(&c.Custom.OffValue), "on_value": number(&c.Custom.OnValue),
		"status_off": number(&c.Custom.StatusOff), "status_on": number(&c.Custom.StatusOn),
		"only_if_oid": &c.Custom.OnlyIfOID, "only_if_value": number(&c.Custom.OnlyIfValue),
	})
}

func parseNumber(value string) (*int, error) {
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		err = fmt.Errorf("%q is not a whole number", value)
	}
	return new(int(n)), err
}

// New makes a device. It does no I/O. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	faults := &faultList{options.Errors{Driver: "pdu"}}
	host, port := faults.address(c.Address)
	rows := faults.rows(&c)
	outlets := faults.outlets(rows, c.Outlets)
	faults.access(&c)
	c.Timeout = cmp.Or(c.Timeout, time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	if err := faults.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, fmt.Sprintf("%s outlet %s", c.Address, join(outlets)))
	return &Device{config: c, host: host, port: port, forms: rows, outlets: outlets}, nil
}

func join(outlets []outlet) string {
	var list []string
	for _, o := range outlets {
		list = append(list, o.name)
	}
	return strings.Join(list, ", ")
}

// faultList has the checks of the settings as its methods.
type faultList struct{ options.Errors }

func (f *faultList) address(text string) (host string, port uint16) {
	host, service, err := net.SplitHostPort(text)
	if err != nil { // no port
		host, service = strings.Trim(text, "[]"), "161"
	}
	number, err := strconv.ParseUint(service, 10, 16)
	if err != nil || number == 0 || host == "" || strings.ContainsAny(host, "/ @") {
		f.Add("address: %q is not of the form host[:port]. Do not include a URL scheme", text)
	}
	return host, uint16(number)
}

// rows returns the model's forms.
func (f *faultList) rows(c *Config) []*model {
	if c.Model == customModel {
		return []*model{f.custom(&c.Custom)}
	}
	if c.Custom != (CustomModel{}) {
		f.Add("`object_id`, `off_oid`, `on_oid`, `status_oid` and the related value settings are allowed only with `model: custom`")
	}
	if list := forms(c.Model); list != nil {
		return list
	}
	var known []string
	for _, m := range models {
		known = append(known, m.name)
	}
	f.Add("model: %q is unknown. Use one of %s, custom", c.Model, strings.Join(slices.Compact(slices.Sorted(slices.Values(known))), ", "))
	return nil
}

func (f *faultList) outlets(forms []*model, text string) []outlet {
	var list []outlet
	if strings.TrimSpace(text) == "" {
		f.Add("outlets: this setting is required. List every outlet of this PDU that powers the host. " +
			"If you omit an outlet, the host keeps running when it is fenced")
		return nil
	}
	if forms == nil {
		return nil
	}
	for part := range strings.SplitSeq(text, ",") {
		o, err := forms[0].parseOutlet(part) // all forms number them alike
		switch {
		case err != nil:
			f.Add("outlets: %v", err)
		case slices.ContainsFunc(list, func(other outlet) bool { return slices.Equal(o.index, other.index) }):
			f.Add("outlets: %s is listed twice", o.name)
		default:
			list = append(list, o)
		}
	}
	if len(list) > fencing.MaxParts {
		f.Add("outlets: %d outlets are listed, but the limit is %d", len(list), fencing.MaxParts)
	}
	return list
}

// access checks how the PDU is logged in to.
func (f *faultList) access(c *Config) {
	c.Version = cmp.Or(c.Version, "3")
	if _, ok := versions[c.Version]; !ok {
		f.Add("version: must be 3, 2c or 1, not %q", c.Version)
		return
	}
	if c.Version != "3" {
		if c.Community == "" {
			f.Add("community: SNMP version %s requires the write community", c.Version)
		}
		if c.Username+c.AuthProtocol+c.AuthPassword+c.PrivProtocol+c.PrivPassword+c.Context != "" {
			f.Add("`user`, `auth_*`, `priv_*` and `context` apply only to SNMP version 3, but `version` is %s", c.Version)
		}
		return
	}
	if c.Community != "" {
		f.Add("`community` applies only to SNMP versions 1 and 2c, but `version` is 3")
	}
	if c.Username == "" {
		f.Add("user: this setting is required for SNMP version 3")
	}
	c.AuthProtocol = cmp.Or(c.AuthProtocol, "SHA")
	c.PrivProtocol = cmp.Or(c.PrivProtocol, "AES")
	if _, ok := authKinds[c.AuthProtocol]; !ok {
		f.Add("auth_protocol: %q is not one of %s", c.AuthProtocol, strings.Join(slices.Sorted(maps.Keys(authKinds)), ", "))
	}
	if _, ok := privKinds[c.PrivProtocol]; !ok {
		f.Add("priv_protocol: %q is not one of %s", c.PrivProtocol, strings.Join(slices.Sorted(maps.Keys(privKinds)), ", "))
	}
	for key, value := range map[string]string{"auth_password": c.AuthPassword, "priv_password": c.PrivPassword} {
		if len(value) < 8 { // RFC 3414, section 11.2
			f.Add("%s: must have at least 8 characters", key)
		}
	}
}
