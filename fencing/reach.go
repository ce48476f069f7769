package fencing

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Where a device is stands in the declared configuration. Without a limit, whoever
// may change that could make the witnesses talk, with their own credentials and
// from their own place, to their own ports or to the metadata service of a cloud.

// services are addresses at which clouds give machines their secrets, beside the
// link-local ones.
var services = []netip.Addr{
	netip.MustParseAddr("fd00:ec2::254"),   // AWS
	netip.MustParseAddr("100.100.100.200"), // Alibaba Cloud
	netip.MustParseAddr("168.63.129.16"),   // Azure
	netip.MustParseAddr("192.0.0.192"),     // Oracle Cloud
}

type localKey struct{}

// WithRemoteOnly returns a context in which devices are not reached at addresses of
// this machine, nor at loopback, link-local and metadata addresses.
func WithRemoteOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, localKey{}, true)
}

// CheckRemoteIP returns why no device can be at an address, or nil. It looks at the
// addresses of this machine as they are now.
func CheckRemoteIP(ip netip.Addr) error {
	ip = ip.Unmap().WithZone("")
	what := ""
	switch {
	case ip.IsLoopback(), ip.IsUnspecified():
		what = "a local address"
	case givesSecrets(ip):
		what = "a link-local or cloud metadata address"
	case ip.IsMulticast():
		what = "a multicast address"
	case ownAddress(ip):
		what = "an address of this witness"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s is %s. A fence device at this address requires `fencing: {allow_local: true}` in witnessd.yaml",
		ErrPermanent, ip, what)
}

func givesSecrets(ip netip.Addr) bool {
	return ip.IsLinkLocalUnicast() || ip.IsLinkLocalMulticast() || ip.IsInterfaceLocalMulticast() || slices.Contains(services, ip)
}

// DenyMetadataAddresses is for what only looks whether a service is there, which may be on this
// machine (net.Dialer.ControlContext): by what is found in an answer, and what is
// not, the secrets of a cloud could be read as well.
func DenyMetadataAddresses(_ context.Context, _, address string, _ syscall.RawConn) error {
	if ap, err := netip.ParseAddrPort(address); err == nil && givesSecrets(ap.Addr().Unmap().WithZone("")) {
		return fmt.Errorf("connections to %s are not allowed because it is a link-local or cloud metadata address", ap.Addr())
	}
	return nil
}

func ownAddress(ip netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == ip
	})
}

// CheckAddress is CheckRemoteIP for what a configuration says: a URL, an address or
// a name, with or without a port. Names are not looked up: what they mean is
// judged whenever a device is reached.
func CheckAddress(text string) error {
	if _, rest, found := strings.Cut(text, "://"); found {
		text, _, _ = strings.Cut(rest, "/")
	}
	text = text[strings.LastIndexByte(text, '@')+1:]
	if h, _, err := net.SplitHostPort(text); err == nil {
		text = h
	}
	text = strings.ToLower(strings.Trim(text, "[]."))
	if text == "localhost" || strings.HasSuffix(text, ".localhost") {
		return CheckRemoteIP(netip.IPv6Loopback())
	}
	if ip, err := netip.ParseAddr(text); err == nil {
		return CheckRemoteIP(ip)
	}
	return nil
}

// ResolveAndCheckAddress looks an address up and judges all that it means, for devices that
// another program reaches.
func ResolveAndCheckAddress(ctx context.Context, address string) error {
	if ctx.Value(localKey{}) == nil {
		return nil
	}
	if err := CheckAddress(address); err != nil {
		return err
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", address)
	if err != nil {
		return nil // the program will say so
	}
	for _, ip := range found {
		if err := CheckRemoteIP(ip); err != nil {
			return err
		}
	}
	return nil
}

// NewDialer returns what drivers reach their devices with. It judges the address that
// a name means at the moment of the connection, whatever it meant before.
func NewDialer(timeout time.Duration) *net.Dialer {
	return &net.Dialer{Timeout: timeout, ControlContext: DialControl}
}

// DialControl is for libraries that connect by themselves (net.Dialer.ControlContext).
func DialControl(ctx context.Context, _, address string, _ syscall.RawConn) error {
	if ctx.Value(localKey{}) == nil {
		return nil
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("%w: %q is not a valid address", ErrPermanent, address)
	}
	return CheckRemoteIP(ap.Addr())
}
