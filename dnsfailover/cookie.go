package dnsfailover

import (
	"crypto/rand"
	"encoding/binary"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/dchest/siphash"
	"github.com/miekg/dns"
)

// These are the sizes of DNS cookies in bytes (RFC 7873 section 4). The server cookie consists of a
// version, reserved bytes, a timestamp and a hash (RFC 9018 section 4).
const (
	clientCookieSize    = 8
	serverCookieSize    = 16
	minServerCookieSize = 8
	maxServerCookieSize = 32
)

// These limits are in seconds, and come from RFC 9018 section 4.3.
const (
	cookieLifetime = 3600 // A server cookie is valid for an hour.
	cookieMaxSkew  = 300  // Its timestamp may be this far in the future.
)

// secretLifetime is how long one secret is used for new cookies. Cookies of the previous secret
// stay valid until they expire. RFC 7873 section 7.1 allows at most 36 days.
const secretLifetime = 24 * time.Hour

// cookieSigner creates and verifies server cookies. A client that returns a valid cookie has
// received a reply at its address, so the address is not spoofed.
type cookieSigner struct {
	secrets atomic.Pointer[[2][2]uint64] // secrets holds the current and the previous secret.
}

func newCookies() *cookieSigner {
	c := &cookieSigner{}
	c.secrets.Store(&[2][2]uint64{newSecret(), newSecret()})
	return c
}

// newSecret returns a random 128-bit SipHash key.
func newSecret() (s [2]uint64) {
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // crypto/rand.Read never fails.
	s[0], s[1] = binary.LittleEndian.Uint64(raw[:8]), binary.LittleEndian.Uint64(raw[8:])
	return s
}

// rotateSecret starts to use a new secret, and keeps the previous one for verification.
func (c *cookieSigner) rotateSecret() {
	c.secrets.Store(&[2][2]uint64{newSecret(), c.secrets.Load()[0]})
}

// hasValidCookieLength reports whether the data of a COOKIE option has a length that RFC 7873
// section 5.2.2 allows. Any other length is a format error.
func hasValidCookieLength(data []byte) bool {
	server := len(data) - clientCookieSize
	return server == 0 || server >= minServerCookieSize && server <= maxServerCookieSize
}

// isValid reports whether the option data contains an unexpired version 1 server cookie that this
// server issued to client. The time now is in Unix seconds. A valid cookie shows that the client's
// address is not spoofed, and exempts the query from the rate limit.
func (c *cookieSigner) isValid(data []byte, client netip.Addr, now uint32) bool {
	if len(data) != clientCookieSize+serverCookieSize || data[8] != 1 {
		return false
	}
	if age := int32(now - binary.BigEndian.Uint32(data[12:])); age > cookieLifetime || age < -cookieMaxSkew {
		return false // The age is computed with serial number arithmetic (RFC 1982).
	}
	want := binary.LittleEndian.Uint64(data[16:])
	for _, secret := range c.secrets.Load() {
		if cookieHash(secret, data[:16], client) == want {
			return true
		}
	}
	return false
}

// writeCookie writes the client cookie from data, followed by a new server cookie for client, into
// dst. The buffer dst must hold 24 bytes.
func (c *cookieSigner) writeCookie(dst, data []byte, client netip.Addr, now uint32) {
	copy(dst, data[:clientCookieSize])
	dst[8] = 1       // Version
	clear(dst[9:12]) // Reserved
	binary.BigEndian.PutUint32(dst[12:], now)
	binary.LittleEndian.PutUint64(dst[16:], cookieHash(c.secrets.Load()[0], dst[:16], client))
}

// cookieHash returns the SipHash-2-4 of head (client cookie, version, reserved bytes and timestamp)
// and the client's address, as RFC 9018 section 4.4 specifies.
func cookieHash(secret [2]uint64, head []byte, client netip.Addr) uint64 {
	var buf [32]byte
	n := copy(buf[:], head[:16])
	if client.Is4() {
		a := client.As4()
		n += copy(buf[n:], a[:])
	} else {
		a := client.As16()
		n += copy(buf[n:], a[:])
	}
	return siphash.Hash(secret[0], secret[1], buf[:n])
}

// findOption returns the first EDNS option with the given code, and whether there is one.
func findOption(opt *dns.OPT, code uint16) (dns.EDNS0, bool) {
	for _, o := range opt.Option {
		if o.Option() == code {
			return o, true
		}
	}
	return nil, false
}
