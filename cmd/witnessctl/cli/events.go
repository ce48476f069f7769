package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/entry"
)

func (a *app) eventsCommand() command {
	return command{
		use: "events", flags: a.showEvents, short: "Show recent events, or follow new ones",
		example: "  witnessctl events\n  witnessctl events --follow\n  witnessctl events --since 1200 -o json",
	}
}

// showEvents defines the flags of `witnessctl events` and returns its action, which prints recent
// events or follows new ones.
func (a *app) showEvents(c *cobra.Command) action {
	var follow bool
	var from int64
	c.Flags().BoolVar(&follow, "follow", false, "print new events until interrupted (with -o json, one event per line)")
	c.Flags().Int64Var(&from, "since", -50,
		"show the events after the given event number. A negative value, such as -20, shows the latest 20 events")
	return func(ctx context.Context, _ []string) error {
		if follow {
			return a.followEvents(ctx, from)
		}
		request := getCall("/v1/events", buildQuery("since", strconv.FormatInt(from, 10)))
		return sendAndPrint(ctx, a, request, func(w io.Writer, body *adminapi.EventsBody) {
			writeReadOnlyNote(w, &body.Meta)
			if body.Gap {
				fmt.Fprintln(w, "(earlier events are no longer stored)")
			}
			writeEvents(w, body.Events)
		})
	}
}

func writeEvents(w io.Writer, events []*api.Event) {
	for _, ev := range events {
		fmt.Fprintln(w, usererror.Wrap(formatEvent(ev)))
	}
}

// formatEvent formats an event as one line. The severity is shown unless it is "info".
func formatEvent(ev *api.Event) string {
	level := ""
	if ev.Severity != entry.SeverityInfo {
		level = strings.ToUpper(ev.Severity) + " "
	}
	return fmt.Sprintf("%6d  %s  %s%s: %s%s",
		ev.Seq, formatTime(ev.Time), level, ev.Kind, ev.Text, formatAttributionSuffix(ev))
}

// followEvents prints the events after the number from, until ctx ends. If a witness fails, it
// continues at the next witness after the last printed event. It gives up after three rounds of
// failures without an event.
func (a *app) followEvents(ctx context.Context, from int64) error {
	server, failures := 0, 0
	for {
		err := a.streamEvents(ctx, a.servers[server%len(a.servers)], from, func(ev *api.Event) error {
			from = int64(ev.Seq)
			failures = 0
			return a.printEvent(ev)
		})

		switch {
		case ctx.Err() != nil:
			return nil
		case apiErrorCode(err) != "", errors.Is(err, errOutputClosed):
			return err
		}
		server++
		failures++
		if failures > 3*len(a.servers) {
			return fmt.Errorf("cannot follow events, because the connection to each witness in --server keeps "+
				"failing. Check the witnesses with `witnessctl status`. Last error: %w", unwrapURLError(err))
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return nil
		}
	}
}

// errOutputClosed means that standard output cannot be written, so following events is pointless.
var errOutputClosed = errors.New("standard output is closed")

// printEvent prints one event of a stream: as a line of text, as one line of JSON, or as a YAML
// document.
func (a *app) printEvent(ev *api.Event) error {
	if a.format == formatTable {
		if _, err := fmt.Fprintln(a.out, usererror.Wrap(escape.Line(formatEvent(ev)))); err != nil {
			return errOutputClosed
		}
		return nil
	}
	raw, err := json.Marshal(ev)
	if err != nil {
		return err
	}
	if a.format == formatYAML {
		if raw, err = toYAML(raw); err != nil {
			return err
		}
		raw = append([]byte("---\n"), raw[:len(raw)-1]...)
	}
	if _, err := fmt.Fprintf(a.out, "%s\n", escape.Quoted(string(raw))); err != nil {
		return errOutputClosed
	}
	return nil
}

// streamEvents reads the server-sent events of one witness, and calls handle for each event. It
// always returns an error when the stream ends. A silence of 45 s, which is three heartbeats, also
// ends the stream.
func (a *app) streamEvents(parent context.Context, server string, from int64, handle func(*api.Event) error) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	silence := time.AfterFunc(45*time.Second, func() { cancel(errors.New("the witness stopped sending data")) })
	defer silence.Stop()
	res, err := a.sendHTTPRequest(ctx, server, apiCall{
		method: http.MethodGet,
		path:   "/v1/events/stream",
		query:  url.Values{"since": {strconv.FormatInt(from, 10)}},
	})
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if err := client.CheckResponse(res); err != nil {
		return err
	}
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		silence.Reset(45 * time.Second)
		data, ok := strings.CutPrefix(lines.Text(), "data: ")
		if !ok {
			continue
		}
		var ev api.Event
		if err := a.decodeForOutput([]byte(data), &ev); err != nil {
			return err
		}
		if err := handle(&ev); err != nil {
			return err
		}
	}
	return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

// formatAttributionSuffix returns the author, the reason and the ticket of the command that caused
// an event, for the end of its line. It omits the parts that the event's text already contains.
func formatAttributionSuffix(ev *api.Event) string {
	if ev.Attribution == nil {
		return ""
	}
	out := ""
	if by := ev.Attribution.String(); by != "" && !strings.Contains(ev.Text, by) {
		out += ", by " + by
	}
	// An event's text contains the reason without its final period.
	if why := ev.Attribution.Reason; why != "" && !strings.Contains(ev.Text, strings.TrimSuffix(why, ".")) {
		if ev.Kind == "refused" {
			out += " (the requester's comment: " + why + ")"
		} else {
			out += formatReasonSuffix(why)
		}
	}
	if t := ev.Attribution.Ticket; t != "" && !strings.Contains(ev.Text, t) {
		out += " [" + t + "]"
	}
	return out
}
