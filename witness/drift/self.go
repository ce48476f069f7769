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
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// FileFingerprint stands for the content of a file.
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

// Fingerprint stands for a text that may be secret.
func Fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}

// openSockets returns the ports of this machine that others can reach, as
// proc(5) tells them; none where there is no such file.
func openSockets() []string {
	const listening, unconnected = "0A", "07"
	var out []string
	for _, table := range []struct{ file, proto, state string }{
		{"tcp", "tcp", listening}, {"tcp6", "tcp", listening}, {"udp", "udp", unconnected}, {"udp6", "udp", unconnected},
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
			if err != nil || loopback(addr) || table.proto == "udp" && port >= firstEphemeral {
				continue
			}
			out = append(out, table.proto+"/"+strconv.FormatUint(port, 10))
		}
		_ = f.Close()
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// firstEphemeral is where Linux begins to choose ports for clients, ip(7).
const firstEphemeral = 32768

// loopback reads an address in the byte order of proc(5): words of the host.
func loopback(hexAddr string) bool {
	return strings.HasSuffix(hexAddr, "7F") && len(hexAddr) == 8 || hexAddr == "00000000000000000000000001000000"
}

// addresses differ between sites, and rules that differ in them only are alike.
var addresses = regexp.MustCompile(`\b\d{1,3}(\.\d{1,3}){3}\b|\b[0-9a-f]*:[0-9a-f:]+\b`)

// firewall is a fingerprint of the rules of nftables, or "" if this process may
// not read them or there are none.
func firewall(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "nft", "--stateless", "list", "ruleset").Output()
	if err != nil || len(out) == 0 {
		return ""
	}
	return fmt.Sprintf("%d lines (%s)", strings.Count(string(out), "\n"), Fingerprint(addresses.ReplaceAllString(string(out), "address")))
}

// CertificateExpiries returns when certificates end, given their files by the settings that name them.
func CertificateExpiries(files map[string]string) (out []CertificateExpiry) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		raw, _ := os.ReadFile(files[name]) // its faults were told at the start
		if block, _ := pem.Decode(raw); block != nil {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				out = append(out, CertificateExpiry{Name: name, NotAfter: cert.NotAfter})
			}
		}
	}
	return out
}
