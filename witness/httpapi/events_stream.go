package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// heartbeatInterval is how often a stream sends a comment to show that it is alive. It must be
// shorter than writeTimeout, after which HTTP/2 would end the stream.
const heartbeatInterval = 15 * time.Second

// KindGap is the kind of the placeholder event that a stream sends instead of events that are not
// available. Such an event is never stored.
const KindGap = "gap"

// ResumeInput holds the header with which a client resumes server-sent events (HTML Standard,
// section 9.2).
type ResumeInput struct {
	LastEventID string `header:"Last-Event-ID" doc:"ID of the last event that the client received from any witness. The stream resumes after that event"`
}

type streamInput struct {
	Since int64 `query:"since" doc:"start after this sequence number, as in GET /v1/events. If omitted, only new events are sent. The Last-Event-ID header takes precedence"`
	EventFilter
	ResumeInput

	fromNow bool
}

// Resolve implements huma.Resolver. It distinguishes a missing since parameter, which selects only
// new events, from since=0. An old confirmation that a host is off must not look like a new one.
func (in *streamInput) Resolve(ctx huma.Context) []error {
	in.fromNow = ctx.Query("since") == ""
	return nil
}

// eventSubscription selects the events of one stream. It stores only the client's position and
// buffers nothing, so a slow client costs no memory.
type eventSubscription struct {
	nextSeq uint64
	matches func(*witness.State, *entry.Event) bool
	// isFinished reports whether the stream should end.
	isFinished func(*witness.State) bool
	// sendsStartID makes the stream announce its starting position, so that a client that is
	// disconnected before the first event can resume there.
	sendsStartID bool
}

// streamEvents sends the matching events as server-sent events, until the client disconnects or the
// server stops.
func (a *API) streamEvents(ctx context.Context, in *streamInput) (*huma.StreamResponse, error) {
	s := a.backend.State()
	if in.fromNow {
		in.Since = int64(s.LastEventSeq())
	}
	since, err := parseResumeSeq("header.Last-Event-ID", in.LastEventID, in.Since)
	if err != nil {
		return nil, err
	}
	return a.serveSubscription(ctx, &eventSubscription{
		nextSeq:      firstSeqToSend(s, since, a.newEventMatcher(ctx, s, in.EventFilter.matches)),
		matches:      in.EventFilter.matches,
		isFinished:   func(*witness.State) bool { return false },
		sendsStartID: in.fromNow && in.LastEventID == "",
	})
}

type followInput struct {
	ID string `path:"id" maxLength:"40" doc:"ID of a request or of a power action"`
	ResumeInput
}

func (in *followInput) accessTarget(s *witness.State) access.Target {
	return requestAccessTarget(s, in.ID)
}

// followFence streams the events of one request, or of an automatic power action, until it has
// finished.
func (a *API) followFence(ctx context.Context, in *followInput) (*huma.StreamResponse, error) {
	s := a.backend.State()
	var sub eventSubscription
	var index uint64 // index is that of the log entry that created the request or action.
	switch request, action := findRequestAndAction(s, in.ID); {
	case request != nil:
		index = request.ID
		sub.matches = func(s *witness.State, ev *entry.Event) bool {
			if ev.Request == request.ID {
				return true
			}
			// The request may share its action with another request, whose ID the event then has.
			r := s.Request(request.ID)
			if r == nil || ev.Action == "" {
				return false
			}
			return ev.Action == r.Action || ev.Action == r.PowerOffAction
		}
		sub.isFinished = func(s *witness.State) bool { r := s.Request(request.ID); return r == nil || !r.IsOpen() }
	case action != nil:
		index = action.Index
		sub.matches = func(_ *witness.State, ev *entry.Event) bool { return ev.Action == action.ID }
		sub.isFinished = func(s *witness.State) bool {
			act := s.Action(action.ID)
			return act == nil || act.Outcome != cluster.OutcomePending
		}
	default:
		return nil, fenceNotFoundError(in.ID)
	}
	sub.nextSeq = oldestEventSeq(s)
	for _, first := range s.Events(0) {
		// The first events of the request may have been dropped. Start before the oldest stored
		// event, so that the client is told about the gap.
		if first.Index >= index && sub.nextSeq > 1 {
			sub.nextSeq--
		}
		break
	}
	last, err := parseResumeSeq("header.Last-Event-ID", in.LastEventID, int64(sub.nextSeq-1))
	if err != nil {
		return nil, err
	}
	sub.nextSeq = uint64(last) + 1
	// Browsers reconnect whenever a stream ends, unless the status is 204.
	if in.LastEventID != "" && sub.isFinished(s) && !sub.hasUnsentEvents(s) {
		return &huma.StreamResponse{Body: func(ctx huma.Context) { ctx.SetStatus(http.StatusNoContent) }}, nil
	}
	return a.serveSubscription(ctx, &sub)
}

