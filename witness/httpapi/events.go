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

// EventFilter narrows the history.
type EventFilter struct {
	Kind  []string `query:"kind" doc:"only events of these kinds, such as promoted or fence-off-confirmed"`
	Level []string `query:"level" enum:"info,warn,alert" doc:"only events of these levels"`
	ScopeFilter
	TimeFilter
}

func (f *EventFilter) has(s *witness.State, ev *entry.Event) bool {
	return among(f.Kind, ev.Kind) && among(f.Level, ev.Severity) && f.ScopeFilter.has(s, ev.Cluster, ev.Host) && f.TimeFilter.has(time.UnixMilli(ev.Wall))
}

type eventsInput struct {
	Since  int64 `query:"since" default:"-100" doc:"return the events after this sequence number. A negative value -N returns the newest N events"`
	Follow bool  `query:"follow" doc:"return the event stream of /v1/events/stream instead of a list"`
	EventFilter
	Pagination
	ReadInput
}

func (a *API) listEvents(ctx context.Context, s *witness.State, in *eventsInput) (adminapi.EventsBody, error) {
	since, err := resume("query.cursor", in.after(), in.Since)
	if err == nil && since > int64(s.LastEventSeq()) { // the client comes from a witness that is ahead, or from before a restore
		s, err = a.read(ctx, true)
	}
	if err != nil {
		return adminapi.EventsBody{}, err
	}
	wanted := a.wanted(ctx, s, in.EventFilter.has)
	from := start(s, since, wanted)
	out := adminapi.EventsBody{Meta: a.meta(s), LastSeq: s.LastEventSeq(), Gap: from < oldest(s) || from > s.LastEventSeq()+1, Events: []*api.Event{}}
	for _, ev := range s.Events(from) {
		if !wanted(ev) {
			continue
		}
		if n := len(out.Events); n == cmp.Or(in.Limit, 1000) {
			out.Pagination = more(strconv.FormatUint(out.Events[n-1].Seq, 10))
			break
		}
		out.Events = append(out.Events, apiconv.Event(ev))
	}
	return out, nil
}

// wanted returns whether an event is one that the caller asks for, and may see.
func (a *API) wanted(ctx context.Context, s *witness.State, keep func(*witness.State, *entry.Event) bool) func(*entry.Event) bool {
	sees := a.sees(ctx, s)
	return func(ev *entry.Event) bool { return keep(s, ev) && sees(ev.Cluster, ev.Host) }
}

// resume returns the number of the last event that a client says it has, or otherwise.
func resume(where, last string, otherwise int64) (int64, error) {
	if last == "" {
		return otherwise, nil
	}
	seq, err := strconv.ParseUint(last, 10, 63)
	if err != nil {
		return 0, errorf(entry.CodeInvalid, "%s: %q is not a sequence number", where, last)
	}
	return int64(seq), nil
}

// followEvents sends a request for the list with follow=1 to the stream.
func followEvents(r *http.Request) *http.Request {
	if r.URL.Path != "/v1/events" || !r.URL.Query().Has("follow") {
		return r
	}
	query := r.URL.Query()
	if follow, _ := strconv.ParseBool(query.Get("follow")); !follow || len(query["follow"]) > 1 {
		return r
	}
	to := r.Clone(r.Context())
	to.URL.Path, to.URL.RawQuery = "/v1/events/stream", strings.Join(slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"), func(pair string) bool { return strings.HasPrefix(pair, "follow=") }), "&")
	return to
}

// start returns the sequence number from which on events are shown.
func start(s *witness.State, since int64, wanted func(*entry.Event) bool) uint64 {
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
	return oldest(s)
}

// oldest returns the sequence number of the first event that is kept, or of the one to come.
func oldest(s *witness.State) uint64 {
	for seq := range s.Events(0) {
		return seq
	}
	return s.LastEventSeq() + 1
}
