package etcdapi

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/kv"
)

// User describes the permissions of a principal at the etcd API.
type User struct {
	// Admin allows every call, including maintenance calls.
	Admin bool
	// Permissions lists the key prefixes that the user may read or write.
	Permissions []KeyPermission
	// QuotaShares is the number of clusters for which the user gets a quota of leases, watches and
	// calls. Other users cannot consume that quota, and the user cannot exceed it. With 0, the user
	// has no quota of its own, and shares the limits of the witness with all other such users.
	QuotaShares int
	// AllowedMembers lists, by cluster, the members to which the user is limited.
	AllowedMembers map[string][]string
}

// KeyPermission grants access to the keys that start with Prefix. The empty prefix matches all
// keys.
type KeyPermission struct {
	Prefix      string
	Read, Write bool
}

// account is an authenticated User, with its permissions converted to key ranges for fast checks. A
// nil *account means that access control is off.
type account struct {
	name               string
	admin              bool
	readable, writable keyRanges
	token              string // The token that the client presented, if any.
	anonymous          bool
	quotaShares        int
	allowedMembers     map[string][]string
}

// ownerName returns the name under which the leases and quotas of the account are recorded. It
// returns "" for a nil account, that is, when access control is off.
func (acc *account) ownerName() string {
	switch {
	case acc == nil:
		return ""
	case acc.anonymous:
		return access.AnonymousName
	}
	return acc.name
}

// newAccount converts the prefixes of a user to sorted key ranges. An admin gets all keys.
func newAccount(name string, user User) *account {
	acc := &account{name: name, admin: user.Admin, quotaShares: user.QuotaShares, allowedMembers: user.AllowedMembers}
	for _, permission := range user.Permissions {
		keys := keyRange{lo: permission.Prefix, hi: kv.PrefixEnd(permission.Prefix)}
		if permission.Read {
			acc.readable = append(acc.readable, keys)
		}
		if permission.Write {
			acc.writable = append(acc.writable, keys)
		}
	}
	if user.Admin {
		everything := keyRange{lo: "", hi: noEnd}
		acc.readable, acc.writable = keyRanges{everything}, keyRanges{everything}
	}
	acc.readable, acc.writable = acc.readable.sortAndMerge(), acc.writable.sortAndMerge()
	return acc
}

// noEnd, as the end of a keyRange or as the RangeEnd of an etcd request, means that the range has
// no upper bound.
const noEnd = "\x00"

// keyRange is the set of keys from lo (inclusive) to hi (exclusive).
type keyRange struct{ lo, hi string }

// containsRange reports whether other lies entirely within s.
func (s keyRange) containsRange(other keyRange) bool {
	if other.lo < s.lo {
		return false
	}
	if s.hi == noEnd {
		return true
	}
	return other.hi != noEnd && other.hi <= s.hi
}

// keyRanges is a set of permitted keys. After sortAndMerge, the ranges are sorted and neither
// overlap nor touch, so a request is permitted only if it lies within a single range.
type keyRanges []keyRange

// sortAndMerge sorts the list in place, and returns a new list in which overlapping and adjacent
// ranges are joined.
func (list keyRanges) sortAndMerge() keyRanges {
	slices.SortFunc(list, func(a, b keyRange) int { return cmp.Compare(a.lo, b.lo) })
	var out keyRanges
	for _, current := range list {
		if n := len(out); n > 0 && (out[n-1].hi == noEnd || current.lo <= out[n-1].hi) {
			if out[n-1].hi != noEnd && (current.hi == noEnd || current.hi > out[n-1].hi) {
				out[n-1].hi = current.hi
			}
			continue
		}
		out = append(out, current)
	}
	return out
}

// coversRange reports whether the key range of a request lies entirely within the list, which must
// come from sortAndMerge. As in etcd, an empty rangeEnd selects the single key.
func (list keyRanges) coversRange(key, rangeEnd []byte) bool {
	want := keyRange{string(key), string(rangeEnd)}
	if want.hi == "" || want.hi != noEnd && want.hi <= want.lo {
		// The request names one key or an empty range. An empty range still requires the permission
		// for its first key.
		want.hi = want.lo + "\x00"
	}
	// The ranges are merged, so the only candidate is the last one that starts at or before the
	// request.
	i, exact := slices.BinarySearchFunc(list, want.lo, func(s keyRange, lo string) int { return cmp.Compare(s.lo, lo) })
	if !exact {
		i--
	}
	return i >= 0 && list[i].containsRange(want)
}
