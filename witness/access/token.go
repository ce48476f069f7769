package access

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// These prefixes let people and secret scanners recognize Quorate's secrets.
const (
	TokenPrefix      = "qt_" // a principal's token
	BreakGlassPrefix = "qg_" // a break-glass code
)

// FormatSecret returns the text of a token or a break-glass code. The id is not secret. The
// argument random must contain at least 128 unpredictable bits, and no '_'.
func FormatSecret(prefix, id, random string) string { return prefix + id + "_" + random }

// ParseSecret returns the ID in a token or a break-glass code, and the SHA-256 hash of the whole
// text in hexadecimal, which is the stored form. ok is false if the text does not have the form
// that [FormatSecret] produces.
func ParseSecret(prefix, text string) (id, hash string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(text, prefix)
	id, random, hasSeparator := strings.Cut(rest, "_")
	if !hasPrefix || !hasSeparator || len(text) > 200 {
		return "", "", false
	}
	if !textutil.IsValidName(id) || random == "" {
		return "", "", false
	}
	sum := sha256.Sum256([]byte(text))
	return id, hex.EncodeToString(sum[:]), true
}

// EqualHashes compares two hashes in constant time, so that timing does not reveal where they
// differ.
func EqualHashes(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
