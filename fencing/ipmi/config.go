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

// Limits of IPMI 2.0: RAKP message 1 has 16 bytes for the name (13.20), a password has up to 20 (22.30).
const (
	maxUser     = 16
	maxPassword = 20
)

// Config describes the BMC of one machine.
type Config struct {
	Name     string // in evidence; default: Address
	Address  string // host[:port]; the port is 623 by default
	Username string
	Password string
	// GUID of the machine (Get System GUID). Byte orders differ between vendors: it matches in any of the three in use.
	GUID string
	// CipherSuites to try, in order: 17 (SHA-256) and 3 (SHA-1) authenticate and encrypt every message. Others are refused.
	CipherSuites []int
	// Privilege to ask for: operator (default) is what Chassis Control needs; administrator for BMCs that want more.
	Privilege string

	CallTimeout    time.Duration // one request with its repetition; default 5 s
	ResendInterval time.Duration // a request without an answer is repeated once after this; default 1.5 s
}

// Open makes a device from textual settings. It does no I/O. Its error reports every fault at once; README.md lists the
// settings.
func Open(settings map[string]string) (fencing.Device, error) {
	var c Config
	return fencing.Open("ipmi", settings, &c, New, options.Fields{
		"name": &c.Name, "address": &c.Address, "user": &c.Username, "password": &c.Password, "guid": &c.GUID,
		"privilege": &c.Privilege, "cipher_suites": options.ParseInto(&c.CipherSuites, parseSuites),
		"call_timeout": &c.CallTimeout, "resend_interval": &c.ResendInterval,
	})
}

func parseSuites(value string) ([]int, error) {
	suites, err := options.ParseInts(value)
	if err != nil {
		err = fmt.Errorf("%w. Use a list such as 17,3", err)
	}
	return suites, err
}

// New makes a device. It does no I/O. Its error reports every fault at once.
func New(c Config) (*Device, error) {
	faults := options.Errors{Driver: "ipmi"}

	address, err := withPort(c.Address)
	if err != nil {
		faults.Add("address: %w", err)
	}
	if c.Username == "" || c.Password == "" {
		faults.Add("the settings `user` and `password` are required")
	}
	if len(c.Username) > maxUser {
		faults.Add("user: IPMI allows at most %d bytes", maxUser)
	}
	if len(c.Password) > maxPassword {
		faults.Add("password: IPMI allows at most %d bytes", maxPassword)
	}
	guid, err := parseGUID(c.GUID)
	if err != nil {
		faults.Add("guid: %w", err)
	}
	if len(c.CipherSuites) == 0 {
		c.CipherSuites = []int{17, 3}
	}
	for _, suite := range c.CipherSuites {
		if _, ok := suites[suite]; !ok {
			faults.Add("cipher_suites: cipher suite %d is not allowed. Use 17 or 3, which authenticate and encrypt every message", suite)
		}
	}
	privilege, ok := map[string]types.PrivilegeLevel{
		"": types.PrivilegeLevelOperator, "operator": types.PrivilegeLevelOperator, "administrator": types.PrivilegeLevelAdministrator,
	}[c.Privilege]
	if !ok {
		faults.Add("privilege: must be operator or administrator, not %q", c.Privilege)
	}
	if err := faults.Err(); err != nil {
		return nil, err
	}
	c.Name = cmp.Or(c.Name, c.Address)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	c.ResendInterval = cmp.Or(c.ResendInterval, 1500*time.Millisecond)
	return &Device{config: c, address: address, guid: guid, privilege: privilege}, nil
}

func withPort(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), "623"
	}
	if n, err := strconv.Atoi(port); host == "" || err != nil || n < 1 || n > 65535 || strings.ContainsAny(host, "/@ ") {
		return "", fmt.Errorf("%q is not of the form host[:port]", address)
	}
	return net.JoinHostPort(host, port), nil
}

// parseGUID reads 32 hexadecimal digits with or without dashes; nil if there are none.
func parseGUID(s string) ([]byte, error) {
	if s == "" {
		return nil, nil
	}
	guid, err := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if err != nil || len(guid) != 16 {
		return nil, errors.New("must be 32 hexadecimal digits, as shown by `ipmitool mc guid`")
	}
	return guid, nil
}
