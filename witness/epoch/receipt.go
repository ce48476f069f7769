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

// Receipt is a token together with when this machine asked for it.
type Receipt struct {
	Token       string        `json:"token"`
	Nonce       string        `json:"nonce"`
	BootID      string        `json:"boot"`  // id of the boot in which it was asked for
	RequestedAt time.Duration `json:"asked"` // since that boot, suspended time included
}

// BootClock returns the id of the present boot, and CLOCK_BOOTTIME: the time since, suspended time included.
func BootClock() (boot string, now time.Duration, err error) { return clock() }

// NewReceipt returns a receipt without a token: take it before the question is sent.
func NewReceipt() (*Receipt, error) {
	boot, now, err := clock()
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce) // never fails
	return &Receipt{Nonce: hex.EncodeToString(nonce), BootID: boot, RequestedAt: now}, nil
}

// Check checks the token as [Verify] does, and that it is still good here and now.
func (r *Receipt) Check(keys []Key, want Expected) (*Token, error) {
	boot, now, err := clock()
	if err != nil {
		return nil, err
	}
	return r.check(keys, want, boot, now)
}

func (r *Receipt) check(keys []Key, want Expected, boot string, now time.Duration) (*Token, error) {
	if r.Nonce == "" || r.BootID == "" {
		return nil, fmt.Errorf("%w. Its age cannot be checked, because there is no record of when the token was requested", ErrStale)
	}
	want.Nonce = r.Nonce
	t, err := Verify(r.Token, keys, want)
	if err != nil {
		return nil, err
	}
	switch age := now - r.RequestedAt; {
	case boot != r.BootID:
		return nil, fmt.Errorf("%w. It was requested before the last reboot, or on another host. Request a new token", ErrStale)
	case age < 0 || age >= t.Lifetime():
		return nil, fmt.Errorf("%w. It was requested %s ago and was valid for %s. Request a new token", ErrStale, age.Round(time.Millisecond), t.Lifetime())
	}
	return t, nil
}

// LoadReceipt reads a receipt from a file.
func LoadReceipt(path string) (*Receipt, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var r Receipt
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, fmt.Errorf("%w. %s does not contain a saved epoch token", ErrForged, path)
	}
	return &r, nil
}

// Save writes the receipt to a file, complete or not at all. Its folder is made.
func (r *Receipt) Save(path string) error {
	return replace(path, r)
}

func replace(path string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return atomicfile.Write(path, append(raw, '\n'), 0o600)
}
