package epoch

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
)

// Receipt is an epoch token together with the time at which this machine requested it.
type Receipt struct {
	Token       string        `json:"token"` // The caller sets it from the response of a witness.
	Nonce       string        `json:"nonce"` // The random value to send with the request.
	BootID      string        `json:"boot"`  // The ID of the boot in which the token was requested.
	RequestedAt time.Duration `json:"asked"` // The time since that boot, including suspended time.
}

// BootClock returns the ID of the current boot, and the time since that boot including suspended
// time (CLOCK_BOOTTIME). It returns an error on systems other than Linux.
func BootClock() (boot string, now time.Duration, err error) { return readBootClock() }

// NewReceipt returns a receipt with a new nonce and the current time, but without a token. Call it
// before sending the request, so that the age of the token is never underestimated. It returns an
// error if [BootClock] fails.
func NewReceipt() (*Receipt, error) {
	boot, now, err := readBootClock()
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce) // rand.Read never fails.
	return &Receipt{Nonce: hex.EncodeToString(nonce), BootID: boot, RequestedAt: now}, nil
}

// Check verifies the token like [Verify], with the nonce of the receipt. It also checks that the
// token was requested during the current boot of this machine and has not expired. Otherwise the
// error wraps [ErrStale].
func (r *Receipt) Check(keys []Key, want Expected) (*Token, error) {
	boot, now, err := readBootClock()
	if err != nil {
		return nil, err
	}
	return r.checkAt(keys, want, boot, now)
}

// checkAt implements [Receipt.Check] for a given boot ID and time since boot. The nonce ties the
// token to the request, so a replayed older token cannot appear fresh.
func (r *Receipt) checkAt(keys []Key, want Expected, boot string, now time.Duration) (*Token, error) {
	if r.Nonce == "" || r.BootID == "" {
		return nil, fmt.Errorf("%w. The saved epoch token is incomplete, so its age cannot be checked. "+
			"Request a new token", ErrStale)
	}
	want.Nonce = r.Nonce
	t, err := Verify(r.Token, keys, want)
	if err != nil {
		return nil, err
	}
	switch age := now - r.RequestedAt; {
	case boot != r.BootID:
		return nil, fmt.Errorf("%w. It was requested before the last reboot, or on another host. Request a new token",
			ErrStale)
	case age < 0 || age >= t.Lifetime():
		return nil, fmt.Errorf("%w. It was requested %s ago and was valid for %s. Request a new token",
			ErrStale, age.Round(time.Millisecond), t.Lifetime())
	}
	return t, nil
}

// LoadReceipt reads a receipt that [Receipt.Save] has written. If the content is malformed, the
// error wraps [ErrForged].
func LoadReceipt(path string) (*Receipt, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var r Receipt
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, fmt.Errorf("%w. The token file %s is damaged or has the wrong format. Request a new token",
			ErrForged, path)
	}
	return &r, nil
}

// Save writes the receipt to a file atomically, and creates the directory if necessary.
func (r *Receipt) Save(path string) error {
	return writeJSONFile(path, r)
}

// writeJSONFile atomically replaces the file at path with the JSON encoding of v, and creates the
// directory if necessary.
func writeJSONFile(path string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, append(raw, '\n'), 0o600)
}
