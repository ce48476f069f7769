package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness/httpapi"
)

func (a *app) watchCommand() command {
	return command{
		use: "watch", flags: a.watch, short: "Status, clusters and events on one screen, until q",
		long: `watch shows status, clusters and the latest events, and refreshes them until q or
Ctrl-C. When the output is no terminal it prints them once for each change.`,
		example: "  witnessctl watch\n  witnessctl watch --interval 5s",
	}
}

func (a *app) watch(c *cobra.Command) action {
	var interval time.Duration
	c.Flags().DurationVar(&interval, "interval", time.Second, "pause between two looks")
	return func(ctx context.Context, _ []string) error {
		if interval < 100*time.Millisecond {
			return fmt.Errorf("--interval %s is too short: 100ms or more", interval)
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if a.format != formatTable || !isTerminal(a.out) {
			return a.watchPlain(ctx, interval)
		}
		return a.watchScreen(ctx, cancel, interval)
	}
}

// picture is what watch shows.
type picture struct {
	Status   httpapi.StatusBody    `json:"status"`
	Clusters []httpapi.ClusterView `json:"clusters"`
	Events   httpapi.EventsBody    `json:"events"`
}

func (a *app) look(ctx context.Context) (*picture, error) {
	v := &picture{}
	var list httpapi.ClusterList
	if err := a.get(ctx, "/v1/status", nil, &v.Status); err != nil {
		return nil, err
	}
	if err := a.get(ctx, "/v1/clusters", nil, &list); err != nil {
		return nil, err
	}
	v.Clusters = list.Clusters
	return v, a.get(ctx, "/v1/events", url.Values{"since": {"-20"}}, &v.Events)
}

func (v *picture) write(w io.Writer) {
	v.writeTop(w)
	writeEvents(w, v.Events.Events)
}

// writeTop has what must be on the first screen: what needs a person, the clusters and
// the witnesses.
func (v *picture) writeTop(w io.Writer) {
	writeNeeds(w, &v.Status)
	writeClusters(w, v.Clusters)
	var names []string
	for _, m := range v.Status.Members {
		switch {
		case m.Impaired != nil:
			m.Name += " " + strings.ToUpper(m.Impaired.Cause)
		case !m.Alive:
			m.Name += " AWAY"
		case m.Name == v.Status.Leader:
			m.Name += " leads"
		}
		names = append(names, m.Name)
	}
	fmt.Fprintf(w, "witnesses: %s\n", strings.Join(names, ", "))
}

// same is what has to differ for a change: indexes and ages always move on.
func (v *picture) same() string {
	c := *v
	c.Status.Meta, c.Status.Digest, c.Events.Meta = httpapi.Meta{ReadOnly: v.Status.ReadOnly}, "", httpapi.Meta{}
	c.Status.Role, c.Status.Term, c.Status.Text = "", 0, ""
	c.Status.Health.Why = "" // it has ages, too, as the texts about clusters have
	c.Status.Attention = slices.Clone(c.Status.Attention)
	for i := range c.Status.Attention {
		at := &c.Status.Attention[i]
		if at.Since = 0; at.Cluster != "" {
			at.Text = ""
		}
	}
	var b bytes.Buffer
	c.write(&b)
	return b.String()
}

// watchPlain prints what it sees whenever it changes.
func (a *app) watchPlain(ctx context.Context, interval time.Duration) error {
	last := ""
	for {
		v, err := a.look(ctx)
		now := ""
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			now = err.Error()
			if now != last {
				fmt.Fprintln(a.err, "witnessctl:", err)
			}
		default:
			if now = v.same(); now != last {
				if err := a.print(v, v.write); err != nil {
					return nil // nobody reads it any more
				}
			}
		}
		last = now
		if !pause(ctx, interval) {
			return nil
		}
	}
}

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // other screen, no cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	home        = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// watchScreen draws on the whole terminal until q or the end of ctx.
func (a *app) watchScreen(ctx context.Context, cancel context.CancelFunc, interval time.Duration) error {
	if restore, err := singleKeys(a.stdin); err == nil {
		defer restore()
		// The reader of keys ends with the program: a read of a terminal
		// cannot be interrupted.
		go func() {
			key := make([]byte, 1)
			for {
				if n, err := a.stdin.Read(key); err != nil || n == 1 && (key[0] == 'q' || key[0] == 'Q' || key[0] == 3) {
					cancel()
					return
				}
			}
		}()
	}
	fmt.Fprint(a.out, enterScreen)
	defer fmt.Fprint(a.out, leaveScreen)
	for {
		top, log := newPage(a.out), newPage(a.out)
		if v, err := a.look(ctx); err != nil {
			fmt.Fprintln(top, "witnessctl:", err)
		} else {
			v.writeTop(top)
			writeEvents(log, v.Events.Events)
		}
		if ctx.Err() != nil {
			return nil
		}
		_, rows := screenSize(a.out)
		fmt.Fprint(a.out, frame(top.lines(), log.lines(), rows, time.Now().Format(time.TimeOnly)))
		if !pause(ctx, interval) {
			return nil
		}
	}
}

// frame fills a screen: first what must be seen, then as many of the newest events as
// there is room for.
func frame(top, log []string, rows int, clock string) string {
	room := max(rows-1, 1)
	if more := len(top) - room; more > 0 {
		top = append(top[:max(room-1, 0):max(room-1, 0)], fmt.Sprintf("… and %s: witnessctl status", count(more+1, "line")))
	}
	log = log[max(len(log)-(room-len(top)), 0):]
	lines := append(append(top[:len(top):len(top)], log...), clock+"  q quits")
	return home + strings.Join(lines, clearLine+"\r\n") + clearLine + clearBelow
}