// hasUnsentEvents reports whether s has a matching event, or a gap, that the client has not
// received.
func (st *eventSubscription) hasUnsentEvents(s *witness.State) bool {
	for _, ev := range s.Events(st.nextSeq) {
		if st.matches(s, ev) {
			return true
		}
	}
	return st.nextSeq < oldestEventSeq(s)
}

// serveSubscription returns a response that sends the subscribed events whenever the state changes.
// The stream ends when the subscription is finished, the client disconnects, or the client loses
// read access.
func (a *API) serveSubscription(ctx context.Context, sub *eventSubscription) (*huma.StreamResponse, error) {
	// The client's position comes from a witness that is ahead of this one, or from before a
	// restore.
	if sub.nextSeq > a.backend.State().LastEventSeq()+1 {
		if _, err := a.readState(ctx, true); err != nil {
			return nil, err
		}
	}
	return a.newStreamResponse(ctx, func(w http.ResponseWriter, r *http.Request) {
		writeEventStreamHeader(w)
		if sub.sendsStartID {
			fmt.Fprintf(w, "id: %d\n\n", sub.nextSeq-1) // A write error is detected below.
		}
		ctx := r.Context()
		ctl := http.NewResponseController(w)
		beat := time.NewTicker(heartbeatInterval)
		defer beat.Stop()
		for r.Method != http.MethodHead {
			changed := a.backend.Changed()
			s := a.backend.State()
			// Apply the caller's current permissions, which may have changed since the stream
			// started.
			if sub.writeNewEvents(w, s, a.newEventMatcher(ctx, s, sub.matches)) != nil || ctl.Flush() != nil {
				return
			}
			if sub.isFinished(s) || a.hasLostReadAccess(ctx, s) {
				return
			}
			select {
			case <-changed:
			case <-beat.C:
				n := a.backend.NodeInfo()
				if _, err := fmt.Fprintf(w, ": %s, age %s\n\n", n.Name, formatAge(n.ContactAge)); err != nil {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

func writeEventStreamHeader(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // Proxies must not buffer the stream.
	w.WriteHeader(http.StatusOK)
}

// writeNewEvents sends the wanted events of s that the client has not received, and advances the
// position. If the position is outside the stored events, it first sends a gap event that explains
// why.
func (st *eventSubscription) writeNewEvents(
	w http.ResponseWriter, s *witness.State, wanted func(*entry.Event) bool,
) error {
	if to := min(max(st.nextSeq, oldestEventSeq(s)), s.LastEventSeq()+1); to != st.nextSeq {
		gap := api.Event{
			Seq:      to - 1,
			Index:    s.Index,
			Time:     apiconv.Time(s.Wall),
			Code:     KindGap,
			Kind:     KindGap,
			Severity: entry.SeverityWarn,
		}
		gap.Text = fmt.Sprintf("the events up to number %d are no longer in the stream. "+
			"Reload the current state from the API, and get the missed events from GET /v1/audit/export", gap.Seq)
		if to < st.nextSeq {
			gap.Text = fmt.Sprintf("cannot resume the stream, because event %d does not exist. "+
				"Either the witnesses were restored from a backup, "+
				"or the event came from a different witness cluster. "+
				"Reload the current state from the API", st.nextSeq-1)
		}
		if err := sendEvent(w, &gap); err != nil {
			return err
		}
		st.nextSeq = to
	}
	for seq, ev := range s.Events(st.nextSeq) {
		if st.nextSeq = seq + 1; wanted(ev) {
			if err := sendEvent(w, apiconv.Event(ev)); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendEvent writes one server-sent event, with the sequence number as its ID.
func sendEvent(w http.ResponseWriter, ev *api.Event) error {
	raw, err := json.Marshal(ev)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "id: %d\ndata: %s\n\n", ev.Seq, raw)
	return err
}
