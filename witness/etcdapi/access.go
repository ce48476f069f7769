package etcdapi

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/kv"
)

// User describes the permissions of a principal at the etcd API.
type User struct {
	// Admin may do everything, maintenance included.
	Admin       bool
	Permissions []KeyPermission
	// QuotaShares is for how many clusters it gets leases, watches and calls: nobody can take these from it, and it gets no
	// more. With 0 it has no budget, and shares the limits of the node with others like it.
	QuotaShares int
	// AllowedMembers lists, by cluster, the members to which the user is limited.
	AllowedMembers map[string][]string
}

// KeyPermission opens the keys that begin with Prefix; the empty prefix means all keys.
type KeyPermission struct {
	Prefix      string
	Read, Write bool
}

// account is a User in the form that checks need.
type account struct {
	name        string
	admin       bool
	read, write spans
	token       string // The token that the client presented, if any.
	anonymous   bool
	shares      int
	members     map[string][]string
}

// owner is the name under which it has leases and budgets; "" without access control, where the account is nil.
func (acc *account) owner() string {
	switch {
	case acc == nil:
		return ""
	case acc.anonymous:
		return access.AnonymousName
	}
	return acc.name
}

func newAccount(name string, u User) *account {
	a := &account{name: name, admin: u.Admin, shares: u.QuotaShares, members: u.AllowedMembers}
	for _, r := range u.Permissions {
		s := span{lo: r.Prefix, hi: kv.PrefixEnd(r.Prefix)}
		if r.Read {
			a.read = append(a.read, s)
		}
		if r.Write {
			a.write = append(a.write, s)
		}
	}
	if u.Admin {
		everything := span{lo: "", hi: noEnd}
		a.read, a.write = spans{everything}, spans{everything}
	}
	a.read, a.write = a.read.merged(), a.write.merged()
	return a
}

// noEnd as the end of a span means that it has none; as RangeEnd of a request too.
const noEnd = "\x00"

// span is the keys from lo up to hi, which is not part of it.
type span struct{ lo, hi string }

func (s span) contains(o span) bool {
	return s.lo <= o.lo && (s.hi == noEnd || o.hi != noEnd && o.hi <= s.hi)
}

// spans are sorted and do not touch each other once merged: a range is permitted if
// it lies in one of them.
type spans []span

func (list spans) merged() spans {
	slices.SortFunc(list, func(a, b span) int { return cmp.Compare(a.lo, b.lo) })
	var out spans
	for _, s := range list {
		if n := len(out); n > 0 && (out[n-1].hi == noEnd || s.lo <= out[n-1].hi) {
			if out[n-1].hi != noEnd && (s.hi == noEnd || s.hi > out[n-1].hi) {
				out[n-1].hi = s.hi
			}
			continue
		}
		out = append(out, s)
	}
	return out
}

// cover says whether a key or range of a request lies in the spans.
func (list spans) cover(key, rangeEnd []byte) bool {
	want := span{string(key), string(rangeEnd)}
	if want.hi == "" || want.hi != noEnd && want.hi <= want.lo {
		want.hi = want.lo + "\x00" // one key; an empty range must not be for free
	}
	// They are merged, so only the last one that does not begin later can.
	i, exact := slices.BinarySearchFunc(list, want.lo, func(s span, lo string) int { return cmp.Compare(s.lo, lo) })
	if !exact {
		i--
	}
	return i >= 0 && list[i].contains(want)
}
