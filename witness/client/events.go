package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// eventPollWait is how long a witness waits for a new event before it responds.
const eventPollWait = 10 * time.Second

// ErrEventGap means that the next event is no longer kept, or that the witnesses have fewer events
// than the caller has seen. Call [Client.LastEvent], read the current state again, and continue
// from there.
var ErrEventGap = errors.New("the witnesses do not have the requested events. " +
	"The events are too old, or were lost in a restore from backup. " +
	"Read the current state again, and continue from Client.LastEvent")

// LastEvent returns the sequence number of the newest event. It keeps trying until a witness with a
// quorum responds. It returns an error if ctx ends, if the witnesses refuse the request, or if
// their certificates are not trusted.
func (c *Client) LastEvent(ctx context.Context) (uint64, error) {
	var page api.EventsBody
	err := c.callWithRetry(ctx, Request{Method: http.MethodGet, Path: "/v1/events?consistent=1&since=-1"}, 0, &page)
	return page.LastSeq, err
}

// Events yields each event after the given sequence number once and in order, and waits for new
// ones. It moves to another witness if one fails or loses its quorum.
//
// After a restore from backup, the witnesses reuse the sequence numbers that followed the backup.
// Events does not always detect that, so read the current state again after a restore.
//
// The sequence ends with one error: that of ctx, [ErrEventGap], or a refusal by the witnesses.
func (c *Client) Events(ctx context.Context, after uint64) iter.Seq2[api.Event, error] {
	// This uses long polling, because the event stream of a partitioned witness stays open and
	// empty.
	return func(yield func(api.Event, error) bool) {
		since, index := after, uint64(0) // With index 0, a witness responds at once.
		for {
			var page api.EventsBody
			path := fmt.Sprintf("/v1/events?since=%d&index=%d&wait=%s", since, index, eventPollWait)
			err := c.callWithRetry(ctx, Request{Method: http.MethodGet, Path: path}, eventPollWait, &page)
			if err == nil && page.Gap {
				err = ErrEventGap
			}
			if err != nil {
				yield(api.Event{}, err)
				return
			}
			if len(page.Events) == 0 {
				since, index = page.LastSeq, page.Index // This skips the events that the caller may not see.
			}
			for _, event := range page.Events {
				if !yield(event, nil) {
					return
				}
				since, index = event.Seq, 0
			}
		}
	}
}
