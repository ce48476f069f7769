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

// ScopeFilter narrows a list to one host or cluster.
type ScopeFilter struct {
	Host    string `query:"host" maxLength:"63" doc:"only items that concern this host"`
	Cluster string `query:"cluster" maxLength:"63" doc:"only items that concern this cluster or one of its hosts"`
}

// has says whether something about a cluster or a host lies in the place.
func (p ScopeFilter) has(s *witness.State, cluster, host string) bool {
	if p.Host != "" && p.Host != host {
		return false
	}
	if p.Cluster == "" || p.Cluster == cluster {
		return true
	}
	c := s.Cluster(p.Cluster)
	return cluster == "" && c != nil && c.Spec.MemberOn(host) != nil
}

// TimeFilter narrows a list by the wall clock of the witness that led.
type TimeFilter struct {
	From time.Time `query:"from" doc:"only items at or after this time, in RFC 3339 format"`
	To   time.Time `query:"to" doc:"only items before this time, in RFC 3339 format"`
}

func (p TimeFilter) has(wall time.Time) bool {
	return !wall.Before(p.From) && (p.To.IsZero() || wall.Before(p.To))
}

// wallAt returns the wall time of an [entry.Log.Elapsed] time, the same on every witness.
func wallAt(s *witness.State, elapsed entry.Time) time.Time {
	return time.UnixMilli(s.Wall).Add(elapsed.Sub(s.Elapsed())).UTC().Round(time.Millisecond)
}

// among says whether a word is one of those that were asked for, if any were.
func among[W ~string](asked []string, word W) bool {
	return len(asked) == 0 || slices.Contains(asked, string(word))
}

// Pagination asks for a part of a list.
type Pagination struct {
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" doc:"maximum number of items to return"`
	Cursor string `query:"cursor" maxLength:"200" pattern:"^after:." patternDescription:"the value of next from a previous response" doc:"where to continue the list: the value of the next field in the previous response"`
}

// after is the key of the last item that the client has.
func (p Pagination) after() string { return strings.TrimPrefix(p.Cursor, "after:") }

func more(after string) api.Pagination { return api.Pagination{NextCursor: "after:" + after} }

// paged cuts a page out of a list, in the order of keys; most is its size unless one is asked for, 0 for all. The cursor is
// the key of the last item, so what comes or goes between two pages shifts nothing.
func paged[T any](all []T, p Pagination, most int, key func(T) string) ([]T, api.Pagination) {
	if most = cmp.Or(p.Limit, most); most == 0 && p.Cursor == "" {
		return all, api.Pagination{}
	}
	all = slices.DeleteFunc(all, func(item T) bool { return key(item) <= p.after() })
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	if most == 0 || len(all) <= most {
		return all, api.Pagination{}
	}
	return all[:most], more(key(all[most-1]))
}

// newestFirst is a key by which log indexes fall.
func newestFirst(index uint64) string { return fmt.Sprintf("%016x", ^index) }
