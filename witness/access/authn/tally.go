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

// Bounds of what is remembered between two reports. Whatever does not fit is
// counted all the same.
const (
	maxKinds     = 40
	maxAddresses = 1000
	shownFrom    = 20 // addresses in a report
	maxLogins    = 100
)

// tally collects logins and refusals: ten thousand of one kind become one entry
// that says how many they were.
type tally struct {
	mu      sync.Mutex
	hour    int64                       // that noted is about
	noted   map[access.LoginRecord]bool // logins without their address
	logins  []access.LoginRecord
	refused map[refusalKey]*refusals
}

type refusalKey struct{ kind, who, rule string }

type refusals struct {
	first access.DenialRecord
	from  map[string]uint64
}

func newTally() *tally {
	return &tally{noted: map[access.LoginRecord]bool{}, refused: map[refusalKey]*refusals{}}
}

// login notes the first login of a principal, or a token, within an hour.
func (t *tally) login(s *witness.State, l access.LoginRecord) {
	now := time.Now().Unix() / 3600
	key := l
	key.Address = ""
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hour != now {
		t.hour, t.noted = now, map[access.LoginRecord]bool{}
	}
	if t.noted[key] || len(t.logins) >= maxLogins { // then the next request is noted
		return
	}
	t.noted[key] = true
	if p := s.Principal(l.Principal); p != nil && p.LastUsedHour >= now && l.Token == "" {
		return // another witness has said so
	} else if p != nil && l.Token != "" {
		if tok := p.Token(l.Token); tok != nil && tok.LastUsedHour >= now {
			return
		}
	}
	t.logins = append(t.logins, l)
}

// refuse counts a refusal.
func (t *tally) refuse(r access.DenialRecord, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := refusalKey{r.Kind, r.Principal, r.Rule}
	if t.refused[key] == nil && len(t.refused) >= maxKinds {
		r = access.DenialRecord{Kind: r.Kind, Reason: "various reasons"}
		key = refusalKey{kind: r.Kind}
	}
	sum := t.refused[key]
	if sum == nil {
		r.Reason = textutil.Truncate(r.Reason, 300)
		sum = &refusals{first: r, from: map[string]uint64{}}
		t.refused[key] = sum
	}
	sum.first.Count++
	if _, known := sum.from[from]; known || len(sum.from) < maxAddresses {
		sum.from[from]++
	}
}

// take returns what was collected, and begins anew. ok is false if that is
// nothing.
func (t *tally) take() (r access.ActivityReport, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r = access.ActivityReport{Hour: time.Now().Unix() / 3600, Logins: t.logins}
	for _, sum := range t.refused {
		item := sum.first
		for address, n := range sum.from {
			item.Addresses = append(item.Addresses, access.AddressCount{Address: address, Count: n})
		}
		slices.SortFunc(item.Addresses, func(a, b access.AddressCount) int {
			return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Address, b.Address))
		})
		item.Addresses = item.Addresses[:min(len(item.Addresses), shownFrom)]
		r.Denials = append(r.Denials, item)
	}
	slices.SortFunc(r.Denials, func(a, b access.DenialRecord) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Rule, b.Rule))
	})
	t.logins, t.refused = nil, map[refusalKey]*refusals{}
	return r, len(r.Logins)+len(r.Denials) > 0
}
