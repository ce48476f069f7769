package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// ScopeFilter holds the query parameters that restrict a list to one host or cluster.
type ScopeFilter struct {
	Host    string `query:"host" maxLength:"63" doc:"only items that concern this host"`
	Cluster string `query:"cluster" maxLength:"63" doc:"only items that concern this cluster or one of its hosts"`
}

// matchesScope reports whether an item about a cluster or a host passes the filter. An item without
// a cluster matches the cluster filter if its host belongs to that cluster.
func (p ScopeFilter) matchesScope(s *witness.State, cluster, host string) bool {
	if p.Host != "" && p.Host != host {
		return false
	}
	if p.Cluster == "" || p.Cluster == cluster {
		return true
	}
	c := s.Cluster(p.Cluster)
	return cluster == "" && c != nil && c.Spec.MemberOn(host) != nil
}

// TimeFilter holds the query parameters that restrict a list to a time range. The times of the
// items come from the wall clock of the witness that was the Raft leader.
type TimeFilter struct {
	From time.Time `query:"from" doc:"only items at or after this time, in RFC 3339 format"`
	To   time.Time `query:"to" doc:"only items before this time, in RFC 3339 format"`
}

// matchesTime reports whether a time is at or after From, and before To if that is set.
func (p TimeFilter) matchesTime(wall time.Time) bool {
	return !wall.Before(p.From) && (p.To.IsZero() || wall.Before(p.To))
}

// wallAt converts an [entry.Log.Elapsed] time to wall-clock time. The result is the same on every
// witness.
func wallAt(s *witness.State, elapsed entry.Time) time.Time {
	return time.UnixMilli(s.Wall).Add(elapsed.Sub(s.Elapsed())).UTC().Round(time.Millisecond)
}

// matchesFilter reports whether a value is one of the allowed values. An empty list allows every
// value.
func matchesFilter[W ~string](allowed []string, value W) bool {
	return len(allowed) == 0 || slices.Contains(allowed, string(value))
}

// Pagination holds the query parameters that select a page of a list.
type Pagination struct {
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" doc:"maximum number of items to return"`
	Cursor string `query:"cursor" maxLength:"200" pattern:"^after:." patternDescription:"the value of the field 'next' from a previous response" doc:"position at which to continue the list. Use the value of the field 'next' from the previous response"`
}

// lastKey returns the key of the last item that the client has received, or "" for the first page.
func (p Pagination) lastKey() string { return strings.TrimPrefix(p.Cursor, "after:") }

// nextPageAfter returns the cursor for the page that follows the item with a key.
func nextPageAfter(after string) api.Pagination { return api.Pagination{NextCursor: "after:" + after} }

// paginate returns one page of a list in ascending order of keys, and the cursor of the next page
// if there is one. It may modify all. defaultLimit is the page size unless the client sets one, and
// 0 means no limit. Without a limit and a cursor, the list is returned unchanged.
//
// The cursor is the key of the last item, so items that are added or removed between two requests
// do not shift the pages.
func paginate[T any](all []T, p Pagination, defaultLimit int, key func(T) string) ([]T, api.Pagination) {
	if defaultLimit = cmp.Or(p.Limit, defaultLimit); defaultLimit == 0 && p.Cursor == "" {
		return all, api.Pagination{}
	}
	all = slices.DeleteFunc(all, func(item T) bool { return key(item) <= p.lastKey() })
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	if defaultLimit == 0 || len(all) <= defaultLimit {
		return all, api.Pagination{}
	}
	return all[:defaultLimit], nextPageAfter(key(all[defaultLimit-1]))
}

// newestFirstKey returns a pagination key that sorts higher log indexes first.
func newestFirstKey(index uint64) string { return fmt.Sprintf("%016x", ^index) }
