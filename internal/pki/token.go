package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"strings"
	"time"
)

// JoinToken lets one new witness in, once. It names the authority, so that the new
// witness knows the old ones before it tells them the secret.
type JoinToken struct {
	CAFingerprint [sha256.Size]byte // SHA-256 of the authority's certificate
	Secret        [16]byte
	Issued        time.Time // by the clock of the witness that made it, to the second: it is no earlier now
	Servers       []string  // URLs of witnesses
}

// tokenPrefix has the version of the format.
const tokenPrefix = "qj1."

// NewJoinToken makes a token with a new secret.
func NewJoinToken(authority *x509.Certificate, servers []string) (*JoinToken, error) {
	t := &JoinToken{CAFingerprint: sha256.Sum256(authority.Raw), Issued: time.Unix(time.Now().Unix(), 0).UTC(), Servers: servers}
	_, err := rand.Read(t.Secret[:])
	return t, err
}

// String returns the token as a person hands it over.
func (t *JoinToken) String() string {
	raw := append(append([]byte{}, t.CAFingerprint[:]...), t.Secret[:]...)
	raw = binary.BigEndian.AppendUint64(raw, uint64(t.Issued.Unix()))
	raw = append(raw, strings.Join(t.Servers, ",")...)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(raw, crc32.ChecksumIEEE(raw)))
}

var errDamaged = errors.New("the join token is incomplete or has a typo. Copy the exact token that `witnessctl witness invite` printed")

// ParseJoinToken reads what String wrote. A checksum finds typos and cuts; it proves nothing else.
func ParseJoinToken(text string) (*JoinToken, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	if !ok {
		return nil, errors.New("the value is not a join token. Run `witnessctl witness invite`, and copy the whole token")
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	t, end := &JoinToken{}, len(raw)-crc32.Size
	if err != nil || end <= len(t.CAFingerprint)+len(t.Secret)+8 || crc32.ChecksumIEEE(raw[:end]) != binary.BigEndian.Uint32(raw[end:]) {
		return nil, errDamaged
	}
	n := copy(t.CAFingerprint[:], raw)
	n += copy(t.Secret[:], raw[n:])
	t.Issued = time.Unix(int64(binary.BigEndian.Uint64(raw[n:])), 0).UTC()
	t.Servers = strings.Split(string(raw[n+8:end]), ",")
	for _, server := range t.Servers {
		if u, err := url.Parse(server); err != nil || u.Host == "" {
			return nil, errDamaged
		}
	}
	return t, nil
}

// CheckClock says so if a clock is too far behind to believe a certificate that is signed now.
func (t *JoinToken) CheckClock(now time.Time) error {
	if now.Before(t.Issued.Add(-Backdate)) {
		return fmt.Errorf("cannot join, because the clock of this host is behind. It shows %s UTC, but the token was created "+
			"at %s UTC, so new certificates would not be valid yet. Set the clock, and try again with the same token",
			now.UTC().Format(time.DateTime), t.Issued.UTC().Format(time.DateTime))
	}
	return nil
}

// SecretHash is what the witnesses keep of the secret.
func (t *JoinToken) SecretHash() string { return HashSecret(hex.EncodeToString(t.Secret[:])) }

// SecretText is the secret as it is sent to a witness.
func (t *JoinToken) SecretText() string { return hex.EncodeToString(t.Secret[:]) }

// HashSecret returns the hash of a secret as SecretText has it. It has 128 random
// bits, so that a plain hash can be kept.
func HashSecret(text string) string {
	sum := sha256.Sum256([]byte("quorate join " + text))
	return hex.EncodeToString(sum[:])
}
