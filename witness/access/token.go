package access

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
)

// The beginnings of secrets, by which people and secret scanners know them.
const (
	TokenPrefix      = "qt_" // of a principal
	BreakGlassPrefix = "qg_" // a break-glass code
)

// FormatSecret returns the text of a token or code. id is not secret; random must
// have at least 128 bits that nobody can guess, and no '_'.
func FormatSecret(prefix, id, random string) string { return prefix + id + "_" + random }

// ParseSecret returns the id in a token or code, and the hash that is kept of it.
func ParseSecret(prefix, text string) (id, hash string, ok bool) {
	rest, ok := strings.CutPrefix(text, prefix)
	id, random, found := strings.Cut(rest, "_")
	if !ok || !found || !textutil.IsValidName(id) || random == "" || len(text) > 200 {
		return "", "", false
	}
	sum := sha256.Sum256([]byte(text))
	return id, hex.EncodeToString(sum[:]), true
}

// EqualHashes compares two hashes in a time that tells nothing of where they differ.
func EqualHashes(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
