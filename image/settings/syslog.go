package settings

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
)

// SyslogServer is a remote syslog server that receives a copy of the console output.
type SyslogServer struct {
	Protocol string // Protocol is udp, tcp or tls.
	Address  string // Address has the form host:port.
	// CertificateSHA256 is the fingerprint of the server's certificate or of its CA. It is set only
	// for tls.
	CertificateSHA256 [sha256.Size]byte
}

// defaultSyslogPorts has the default port of each protocol: RFC 5426 for UDP, RFC 5425 for TLS, and
// the customary port for TCP.
var defaultSyslogPorts = map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}

// ParseSyslogServer parses the syslog setting, such as "udp 10.0.1.5" or "tcp
// siem.example.org:1514". The protocol tls also requires the SHA-256 fingerprint of the server's
// certificate or of its CA: "tls siem:6514 8F0A…". An address without a port gets the default port
// of the protocol.
func ParseSyslogServer(text string) (*SyslogServer, error) {
	fields := strings.Fields(text)
	if len(fields) < 2 || defaultSyslogPorts[fields[0]] == "" {
		return nil, errors.New("specify the protocol (udp, tcp or tls) and the address, for example `udp 10.0.1.5`")
	}
	server := &SyslogServer{Protocol: fields[0], Address: fields[1]}
	if host, port, err := net.SplitHostPort(server.Address); err != nil {
		server.Address = net.JoinHostPort(strings.Trim(server.Address, "[]"), defaultSyslogPorts[server.Protocol])
	} else if host == "" || port == "" {
		return nil, fmt.Errorf("%q is not a valid address. Use a form such as 10.0.1.5:514", fields[1])
	}
	if server.Protocol != "tls" {
		if len(fields) > 2 {
			return nil, fmt.Errorf("unexpected %q after the address. "+
				"Write a port as HOST:PORT. If you meant a certificate fingerprint, use the protocol `tls`",
				strings.Join(fields[2:], " "))
		}
		return server, nil
	}
	sum, err := hex.DecodeString(strings.ReplaceAll(strings.Join(fields[2:], ""), ":", ""))
	if err != nil || len(sum) != sha256.Size {
		return nil, errors.New("the protocol `tls` requires a fingerprint after the address. Use the SHA-256 " +
			"fingerprint of the syslog server's certificate. Print it with `openssl x509 -noout -fingerprint -sha256 " +
			"-in FILE`")
	}
	copy(server.CertificateSHA256[:], sum)
	return server, nil
}
