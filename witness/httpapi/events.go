package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

// EventFilter holds the query parameters that select events.
type EventFilter struct {
	Kind  []string `query:"kind" doc:"only events of these kinds, such as promoted or fence-off-confirmed"`
	Level []string `query:"level" enum:"info,warn,alert" doc:"only events of these levels"`
	ScopeFilter
	TimeFilter
}

// matches reports whether an event passes all filters.
func (f *EventFilter) matches(s *witness.State, ev *entry.Event) bool {
	if !matchesFilter(f.Kind, ev.Kind) || !matchesFilter(f.Level, ev.Severity) {
		return false
	}
	return f.matchesScope(s, ev.Cluster, ev.Host) && f.matchesTime(time.UnixMilli(ev.Wall))
}

type eventsInput struct {
	Since  int64 `query:"since" default:"-100" doc:"return the events after this sequence number. A negative value -N returns the newest N events"`
	Follow bool  `query:"follow" doc:"return the event stream of /v1/events/stream instead of a list"`
	EventFilter
	Pagination
	ReadInput
}

// listEvents returns a page of the matching events that the caller may read, oldest first. Gap is
// set if the requested position is no longer stored, or is beyond the newest event.
func (a *API) listEvents(ctx context.Context, s *witness.State, in *eventsInput) (adminapi.EventsBody, error) {
	since, err := parseResumeSeq("query.cursor", in.lastKey(), in.Since)
	// The client's position comes from a witness that is ahead of this one, or from before a
	// restore.
	if err == nil && since > int64(s.LastEventSeq()) {
		s, err = a.readState(ctx, true)
	}
	if err != nil {
		return adminapi.EventsBody{}, err
	}
	wanted := a.newEventMatcher(ctx, s, in.EventFilter.matches)
	from := firstSeqToSend(s, since, wanted)
	hasGap := from < oldestEventSeq(s) || from > s.LastEventSeq()+1
	out := adminapi.EventsBody{Meta: a.metaOf(s), LastSeq: s.LastEventSeq(), Gap: hasGap, Events: []*api.Event{}}
	for _, ev := range s.Events(from) {
		if !wanted(ev) {
			continue
		}
		if n := len(out.Events); n == cmp.Or(in.Limit, 1000) {
			out.Pagination = nextPageAfter(strconv.FormatUint(out.Events[n-1].Seq, 10))
			break
		}
		out.Events = append(out.Events, apiconv.Event(ev))
	}
	return out, nil
}

// newEventMatcher returns a function that reports whether an event passes the filter keep and may
// be read by the caller.
func (a *API) newEventMatcher(
	ctx context.Context, s *witness.State, keep func(*witness.State, *entry.Event) bool,
) func(*entry.Event) bool {
	canRead := a.newReadFilter(ctx, s)
	return func(ev *entry.Event) bool { return keep(s, ev) && canRead(ev.Cluster, ev.Host) }
}

// parseResumeSeq parses the sequence number of the last event that a client has received. It
// returns fallback if last is empty. location names the parameter in the error message.
func parseResumeSeq(location, last string, fallback int64) (int64, error) {
	if last == "" {
		return fallback, nil
	}
	seq, err := strconv.ParseUint(last, 10, 63)
	if err != nil {
		return 0, errorf(entry.CodeInvalid, "%s: %q is not a sequence number", location, last)
	}
	return int64(seq), nil
}

// rewriteFollowRequest turns a request for /v1/events with follow=1 into a request for
// /v1/events/stream with the remaining parameters. It returns any other request unchanged. This
// lets one URL serve both the list and the stream, which are separate operations.
func rewriteFollowRequest(r *http.Request) *http.Request {
	if r.URL.Path != "/v1/events" || !r.URL.Query().Has("follow") {
		return r
	}
	query := r.URL.Query()
	if follow, _ := strconv.ParseBool(query.Get("follow")); !follow || len(query["follow"]) > 1 {
		return r
	}
	to := r.Clone(r.Context())
	to.URL.Path = "/v1/events/stream"
	pairs := strings.Split(r.URL.RawQuery, "&")
	pairs = slices.DeleteFunc(pairs, func(pair string) bool { return strings.HasPrefix(pair, "follow=") })
	to.URL.RawQuery = strings.Join(pairs, "&")
	return to
}

// firstSeqToSend returns the sequence number at which a list or stream starts. If since is not
// negative, that is the event after since. A negative value -N selects the newest N wanted events.
func firstSeqToSend(s *witness.State, since int64, wanted func(*entry.Event) bool) uint64 {
	if since >= 0 {
		return uint64(since) + 1
	}
	var kept []uint64
	for seq, ev := range s.Events(0) {
		if wanted(ev) {
			kept = append(kept, seq)
		}
	}
	if at := int64(len(kept)) + since; at > 0 {
		return kept[at]
	}
	return oldestEventSeq(s)
}

// oldestEventSeq returns the sequence number of the oldest stored event, or of the next event if
// none is stored.
func oldestEventSeq(s *witness.State) uint64 {
	for seq := range s.Events(0) {
		return seq
	}
	return s.LastEventSeq() + 1
}
