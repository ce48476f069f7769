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
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/entry"
)

func (a *app) eventsCommand() command {
	return command{
		use: "events", flags: a.events, short: "Show recent events, or follow new ones",
		example: "  witnessctl events\n  witnessctl events --follow\n  witnessctl events --since 1200 -o json",
	}
}

func (a *app) events(c *cobra.Command) action {
	var follow bool
	var from int64
	c.Flags().BoolVar(&follow, "follow", false, "print new events until interrupted (with -o json, one event per line)")
	c.Flags().Int64Var(&from, "since", -50, "show the events after this event number (a negative value, such as -20, shows the latest 20 events)")
	return func(ctx context.Context, _ []string) error {
		if follow {
			return a.followEvents(ctx, from)
		}
		return do(ctx, a, get("/v1/events", query("since", strconv.FormatInt(from, 10))), func(w io.Writer, body *adminapi.EventsBody) {
			readOnlyNote(w, &body.Meta)
			if body.Gap {
				fmt.Fprintln(w, "(earlier events are no longer stored)")
			}
			writeEvents(w, body.Events)
		})
	}
}

func writeEvents(w io.Writer, events []*api.Event) {
	for _, ev := range events {
		fmt.Fprintln(w, eventLine(ev))
	}
}

func eventLine(ev *api.Event) string {
	level := ""
	if ev.Severity != entry.SeverityInfo {
		level = strings.ToUpper(ev.Severity) + " "
	}
	return fmt.Sprintf("%6d  %s  %s%s: %s%s", ev.Seq, when(ev.Time), level, ev.Kind, ev.Text, told(ev))
}

// followEvents shows events until ctx ends. When a witness goes away the next
// one continues where it stopped.
func (a *app) followEvents(ctx context.Context, from int64) error {
	server, failures := 0, 0
	for {
		err := a.streamEvents(ctx, a.servers[server%len(a.servers)], from, func(ev *api.Event) error {
			from, failures = int64(ev.Seq), 0
			return a.printEvent(ev)
		})

		switch {
		case ctx.Err() != nil:
			return nil
		case codeOf(err) != "", errors.Is(err, errOutput):
			return err
		}
		server++
		if failures++; failures > 3*len(a.servers) {
			return fmt.Errorf("cannot follow events, because no witness is reachable: %w", reason(err))
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return nil
		}
	}
}

// errOutput says that nobody reads the output any more.
var errOutput = errors.New("standard output is closed")

func (a *app) printEvent(ev *api.Event) error {
	if a.format == formatTable {
		if _, err := fmt.Fprintln(a.out, escape.Line(eventLine(ev))); err != nil {
			return errOutput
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
		return errOutput
	}
	return nil
}

// streamEvents reads the event stream of one witness. It returns an error when
// the stream ends; silence for three heartbeats is an end, too.
func (a *app) streamEvents(parent context.Context, server string, from int64, show func(*api.Event) error) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	silence := time.AfterFunc(45*time.Second, func() { cancel(errors.New("the witness stopped sending data")) })
	defer silence.Stop()
	res, err := a.request(ctx, server, call{method: http.MethodGet, path: "/v1/events/stream", query: url.Values{"since": {strconv.FormatInt(from, 10)}}})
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
		if err := a.decode([]byte(data), &ev); err != nil {
			return err
		}
		if err := show(&ev); err != nil {
			return err
		}
	}
	return cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

// told is what the text of an event leaves out of who gave the command behind it.
func told(ev *api.Event) string {
	if ev.Attribution == nil {
		return ""
	}
	out := ""
	if by := ev.Attribution.String(); by != "" && !strings.Contains(ev.Text, by) {
		out += ", by " + by
	}
	if why := ev.Attribution.Reason; why != "" && !strings.Contains(ev.Text, why) {
		out += givenReason(why)
	}
	if t := ev.Attribution.Ticket; t != "" && !strings.Contains(ev.Text, t) {
		out += " [" + t + "]"
	}
	return out
}
