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
	// symbols are those of Crockford's base 32: none looks like another.
	symbols = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

	codeLength = 10 // of 5 bits each
	codeLife   = time.Hour
	penalty    = time.Second // for whoever was wrong
	wrongLimit = 1000        // tries that one code stands: 1 in 10^12 for all of them together
)

// lock opens for whoever stands before the machine: its screen shows the code.
type lock struct {
	mu    sync.Mutex
	code  string
	until time.Time
	wrong int
	late  map[netip.Addr]time.Time // until when an address has to wait
}

var (
	errCode = errors.New("wrong setup code. Enter the code shown on the machine's console")
	errWait = errors.New("the previous setup code was wrong. Wait one second and try again")
)

// fresh returns the code, a new one if the old one has ended.
func (l *lock) fresh(now time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.until) && l.wrong < wrongLimit {
		return l.code
	}
	raw := make([]byte, codeLength)
	_, _ = rand.Read(raw) // it never fails
	for i, b := range raw {
		raw[i] = symbols[b%32]
	}
	l.code, l.until, l.wrong, l.late = string(raw), now.Add(codeLife), 0, map[netip.Addr]time.Time{}
	return l.code
}

// try compares. Each address has to wait after a wrong code, so that nobody can keep
// others out.
func (l *lock) try(who netip.Addr, code string, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.late[who]) {
		return errWait
	}
	if l.wrong < wrongLimit && now.Before(l.until) && subtle.ConstantTimeCompare([]byte(plain(code)), []byte(l.code)) == 1 {
		return nil
	}
	l.wrong++
	l.late[who] = now.Add(penalty)
	return errCode
}

// plain takes a code as people type it.
func plain(code string) string {
	return strings.NewReplacer("-", "", " ", "", "O", "0", "I", "1", "L", "1").Replace(strings.ToUpper(code))
}

// readable splits a code, so that it can be typed.
func readable(code string) string { return code[:codeLength/2] + "-" + code[codeLength/2:] }
