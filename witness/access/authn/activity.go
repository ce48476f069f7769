package authn

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// These constants limit what is stored between two reports. Denials beyond the limits are still
// counted, but without their details.
const (
	maxDenialKinds = 40
	maxAddresses   = 1000
	// maxReportedAddresses limits the source addresses in one denial record.
	maxReportedAddresses = 20
	maxLogins            = 100
)

// activityCollector aggregates logins and denials between two activity reports. Ten thousand
// denials of one kind become one record with a count.
type activityCollector struct {
	mu sync.Mutex
	// hour is the hour, counted from the Unix epoch, that seenLogins covers.
	hour       int64
	seenLogins map[access.LoginRecord]bool // The keys have no address.
	logins     []access.LoginRecord
	denials    map[denialKey]*denialSummary
}

// denialKey identifies the denials that are counted together.
type denialKey struct{ kind, principal, rule string }

// denialSummary aggregates the denials with the same key. The field first holds the details of the
// first denial, and the total count.
type denialSummary struct {
	first          access.DenialRecord
	countByAddress map[string]uint64
}

func newActivityCollector() *activityCollector {
	return &activityCollector{seenLogins: map[access.LoginRecord]bool{}, denials: map[denialKey]*denialSummary{}}
}

// addLogin adds a login to the next report, if it is the first of its principal or token in this
// hour.
func (t *activityCollector) addLogin(s *witness.State, login access.LoginRecord) {
	now := time.Now().Unix() / 3600
	key := login
	key.Address = ""
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hour != now {
		t.hour = now
		t.seenLogins = map[access.LoginRecord]bool{}
	}
	// If the report is full, the login is not marked as seen, so a later request records it.
	if t.seenLogins[key] || len(t.logins) >= maxLogins {
		return
	}
	t.seenLogins[key] = true
	if !isLoginRecorded(s, login, now) {
		t.logins = append(t.logins, login)
	}
}

// isLoginRecorded reports whether the state already has a login in the given hour for the token, or
// for the principal if no token was used. Another witness may have reported that login.
func isLoginRecorded(s *witness.State, login access.LoginRecord, hour int64) bool {
	principal := s.Principal(login.Principal)
	if principal == nil {
		return false
	}
	if login.Token == "" {
		return principal.LastUsedHour >= hour
	}
	token := principal.Token(login.Token)
	return token != nil && token.LastUsedHour >= hour
}

// addDenial counts a denial and its source address. Once there are maxDenialKinds different keys,
// denials with a new key are counted together under a generic reason.
func (t *activityCollector) addDenial(r access.DenialRecord, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := denialKey{r.Kind, r.Principal, r.Rule}
	if t.denials[key] == nil && len(t.denials) >= maxDenialKinds {
		r = access.DenialRecord{Kind: r.Kind, Reason: "various reasons"}
		key = denialKey{kind: r.Kind}
	}
	sum := t.denials[key]
	if sum == nil {
		r.Reason = textutil.Truncate(r.Reason, 300)
		sum = &denialSummary{first: r, countByAddress: map[string]uint64{}}
		t.denials[key] = sum
	}
	sum.first.Count++
	if _, known := sum.countByAddress[from]; known || len(sum.countByAddress) < maxAddresses {
		sum.countByAddress[from]++
	}
}

// takeReport returns the collected logins and denials, and resets the collector. The denials are
// sorted, and each lists its most frequent source addresses. ok is false if the report is empty.
func (t *activityCollector) takeReport() (r access.ActivityReport, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r = access.ActivityReport{Hour: time.Now().Unix() / 3600, Logins: t.logins}
	for _, sum := range t.denials {
		item := sum.first
		for address, n := range sum.countByAddress {
			item.Addresses = append(item.Addresses, access.AddressCount{Address: address, Count: n})
		}
		slices.SortFunc(item.Addresses, func(a, b access.AddressCount) int {
			return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Address, b.Address))
		})
		item.Addresses = item.Addresses[:min(len(item.Addresses), maxReportedAddresses)]
		r.Denials = append(r.Denials, item)
	}
	slices.SortFunc(r.Denials, func(a, b access.DenialRecord) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Rule, b.Rule))
	})
	t.logins = nil
	t.denials = map[denialKey]*denialSummary{}
	return r, len(r.Logins)+len(r.Denials) > 0
}
