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

// This file restricts the addresses of fence devices, which come from the configuration. Without a
// restriction, any user who may change the configuration could make the witnesses connect, with
// their own credentials and from their own network position, to their own ports or to the metadata
// service of a cloud.

// metadataAddresses lists the addresses at which clouds serve secrets to their machines, in
// addition to the link-local ones.
var metadataAddresses = []netip.Addr{
	netip.MustParseAddr("fd00:ec2::254"),   // AWS
	netip.MustParseAddr("100.100.100.200"), // Alibaba Cloud
	netip.MustParseAddr("168.63.129.16"),   // Azure
	netip.MustParseAddr("192.0.0.192"),     // Oracle Cloud
}

// remoteOnlyKey is the context key that [WithRemoteOnly] sets.
type remoteOnlyKey struct{}

// WithRemoteOnly returns a context in which drivers refuse to connect to an address of this
// machine, or to a loopback, link-local or cloud metadata address.
func WithRemoteOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, remoteOnlyKey{}, true)
}

// IsRemoteOnly reports whether ctx comes from [WithRemoteOnly].
func IsRemoteOnly(ctx context.Context) bool { return ctx.Value(remoteOnlyKey{}) != nil }

// CheckRemoteIP returns an [ErrPermanent] if a fence device must not be at an address, because the
// address is local, link-local, multicast or that of a cloud metadata service. It checks the
// addresses that this machine has at the time of the call.
func CheckRemoteIP(ip netip.Addr) error {
	ip = ip.Unmap().WithZone("")
	description := ""
	switch {
	case ip.IsLoopback(), ip.IsUnspecified():
		description = "a local address"
	case isMetadataAddress(ip):
		description = "a link-local or cloud metadata address"
	case ip.IsMulticast():
		description = "a multicast address"
	case isOwnAddress(ip):
		description = "an address of this witness"
	default:
		return nil
	}
	return addressError(fmt.Sprintf("%s is %s. To allow a fence device at this address, set `fencing: {allow_local: "+
		"true}` in witnessd.yaml", ip, description))
}

// addressError is an [ErrPermanent] whose text omits that marker, because it also reaches users
// through code that does not remove the marker.
type addressError string

func (e addressError) Error() string { return string(e) }

func (addressError) Unwrap() error { return ErrPermanent }

// isMetadataAddress reports whether a cloud metadata service, which serves secrets, may be at ip.
func isMetadataAddress(ip netip.Addr) bool {
	isLinkLocal := ip.IsLinkLocalUnicast() || ip.IsLinkLocalMulticast() || ip.IsInterfaceLocalMulticast()
	return isLinkLocal || slices.Contains(metadataAddresses, ip)
}

// DenyMetadataAddresses is a net.Dialer.ControlContext function that refuses link-local and cloud
// metadata addresses. It is meant for health checks, which may connect to this machine. Even a
// check that only reports whether a response contains some text could be used to read the secrets
// of a cloud.
func DenyMetadataAddresses(_ context.Context, _, address string, _ syscall.RawConn) error {
	if ap, err := netip.ParseAddrPort(address); err == nil && isMetadataAddress(ap.Addr().Unmap().WithZone("")) {
		return fmt.Errorf("the connection is not allowed. %s is a link-local or cloud metadata address", ap.Addr())
	}
	return nil
}

// isOwnAddress reports whether a network interface of this machine has the address. It returns
// false if the interfaces cannot be listed.
func isOwnAddress(ip netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Unmap() == ip
	})
}

// CheckAddress applies [CheckRemoteIP] to an address from the configuration, which is a URL, an IP
// address or a name, with or without a port. It refuses localhost, but does not resolve other
// names. Their addresses are checked at every connection instead.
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

// ResolveAndCheckAddress resolves an address and applies [CheckRemoteIP] to every result. It is
// meant for devices that an external program connects to. It checks nothing unless ctx comes from
// [WithRemoteOnly].
func ResolveAndCheckAddress(ctx context.Context, address string) error {
	if !IsRemoteOnly(ctx) {
		return nil
	}
	if err := CheckAddress(address); err != nil {
		return err
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", address)
	if err != nil {
		return nil // The external program will report the failed lookup.
	}
	for _, ip := range found {
		if err := CheckRemoteIP(ip); err != nil {
			return err
		}
	}
	return nil
}

// NewDialer returns the dialer with which drivers connect to their devices. It applies
// [DialControl] to the address that a name has at the moment of the connection, so a name cannot
// pass the check and then change.
func NewDialer(timeout time.Duration) *net.Dialer {
	return &net.Dialer{Timeout: timeout, ControlContext: DialControl}
}

// DialControl is a net.Dialer.ControlContext function that applies [CheckRemoteIP] if ctx comes
// from [WithRemoteOnly]. Drivers pass it to libraries that open their own connections.
func DialControl(ctx context.Context, _, address string, _ syscall.RawConn) error {
	if !IsRemoteOnly(ctx) {
		return nil
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return addressError(fmt.Sprintf("%q is not a valid address", address))
	}
	return CheckRemoteIP(ap.Addr())
}
