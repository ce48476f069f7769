package setup

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net/netip"
	"strings"
	"sync"
	"time"
)

const (
	// codeAlphabet is Crockford's base 32, in which no two characters look alike.
	codeAlphabet = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

	codeLength       = 10 // Each character carries 5 bits.
	codeLifetime     = time.Hour
	wrongCodeDelay   = time.Second // A client must wait this long after a wrong code.
	maxWrongAttempts = 1000        // The chance that any of these attempts guesses a code is 1 in 10^12.
)

// codeVerifier generates and checks the setup code. Only the console of the machine shows the code,
// so a client that knows it has access to the console.
type codeVerifier struct {
	mu            sync.Mutex
	code          string
	expires       time.Time
	wrongAttempts int
	// blockedUntil has the time of the next allowed attempt, by client address.
	blockedUntil map[netip.Addr]time.Time
}

var (
	errWrongCode    = errors.New("wrong setup code. Enter the code shown on the machine's console")
	errRetryTooSoon = errors.New("the code was not checked, because a wrong setup code was entered a moment ago. " +
		"Wait one second, then enter the code again")
)

// currentCode returns the valid setup code. It generates a new code if the old one has expired or
// has had too many wrong attempts.
func (l *codeVerifier) currentCode(now time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.expires) && l.wrongAttempts < maxWrongAttempts {
		return l.code
	}
	raw := make([]byte, codeLength)
	_, _ = rand.Read(raw) // Read never fails.
	for i, b := range raw {
		raw[i] = codeAlphabet[b%32]
	}
	l.code = string(raw)
	l.expires = now.Add(codeLifetime)
	l.wrongAttempts = 0
	l.blockedUntil = map[netip.Addr]time.Time{}
	return l.code
}

// checkCode returns nil if code is the valid setup code, and errWrongCode if it is not. After a
// wrong code, it returns errRetryTooSoon to that client for wrongCodeDelay. The delay applies per
// address, so that one client cannot lock out the others.
func (l *codeVerifier) checkCode(client netip.Addr, code string, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.blockedUntil[client]) {
		return errRetryTooSoon
	}
	isUsable := l.wrongAttempts < maxWrongAttempts && now.Before(l.expires)
	if isUsable && subtle.ConstantTimeCompare([]byte(normalizeCode(code)), []byte(l.code)) == 1 {
		return nil
	}
	l.wrongAttempts++
	l.blockedUntil[client] = now.Add(wrongCodeDelay)
	return errWrongCode
}

// normalizeCode converts a typed code to its canonical form. It removes separators, converts to
// upper case, and replaces the letters that look like digits.
func normalizeCode(code string) string {
	return strings.NewReplacer("-", "", " ", "", "O", "0", "I", "1", "L", "1").Replace(strings.ToUpper(code))
}

// formatCode inserts a dash in the middle of a code, so that it is easier to type.
func formatCode(code string) string { return code[:codeLength/2] + "-" + code[codeLength/2:] }
