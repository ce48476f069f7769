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

// heartbeat is the pause after which a silent stream shows that it is alive. It is shorter than writeTime, after which
// HTTP/2 would end the stream.
const heartbeat = 15 * time.Second

// KindGap is the kind of an event that stands in a stream for those which cannot be sent. It is in no history.
const KindGap = "gap"

// ResumeInput is part of every stream of events (HTML Standard, section 9.2).
type ResumeInput struct {
	LastEventID string `header:"Last-Event-ID" doc:"ID of the last event that the client received from any witness. The stream resumes after that event"`
}

type streamInput struct {
	Since int64 `query:"since" doc:"start after this sequence number, as in GET /v1/events. If omitted, only new events are sent. The Last-Event-ID header takes precedence"`
	EventFilter
	ResumeInput

	fromNow bool
}

// Resolve tells no since from since=0. An old proof that a host is off must not look like news.
func (in *streamInput) Resolve(ctx huma.Context) []error {
	in.fromNow = ctx.Query("since") == ""
	return nil
}

// stream is which events are sent. It keeps nothing for the client but a number, so a slow one costs no memory.
type stream struct {
	next uint64
	keep func(*witness.State, *entry.Event) bool
	over func(*witness.State) bool
	tell bool // where it begins: a client that loses it before the first event can come back there
}

// eventStream sends events until the client or the server goes.
func (a *API) eventStream(ctx context.Context, in *streamInput) (*huma.StreamResponse, error) {
	s := a.b.State()
	if in.fromNow {
		in.Since = int64(s.LastEventSeq())
	}
	since, err := resume("header.Last-Event-ID", in.LastEventID, in.Since)
	if err != nil {
		return nil, err
	}
	return a.send(ctx, &stream{start(s, since, a.wanted(ctx, s, in.EventFilter.has)), in.EventFilter.has, func(*witness.State) bool { return false }, in.fromNow && in.LastEventID == ""})
}

type followInput struct {
	ID string `path:"id" maxLength:"40" doc:"ID of a request or of a power action"`
	ResumeInput
}

func (in *followInput) target(s *witness.State) access.Target { return ofOrder(s, in.ID) }

// followFence sends the events of one request, or of an action that nobody asked for, until it is over.
func (a *API) followFence(ctx context.Context, in *followInput) (*huma.StreamResponse, error) {
	s := a.b.State()
	var st stream
	var index uint64 // of the entry that it began with
	switch request, action := find(s, in.ID); {
	case request != nil:
		index = request.ID
		st.keep = func(s *witness.State, ev *entry.Event) bool {
			r := s.Request(request.ID) // it may share an action with another one
			return ev.Request == request.ID || r != nil && ev.Action != "" && (ev.Action == r.Action || ev.Action == r.PowerOffAction)
		}
		st.over = func(s *witness.State) bool { r := s.Request(request.ID); return r == nil || !r.IsOpen() }
	case action != nil:
		index = action.Index
		st.keep = func(_ *witness.State, ev *entry.Event) bool { return ev.Action == action.ID }
		st.over = func(s *witness.State) bool {
			act := s.Action(action.ID)
			return act == nil || act.Outcome != cluster.OutcomePending
		}
	default:
		return nil, noFence(in.ID)
	}
	st.next = oldest(s)
	for _, first := range s.Events(0) {
		if first.Index >= index && st.next > 1 { // its beginning is gone
			st.next--
		}
		break
	}
	last, err := resume("header.Last-Event-ID", in.LastEventID, int64(st.next-1))
	if err != nil {
		return nil, err
	}
	st.next = uint64(last) + 1
	if in.LastEventID != "" && st.over(s) && !st.left(s) { // browsers come back after every end, but not after 204
		return &huma.StreamResponse{Body: func(ctx huma.Context) { ctx.SetStatus(http.StatusNoContent) }}, nil
	}
	return a.send(ctx, &st)
}

// left says whether there is something to send.
func (st *stream) left(s *witness.State) bool {
	for _, ev := range s.Events(st.next) {
		if st.keep(s, ev) {
			return true
		}
	}
	return st.next < oldest(s)
}

// send answers with a stream.
func (a *API) send(ctx context.Context, st *stream) (*huma.StreamResponse, error) {
	if st.next > a.b.State().LastEventSeq()+1 { // the client comes from a witness that is ahead, or from before a restore
		if _, err := a.read(ctx, true); err != nil {
			return nil, err
		}
	}
	return a.streaming(ctx, func(w http.ResponseWriter, r *http.Request) {
		beginEvents(w)
		if st.tell {
			fmt.Fprintf(w, "id: %d\n\n", st.next-1) // a client that is gone is noticed below
		}
		ctx, ctl, beat := r.Context(), http.NewResponseController(w), time.NewTicker(heartbeat)
		defer beat.Stop()
		for r.Method != http.MethodHead {
			changed := a.b.Changed()
			s := a.b.State()
			// By what they may see now, not when they came.
			if st.write(w, s, a.wanted(ctx, s, st.keep)) != nil || ctl.Flush() != nil || st.over(s) || a.over(ctx, s) {
				return
			}
			select {
			case <-changed:
			case <-beat.C:
				n := a.b.NodeInfo()
				if _, err := fmt.Fprintf(w, ": %s, age %s\n\n", n.Name, ago(n.ContactAge)); err != nil {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

func beginEvents(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // proxies must not collect it
	w.WriteHeader(http.StatusOK)
}

// write sends what a state has beyond what was sent, after a gap if something is missing.
func (st *stream) write(w http.ResponseWriter, s *witness.State, wanted func(*entry.Event) bool) error {
	if to := min(max(st.next, oldest(s)), s.LastEventSeq()+1); to != st.next {
		gap := api.Event{Seq: to - 1, Index: s.Index, Time: apiconv.Time(s.Wall), Code: KindGap, Kind: KindGap, Severity: entry.SeverityWarn}
		gap.Text = fmt.Sprintf("the events up to number %d are no longer in the stream. "+
			"Reload the current state from the API, and get the missed events from GET /v1/audit/export", gap.Seq)
		if to < st.next {
			gap.Text = fmt.Sprintf("cannot resume the stream, because event %d does not exist. "+
				"Either the witnesses were restored from a backup, or the event came from a different witness cluster. "+
				"Reload the current state from the API", st.next-1)
		}
		if err := sendEvent(w, &gap); err != nil {
			return err
		}
		st.next = to
	}
	for seq, ev := range s.Events(st.next) {
		if st.next = seq + 1; wanted(ev) {
			if err := sendEvent(w, apiconv.Event(ev)); err != nil {
				return err
			}
		}
	}
	return nil
}

func sendEvent(w http.ResponseWriter, ev *api.Event) error {
	raw, err := json.Marshal(ev)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "id: %d\ndata: %s\n\n", ev.Seq, raw)
	return err
}
