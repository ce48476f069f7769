package ipmi

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/options"
)

// These limits come from IPMI 2.0. RAKP message 1 has 16 bytes for the user name (section 13.20),
// and a password has up to 20 bytes (section 22.30).
const (
	maxUserBytes     = 16
	maxPasswordBytes = 20
)

// Config describes the BMC of one machine.
type Config struct {
	Name     string // Name identifies the device in evidence. The default is Address.
	Address  string // Address has the form host[:port]. The default port is 623.
	Username string
	Password string
	// GUID optionally pins the identity of the machine, as returned by Get System GUID. Vendors use
	// three different byte orders, and any of them matches.
	GUID string
	// CipherSuites lists the cipher suites to try, in order. Only 17 (SHA-256) and 3 (SHA-1) are
	// allowed, because they authenticate and encrypt every message. The default is 17, then 3.
	CipherSuites []int
	// Privilege is the privilege level to request. The default, "operator", is sufficient for
	// Chassis Control. Use "administrator" for BMCs that require more.
	Privilege string

	CallTimeout time.Duration // CallTimeout limits one request, including its resend. The default is 5 s.
	// ResendInterval is the time after which an unanswered request is sent once more. The default
	// is 1.5 s.
	ResendInterval time.Duration
}

// Open creates a device from textual settings, which README.md lists. It does no I/O. The returned
// error reports all invalid settings at once.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("ipmi", settings, &c, New, options.Fields{
		"name": &c.Name, "address": &c.Address, "user": &c.Username, "password": &c.Password, "guid": &c.GUID,
		"privilege": &c.Privilege, "cipher_suites": options.ParseInto(&c.CipherSuites, parseCipherSuites),
		"call_timeout": &c.CallTimeout, "resend_interval": &c.ResendInterval,
	})
}

func parseCipherSuites(value string) ([]int, error) {
	suites, err := options.ParseInts(value)
	if err != nil {
		err = fmt.Errorf("%w. Use a list such as 17,3", err)
	}
	return suites, err
}

// New validates the configuration, applies the defaults and creates a device. It does no I/O. The
// returned error reports all invalid settings at once.
func New(c Config) (*Device, error) {
	problems := options.Errors{Driver: "ipmi"}

	address, err := normalizeAddress(c.Address)
	if err != nil {
		problems.Add("address: %w", err)
	}
	if c.Username == "" || c.Password == "" {
		problems.Add("the settings `user` and `password` are required")
	}
	if len(c.Username) > maxUserBytes {
		problems.Add("user: IPMI allows at most %d bytes", maxUserBytes)
	}
	if len(c.Password) > maxPasswordBytes {
		problems.Add("password: IPMI allows at most %d bytes", maxPasswordBytes)
	}
	guid, err := parseGUID(c.GUID)
	if err != nil {
		problems.Add("guid: %w", err)
	}
	if len(c.CipherSuites) == 0 {
		c.CipherSuites = []int{17, 3}
	}
	for _, suite := range c.CipherSuites {
		if _, ok := allowedSuites[suite]; !ok {
			problems.Add("cipher_suites: cipher suite %d is not allowed. "+
				"Use 17 or 3, which authenticate and encrypt every message", suite)
		}
	}
	privilege, ok := map[string]types.PrivilegeLevel{
		"":              types.PrivilegeLevelOperator,
		"operator":      types.PrivilegeLevelOperator,
		"administrator": types.PrivilegeLevelAdministrator,
	}[c.Privilege]
	if !ok {
		problems.Add("privilege: the value must be `operator` or `administrator`, not %q", c.Privilege)
	}
	if err := problems.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, c.Address)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	c.ResendInterval = cmp.Or(c.ResendInterval, 1500*time.Millisecond)
	return &Device{config: c, address: address, guid: guid, privilege: privilege}, nil
}

// normalizeAddress validates a host[:port] address and returns it as host:port, with the IPMI port
// 623 as the default.
func normalizeAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), "623"
	}
	portNumber, err := strconv.Atoi(port)
	isValidPort := err == nil && portNumber >= 1 && portNumber <= 65535
	isValidHost := host != "" && !strings.ContainsAny(host, "/@ ")
	if !isValidHost || !isValidPort {
		return "", fmt.Errorf("%q is not of the form host[:port]", address)
	}
	return net.JoinHostPort(host, port), nil
}

// parseGUID decodes 32 hexadecimal digits, with or without dashes. It returns nil for an empty
// string.
func parseGUID(s string) ([]byte, error) {
	if s == "" {
		return nil, nil
	}
	guid, err := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if err != nil || len(guid) != 16 {
		return nil, errors.New("the value must be 32 hexadecimal digits. Get it from `ipmitool mc guid`")
	}
	return guid, nil
}
