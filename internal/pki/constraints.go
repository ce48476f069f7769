package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// ownDomain is the parent of the DNS name that every witness certificate has. It never resolves.
// Without any DNS name, OpenSSL and NSS would check the common name against the constraints.
const ownDomain = "quorate.invalid"

// addConstraints limits a CA template to TLS, and to the permitted DNS domains and IP ranges, so
// that an attacker with the CA key cannot impersonate other servers. If no range is given, IP
// addresses are not limited, because later witnesses can have any address.
//
// URIs are not constrained. Chromium 148 rejects a server certificate that contains a URI, as those
// of witnesses do, with ERR_CERT_INVALID if its CA has a critical constraint for URIs.
func addConstraints(root *x509.Certificate, permitted []string) error {
	root.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	root.PermittedDNSDomainsCritical = true
	root.PermittedDNSDomains = []string{ownDomain, "localhost"}
	var errs []error
	for _, name := range permitted {
		if _, network, err := net.ParseCIDR(name); err == nil {
			root.PermittedIPRanges = append(root.PermittedIPRanges, network)
			continue
		}
		if CheckName("domain", name) != nil || net.ParseIP(name) != nil {
			errs = append(errs,
				fmt.Errorf("the CA cannot be restricted to %q, which is neither a DNS domain nor an IP range. "+
					"Specify a domain such as example.com, or a range such as 10.0.0.0/8", name))
		}
		if !slices.Contains(root.PermittedDNSDomains, name) {
			root.PermittedDNSDomains = append(root.PermittedDNSDomains, name)
		}
	}
	return errors.Join(errs...)
}

// DefaultDomain returns the domain to permit for the address of a witness, so that later witnesses
// can have names in the same domain. That is the parent domain, unless the parent is a top-level
// domain or missing, in which case it is the address itself. For an IP address it returns false.
func DefaultDomain(address string) (string, bool) {
	if _, parent, _ := strings.Cut(address, "."); strings.Contains(parent, ".") {
		return parent, net.ParseIP(address) == nil
	}
	return address, net.ParseIP(address) == nil
}

// checkPermitted returns an error if the address violates the name constraints of the CA, because
// clients would reject such a certificate.
func (a *CA) checkPermitted(address string) error {
	if ip := net.ParseIP(address); ip != nil {
		ranges := a.Cert.PermittedIPRanges
		if len(ranges) == 0 || slices.ContainsFunc(ranges, func(r *net.IPNet) bool { return r.Contains(ip) }) {
			return nil
		}
		return fmt.Errorf("cannot issue a certificate for %s. The CA permits only the IP ranges %v. "+
			"Use an address in those ranges, or replace the CA (docs/guides/certificates.md)", address, ranges)
	}
	domains := a.Cert.PermittedDNSDomains
	contains := func(domain string) bool {
		return strings.HasSuffix(strings.ToLower("."+address), strings.ToLower("."+domain))
	}
	if len(domains) == 0 || slices.ContainsFunc(domains, contains) {
		return nil
	}
	return fmt.Errorf("cannot issue a certificate for %s. The CA permits only the domains %s. Use a name in a "+
		"permitted domain or an IP address, or replace the CA (docs/guides/certificates.md)",
		address, strings.Join(domains, ", "))
}

// QdeviceRoot returns a root certificate with the same name and key but without name constraints,
// for the NSS database of corosync-qdevice only. NSS checks the fixed common name "Qnetd Server"
// against DNS constraints, and no valid constraint can permit a name that contains a space
// (NSS 3.87.1, findings/nss-name-constraints-qnetd.sh).
func (a *CA) QdeviceRoot(now time.Time) (*x509.Certificate, error) {
	return a.signTemplate(&x509.Certificate{
		RawSubject: a.Cert.RawSubject, SubjectKeyId: a.Cert.SubjectKeyId, URIs: a.Cert.URIs, NotAfter: a.Cert.NotAfter,
		IsCA: true, MaxPathLenZero: true, KeyUsage: a.Cert.KeyUsage, ExtKeyUsage: a.Cert.ExtKeyUsage,
	}, a.Cert.PublicKey, now)
}
