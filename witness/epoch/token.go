package epoch

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// These errors are the reasons for rejecting a token. Every rejection wraps one of them.
var (
	// ErrForged means that the signature is not trusted, or that the value is not a token.
	ErrForged = errors.New("the token is invalid")
	// ErrStale means that the token is too old, is from another boot, or has a lower epoch.
	ErrStale = errors.New("the token is stale")
	// ErrMismatch means that the token is for another cluster, member or request.
	ErrMismatch = errors.New("the epoch token was rejected")
)

// Token states that a member was the primary of a cluster when the token was requested.
type Token struct {
	Cluster string `json:"cluster"`
	// The epoch increases by one with every promotion.
	Epoch       uint64 `json:"epoch"`
	Primary     string `json:"primary"` // The name of the member.
	Host        string `json:"host"`    // The host on which the member runs.
	Issued      int64  `json:"issued"`  // Unix milliseconds, for display only. Never compare them.
	ValidMillis int64  `json:"valid"`   // The lifetime in milliseconds, measured by the requester.
	Nonce       string `json:"nonce"`   // The nonce from the request.
	// The witness that signed the token.
	Witness string `json:"witness"`
}

// Key is the public key of a witness, as `witnessctl audit keys -o json` prints it.
type Key struct {
	Witness string `json:"witness"`         // The name of the witness that owns the key.
	ID      string `json:"id"`              // The ID by which a token names its signing key.
	Public  string `json:"public"`          // The Ed25519 public key in base64.
	Until   uint64 `json:"until,omitempty"` // If Until is not 0, the key is retired.
}

// ParseKeys parses the output of `witnessctl audit keys -o json`. It returns an error if the input
// is malformed or has no keys.
func ParseKeys(raw []byte) ([]Key, error) {
	var body struct {
		Keys []Key `json:"keys"`
	}
	if err := json.Unmarshal(raw, &body); err != nil || len(body.Keys) == 0 {
		return nil, errors.New("the key file contains no keys. Create it with `witnessctl audit keys -o json`")
	}
	return body.Keys, nil
}

// Expected holds the values that a token must have. Empty fields are not checked.
type Expected struct {
	Cluster  string // The name of the cluster.
	Primary  string // The name of the member that must be the primary.
	Nonce    string // The nonce of the request. [Receipt.Check] uses that of the receipt instead.
	MinEpoch uint64 // The lowest acceptable epoch. A lower one gives [ErrStale].
}

// jwsHeader is the protected header of a token (RFC 7515).
type jwsHeader struct {
	Alg string `json:"alg"`
	Kid string `json:"kid"`
	Typ string `json:"typ"`
}

const tokenType = "quorate-epoch"

var encoding = base64.RawURLEncoding.Strict()

// Payload returns the bytes that a witness signs: the encoded header and the encoded token, joined
// by a dot. key is the ID of the signing key.
func (t *Token) Payload(key string) ([]byte, error) {
	head, err := json.Marshal(jwsHeader{"EdDSA", key, tokenType})
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	return []byte(encoding.EncodeToString(head) + "." + encoding.EncodeToString(body)), nil
}

// AppendSignature returns the complete token, given the result of [Token.Payload] and its
// signature.
func AppendSignature(payload, signature []byte) string {
	return string(payload) + "." + encoding.EncodeToString(signature)
}

// maxTokenBytes is the maximum length of a token.
const maxTokenBytes = 8 << 10

// Verify checks that text is a token signed with one of keys, and that its content matches want. It
// cannot check the age of the token. Use [Receipt.Check] for that. The error wraps [ErrForged],
// [ErrMismatch] or [ErrStale].
func Verify(text string, keys []Key, want Expected) (*Token, error) {
	parts := strings.SplitN(strings.TrimSpace(text), ".", 4)
	if len(parts) != 3 || len(text) > maxTokenBytes {
		return nil, fmt.Errorf("%w. It does not have the format of an epoch token. Check that it was copied completely",
			ErrForged)
	}
	head := parts[0]
	body := parts[1]
	sig := parts[2]
	var header jwsHeader
	if err := decodePart(head, &header); err != nil || header.Alg != "EdDSA" || header.Typ != tokenType {
		return nil, fmt.Errorf("%w. Its header is not that of a Quorate epoch token", ErrForged)
	}
	signature, err := encoding.DecodeString(sig)
	// The decoder skips line breaks, even in strict mode. RFC 7515, section 2, does not allow them.
	if err != nil || strings.ContainsAny(sig, "\r\n") {
		return nil, fmt.Errorf("%w. The signature is malformed", ErrForged)
	}
	var token Token
	if err := verifyAndDecode(keys, header.Kid, head+"."+body, signature, &token, body); err != nil {
		return nil, err
	}
	switch {
	case want.Cluster != "" && token.Cluster != want.Cluster:
		return nil, fmt.Errorf("%w. It is for cluster %s, not %s", ErrMismatch, token.Cluster, want.Cluster)
	case want.Primary != "" && token.Primary != want.Primary:
		return nil, fmt.Errorf("%w. It names %s as the primary of %s, but the expected primary is %s",
			ErrMismatch, token.Primary, token.Cluster, want.Primary)
	case want.Nonce != "" && token.Nonce != want.Nonce:
		return nil, fmt.Errorf("%w. It was issued for a different request and may have been replayed. "+
			"Request a new token", ErrMismatch)
	case token.Epoch < want.MinEpoch:
		return nil, fmt.Errorf("%w. It was issued before the latest promotion. "+
			"Its epoch (promotion counter) is %d, but must be at least %d",
			ErrStale, token.Epoch, want.MinEpoch)
	}
	return &token, nil
}

// verifyAndDecode verifies the signature of payload with a key that has the given ID, and only then
// decodes body into t. The key must not be retired, and must belong to the witness that the token
// names, so that one witness cannot sign for another. Every error wraps [ErrForged].
func verifyAndDecode(keys []Key, id, payload string, signature []byte, t *Token, body string) error {
	for _, k := range keys {
		if k.ID != id {
			continue
		}
		if k.Until != 0 {
			return fmt.Errorf("%w. The signing key %s has been retired. Request a new token", ErrForged, id)
		}
		public, err := base64.StdEncoding.DecodeString(k.Public)
		if err != nil || len(public) != ed25519.PublicKeySize || !ed25519.Verify(public, []byte(payload), signature) {
			continue
		}
		if err := decodePart(body, t); err != nil || t.Witness != k.Witness {
			return fmt.Errorf("%w. It is malformed, or was not signed by the witness that it names", ErrForged)
		}
		return nil
	}
	return fmt.Errorf("%w. It is not signed by any witness in the key file (key ID %.40q). "+
		"If a witness was added, update the key file with `witnessctl audit keys -o json`", ErrForged, id)
}

// decodePart decodes one base64url part of a token, which contains JSON, into out.
func decodePart(s string, out any) error {
	raw, err := encoding.DecodeString(s)
	if err != nil {
		return err
	}
	return json.NewDecoder(bytes.NewReader(raw)).Decode(out)
}

// Lifetime returns how long the token is valid, counted from the time of the request.
func (t *Token) Lifetime() time.Duration { return time.Duration(t.ValidMillis) * time.Millisecond }
