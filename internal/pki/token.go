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

// JoinToken allows one new witness to join, once. It contains the fingerprint of the CA, so that
// the new witness can authenticate the existing witnesses before it sends them the secret.
type JoinToken struct {
	CAFingerprint [sha256.Size]byte // This is the SHA-256 of the CA certificate.
	Secret        [16]byte
	// Issued is when the token was created, to the second, by the clock of the issuing witness. It
	// is a lower bound for the current time.
	Issued time.Time
	// Servers lists the URLs of the existing witnesses.
	Servers []string
}

// tokenPrefix starts every join token, and contains the version of the format.
const tokenPrefix = "qj1."

// NewJoinToken creates a token with a new random secret.
func NewJoinToken(caCert *x509.Certificate, servers []string) (*JoinToken, error) {
	issued := time.Unix(time.Now().Unix(), 0).UTC()
	t := &JoinToken{CAFingerprint: sha256.Sum256(caCert.Raw), Issued: issued, Servers: servers}
	_, err := rand.Read(t.Secret[:])
	return t, err
}

// String returns the token in the form that an operator copies: the prefix, followed by the fields
// and their CRC-32 in base64.
func (t *JoinToken) String() string {
	raw := append(append([]byte{}, t.CAFingerprint[:]...), t.Secret[:]...)
	raw = binary.BigEndian.AppendUint64(raw, uint64(t.Issued.Unix()))
	raw = append(raw, strings.Join(t.Servers, ",")...)
	return tokenPrefix +
		base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(raw, crc32.ChecksumIEEE(raw)))
}

var errDamagedToken = errors.New("the join token is incomplete or has a typo. " +
	"Copy the exact token that `witnessctl witness invite` printed")

// ParseJoinToken parses the output of [JoinToken.String]. The checksum detects typos and
// truncation, but does not prove that the token is authentic.
func ParseJoinToken(text string) (*JoinToken, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	if !ok {
		return nil, errors.New("the value is not a join token. " +
			"Run `witnessctl witness invite`, and copy the whole token")
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if err != nil {
		return nil, errDamagedToken
	}
	t := &JoinToken{}
	fixedSize := len(t.CAFingerprint) + len(t.Secret) + 8 // Issued takes 8 bytes.
	end := len(raw) - crc32.Size
	if end <= fixedSize || crc32.ChecksumIEEE(raw[:end]) != binary.BigEndian.Uint32(raw[end:]) {
		return nil, errDamagedToken
	}
	n := copy(t.CAFingerprint[:], raw)
	n += copy(t.Secret[:], raw[n:])
	t.Issued = time.Unix(int64(binary.BigEndian.Uint64(raw[n:])), 0).UTC()
	t.Servers = strings.Split(string(raw[n+8:end]), ",")
	for _, server := range t.Servers {
		if u, err := url.Parse(server); err != nil || u.Host == "" {
			return nil, errDamagedToken
		}
	}
	return t, nil
}

// CheckClock returns an error if now is more than [Backdate] before the creation of the token. A
// host with such a clock would reject newly issued certificates as not yet valid.
func (t *JoinToken) CheckClock(now time.Time) error {
	if now.Before(t.Issued.Add(-Backdate)) {
		return fmt.Errorf("cannot join, because the clock of this host is behind. "+
			"It shows %s UTC, but the token was created at %s UTC. "+
			"Set the clock, and try again with the same token",
			now.UTC().Format(time.DateTime), t.Issued.UTC().Format(time.DateTime))
	}
	return nil
}

// SecretHash returns the hash of the secret, which the witnesses store instead of the secret.
func (t *JoinToken) SecretHash() string { return HashSecret(hex.EncodeToString(t.Secret[:])) }

// SecretText returns the secret in hexadecimal, as it is sent to a witness.
func (t *JoinToken) SecretText() string { return hex.EncodeToString(t.Secret[:]) }

// HashSecret returns the hash of a secret in the form of [JoinToken.SecretText]. The secret has 128
// random bits, so a plain SHA-256 is safe to store.
func HashSecret(text string) string {
	sum := sha256.Sum256([]byte("quorate join " + text))
	return hex.EncodeToString(sum[:])
}
