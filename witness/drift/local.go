package drift

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// FileFingerprint returns the [Fingerprint] of a file's content. It returns "" for an empty path,
// and "unreadable" if the file cannot be read. Witnesses use it to compare their key files without
// revealing the keys.
func FileFingerprint(path string) string {
	if path == "" {
		return ""
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return "unreadable"
	}
	return Fingerprint(string(raw))
}

// Fingerprint returns the first six bytes of the SHA-256 of text in hexadecimal, so that witnesses
// can compare a secret without sending it.
func Fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}

// listOpenPorts returns the sorted ports of this machine that other machines can reach, such as
// "tcp/8080". It reads the socket tables that proc(5) describes, and skips those that do not exist.
// The list is compared between witnesses, to find a port that is open on only some of them.
func listOpenPorts() []string {
	// These are the hexadecimal socket states of a TCP and of a UDP server.
	const listening, unconnected = "0A", "07"
	var out []string
	for _, table := range []struct{ file, proto, state string }{
		{"tcp", "tcp", listening},
		{"tcp6", "tcp", listening},
		{"udp", "udp", unconnected},
		{"udp6", "udp", unconnected},
	} {
		f, err := os.Open("/proc/self/net/" + table.file)
		if err != nil {
			continue
		}
		for lines := bufio.NewScanner(f); lines.Scan(); {
			fields := strings.Fields(lines.Text())
			if len(fields) < 4 || fields[3] != table.state {
				continue
			}
			addr, hexPort, _ := strings.Cut(fields[1], ":")
			port, err := strconv.ParseUint(hexPort, 16, 16)
			isUDPClient := table.proto == "udp" && port >= firstEphemeralPort
			if err != nil || isLoopback(addr) || isUDPClient {
				continue
			}
			out = append(out, table.proto+"/"+strconv.FormatUint(port, 10))
		}
		_ = f.Close()
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// ListReceiverPorts returns the ports, such as "tcp/9093", that the comma-separated URLs of an alert
// receiver name explicitly. It omits a URL with the IP address of another machine. Host names count
// as local, because a report must not wait for DNS.
func ListReceiverPorts(urls string) (ports []string) {
	for _, text := range strings.Fields(strings.ReplaceAll(urls, ",", " ")) {
		u, err := url.Parse(text)
		if err != nil || u.Port() == "" {
			continue
		}
		if ip := net.ParseIP(u.Hostname()); ip == nil || isLocalAddress(ip) {
			ports = append(ports, "tcp/"+u.Port())
		}
	}
	return ports
}

// isLocalAddress reports whether a network interface of this machine is known to have the address.
func isLocalAddress(ip net.IP) bool {
	addresses, _ := net.InterfaceAddrs() // After an error, the port is compared like any other.
	return slices.ContainsFunc(addresses, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// firstEphemeralPort is the lowest port that Linux assigns to clients by default. See ip(7).
const firstEphemeralPort = 32768

// isLoopback reports whether a hexadecimal address from a socket table is in 127.0.0.0/8 or is ::1.
// proc(5) prints each 32-bit word in host byte order, which this function assumes to be
// little-endian.
func isLoopback(hexAddr string) bool {
	return strings.HasSuffix(hexAddr, "7F") && len(hexAddr) == 8 || hexAddr == "00000000000000000000000001000000"
}

// ipAddressPattern matches IPv4 and IPv6 addresses. Addresses differ between sites, so firewall
// rules that differ only in them count as equal.
var ipAddressPattern = regexp.MustCompile(`\b\d{1,3}(\.\d{1,3}){3}\b|\b[0-9a-f]*:[0-9a-f:]+\b`)

// firewallFingerprint returns the line count and a fingerprint of the nftables rules, without their
// addresses. It returns "" if there are no rules, or if this process may not read them. The result
// is compared between witnesses, to find one whose firewall differs.
func firewallFingerprint(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "nft", "--stateless", "list", "ruleset").Output()
	if err != nil || len(out) == 0 {
		return ""
	}
	rules := string(out)
	withoutAddresses := ipAddressPattern.ReplaceAllString(rules, "address")
	return fmt.Sprintf("%d lines (%s)", strings.Count(rules, "\n"), Fingerprint(withoutAddresses))
}

// CertificateExpiries returns when the first certificate in each PEM file expires, ordered by name.
// files maps the name of a setting to its path. Files without a readable certificate are skipped.
func CertificateExpiries(files map[string]string) (out []CertificateExpiry) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		raw, _ := os.ReadFile(files[name]) // An unreadable file was already reported at startup.
		if block, _ := pem.Decode(raw); block != nil {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				out = append(out, CertificateExpiry{Name: name, NotAfter: cert.NotAfter})
			}
		}
	}
	return out
}
