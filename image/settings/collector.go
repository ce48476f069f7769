package settings

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
)

// SyslogServer is a syslog server that gets the lines of the console.
type SyslogServer struct {
	Protocol          string // udp, tcp or tls
	Address           string // host:port
	CertificateSHA256 [sha256.Size]byte
}

// collectorPorts are those of RFC 5426, RFC 5425, and what everybody uses for TCP.
var collectorPorts = map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}

// ParseSyslogServer reads "udp 10.0.1.5", "tcp siem.example.org:1514" or, with the
// SHA-256 of the collector's certificate or of its authority's, "tls siem:6514 8F0A…".
func ParseSyslogServer(text string) (*SyslogServer, error) {
	words := strings.Fields(text)
	if len(words) < 2 || collectorPorts[words[0]] == "" {
		return nil, errors.New("specify the protocol (udp, tcp or tls) and the address, for example `udp 10.0.1.5`")
	}
	c := &SyslogServer{Protocol: words[0], Address: words[1]}
	if host, port, err := net.SplitHostPort(c.Address); err != nil {
		c.Address = net.JoinHostPort(strings.Trim(c.Address, "[]"), collectorPorts[c.Protocol])
	} else if host == "" || port == "" {
		return nil, fmt.Errorf("%q is not a valid address. Use a form such as 10.0.1.5:514", words[1])
	}
	if c.Protocol != "tls" {
		if len(words) > 2 {
			return nil, fmt.Errorf("unexpected %q after the address. Only tls accepts a certificate fingerprint", strings.Join(words[2:], " "))
		}
		return c, nil
	}
	sum, err := hex.DecodeString(strings.ReplaceAll(strings.Join(words[2:], ""), ":", ""))
	if err != nil || len(sum) != sha256.Size {
		return nil, errors.New("tls requires the SHA-256 fingerprint of the syslog server's certificate after the address. " +
			"Print it with `openssl x509 -noout -fingerprint -sha256 -in FILE`")
	}
	copy(c.CertificateSHA256[:], sum)
	return c, nil
}
