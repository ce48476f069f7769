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

// Why a token is refused. Errors of this package wrap one of them.
var (
	ErrForged   = errors.New("the token is not signed by a trusted witness") // or it is no token
	ErrStale    = errors.New("the token is stale")                           // too old, of another boot, or of a lower epoch
	ErrMismatch = errors.New("the token does not match the expected values") // another cluster, member or question
)

// Token says that a member held a cluster when it was asked for.
type Token struct {
	Cluster     string `json:"cluster"`
	Epoch       uint64 `json:"epoch"`
	Primary     string `json:"primary"` // the member
	Host        string `json:"host"`    // on which it runs
	Issued      int64  `json:"issued"`  // Unix milliseconds, for people: never compare it
	ValidMillis int64  `json:"valid"`   // milliseconds for which it is good, counted by who asked
	Nonce       string `json:"nonce"`   // as the question had it
	Witness     string `json:"witness"`
}

// Key is a public key of a witness, as `witnessctl audit keys -o json` has it.
type Key struct {
	Witness string `json:"witness"`
	ID      string `json:"id"`
	Public  string `json:"public"`          // Ed25519, in base64
	Until   uint64 `json:"until,omitempty"` // not 0: it signs no more
}

// ParseKeys reads the output of `witnessctl audit keys -o json`.
func ParseKeys(raw []byte) ([]Key, error) {
	var body struct {
		Keys []Key `json:"keys"`
	}
	if err := json.Unmarshal(raw, &body); err != nil || len(body.Keys) == 0 {
		return nil, errors.New("the key file contains no keys. Create it with `witnessctl audit keys -o json`")
	}
	return body.Keys, nil
}

// Expected is what a token has to say. Empty members are not looked at.
type Expected struct {
	Cluster  string
	Primary  string
	Nonce    string
	MinEpoch uint64
}

type jwsHeader struct {
	Alg string `json:"alg"`
	Kid string `json:"kid"`
	Typ string `json:"typ"`
}

const tokenType = "quorate-epoch"

var encoding = base64.RawURLEncoding.Strict()

// Payload returns what a witness signs, with the id of its key.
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

// AppendSignature makes a token of its payload and the signature.
func AppendSignature(payload, signature []byte) string {
	return string(payload) + "." + encoding.EncodeToString(signature)
}

// maxToken bounds what is read as a token, in bytes.
const maxToken = 8 << 10

// Verify checks who signed a token and what it says. It cannot tell how old a
// token is: [Receipt.Check] does. The error wraps ErrForged, ErrMismatch or ErrStale.
func Verify(text string, keys []Key, want Expected) (*Token, error) {
	parts := strings.SplitN(strings.TrimSpace(text), ".", 4)
	if len(parts) != 3 || len(text) > maxToken {
		return nil, fmt.Errorf("%w. The value does not have the format of a token", ErrForged)
	}
	head, body, sig := parts[0], parts[1], parts[2]
	var h jwsHeader
	if err := decodePart(head, &h); err != nil || h.Alg != "EdDSA" || h.Typ != tokenType {
		return nil, fmt.Errorf("%w. The value is not an epoch token", ErrForged)
	}
	signature, err := encoding.DecodeString(sig)
	if err != nil {
		return nil, fmt.Errorf("%w. The signature is malformed", ErrForged)
	}
	var t Token
	if err := signed(keys, h.Kid, head+"."+body, signature, &t, body); err != nil {
		return nil, err
	}
	switch {
	case want.Cluster != "" && t.Cluster != want.Cluster:
		return nil, fmt.Errorf("%w. It is for cluster %s, not %s", ErrMismatch, t.Cluster, want.Cluster)
	case want.Primary != "" && t.Primary != want.Primary:
		return nil, fmt.Errorf("%w. It names %s as the primary of %s, not %s", ErrMismatch, t.Primary, t.Cluster, want.Primary)
	case want.Nonce != "" && t.Nonce != want.Nonce:
		return nil, fmt.Errorf("%w. It was issued for a different request (nonce)", ErrMismatch)
	case t.Epoch < want.MinEpoch:
		return nil, fmt.Errorf("%w. It is for epoch %d, but a later promotion has already raised the epoch to %d", ErrStale, t.Epoch, want.MinEpoch)
	}
	return &t, nil
}

func signed(keys []Key, id, payload string, signature []byte, t *Token, body string) error {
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
			return fmt.Errorf("%w. The signing key does not belong to the witness that the token names", ErrForged)
		}
		return nil
	}
	return fmt.Errorf("%w. The signature matches no known key (key ID %.40q). "+
		"If a witness was added, update the key file with `witnessctl audit keys -o json`", ErrForged, id)
}

func decodePart(s string, out any) error {
	raw, err := encoding.DecodeString(s)
	if err != nil {
		return err
	}
	return json.NewDecoder(bytes.NewReader(raw)).Decode(out)
}

// Lifetime returns for how long the token is good.
func (t *Token) Lifetime() time.Duration { return time.Duration(t.ValidMillis) * time.Millisecond }
