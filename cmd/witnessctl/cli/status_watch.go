package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
)

// watchFlags are the flags of `witnessctl status` that apply only with --watch.
var watchFlags = []string{"interval", "once", "name", "status", "limit"}

func (a *app) watch(c *cobra.Command) action {
	var once bool
	var name, word string
	var limit int
	w := &onlooker{app: a}
	c.Flags().DurationVar(&w.interval, "interval", time.Second, "with --watch: refresh at this interval, even if nothing has changed")
	c.Flags().BoolVar(&once, "once", false, "with --watch: print the overview once, and exit")
	c.Flags().StringVar(&name, "name", "", "with --watch: show only clusters whose name contains this text")
	c.Flags().StringVar(&word, "status", "", "with --watch: show only clusters with these health statuses, such as down,failover")
	c.Flags().IntVar(&limit, "limit", 50, "with --watch: maximum number of clusters to show")
	return func(ctx context.Context, _ []string) error {
		if w.interval < 100*time.Millisecond {
			return fmt.Errorf("--interval must be at least 100ms, not %s", w.interval)
		}
		w.filter = []string{"q", name, "status", word, "limit", fmt.Sprint(limit)}
		switch {
		case once:
			if err := w.look(ctx); err != nil {
				return err
			}
			return a.print(w.picture, w.write)
		case a.format != formatTable || !isTerminal(a.out):
			return w.plain(ctx)
		}
		return w.screen(ctx)
	}
}

// onlooker keeps a picture up to date.
type onlooker struct {
	app      *app
	interval time.Duration
	filter   []string // names and values of the query
	picture
}

// look waits for a change, or for the interval; the first time for neither.
func (w *onlooker) look(ctx context.Context) error {
	read := func(path string, query url.Values, wait time.Duration, out any) error {
		c := get(path, query)
		c.wait, c.brief = wait, true
		return w.app.send(ctx, c, out)
	}
	next, wait := picture{Events: w.Events}, min(w.interval, time.Minute)
	if err := read("/v1/overview", query(append(w.filter, "index", fmt.Sprint(w.Index), "wait", wait.String())...), wait, &next.Overview); err != nil {
		return err
	}
	if next.Index != w.Index {
		next.Events.Events = nil
		if err := read("/v1/events", query("since", "-20"), 0, &next.Events); err != nil {
			return err
		}
	}
	w.picture = next
	return nil
}

// follow shows what each look brings, at most twice a second, until ctx ends or show has had enough. Only a wrong call ends it with an error.
func (w *onlooker) follow(ctx context.Context, show func(error) bool) error {
	for {
		began := time.Now()
		err := w.look(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if codeOf(err) == api.CodeInvalid {
			return err
		}
		if err != nil {
			w.Index = 0 // whoever answers first does so at once
		}
		if !show(err) || !retry.Sleep(ctx, min(w.interval, 500*time.Millisecond)-time.Since(began)) {
			return nil
		}
	}
}

// plain prints what it sees whenever it changes.
func (w *onlooker) plain(ctx context.Context) error {
	last := ""
	return w.follow(ctx, func(err error) bool {
		before := last
		if err != nil {
			if last = err.Error(); last != before {
				usererror.Print(w.app.err, ProgramName, err)
			}
			return true
		}
		last = w.same()
		return last == before || w.app.print(w.picture, w.write) == nil // else nobody reads it any more
	})
}

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // other screen, no cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	home        = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// screen draws on the whole terminal until q or the end of ctx.
func (w *onlooker) screen(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, out := w.app.stdin, w.app.out
	if restore, err := singleKeys(in); err == nil {
		defer restore()
		// The reader of keys ends with the program: a read of a terminal
		// cannot be interrupted.
		go func() {
			key := make([]byte, 1)
			for {
				if n, err := in.Read(key); err != nil || n == 1 && (key[0] == 'q' || key[0] == 'Q' || key[0] == 3) {
					cancel()
					return
				}
			}
		}()
	}
	fmt.Fprint(out, enterScreen)
	defer fmt.Fprint(out, leaveScreen)
	return w.follow(ctx, func(err error) bool {
		cols, rows := screenSize(out)
		draw := func(write func(io.Writer)) []string {
			p := &page{cols: cols}
			if write(p); p.Len() == 0 {
				return nil
			}
			return p.lines()
		}
		parts, log, clock := each(w.parts(), draw), draw(w.writeEvents), time.Now().Format("15:04:05 MST")
		if err != nil {
			parts, log = [][]string{draw(func(p io.Writer) { usererror.Print(p, ProgramName, err) })}, nil
		}
		lines := frame(parts, log, cols, rows-1)
		if coloured() {
			lines = each(lines, paint)
		}
		// A line is cleared first: afterwards, a full one would lose its last character.
		_, err = fmt.Fprint(out, home+clearLine+strings.Join(append(lines, clock+"  press q to quit"), "\r\n"+clearLine)+clearBelow)
		return err == nil
	})
}

// frame fits parts into so many rows. The longest gives way first, and what room is left has the newest events.
func frame(parts [][]string, log []string, cols, rows int) []string {
	height := func(lines []string) (n int) {
		for _, line := range lines { // a command is not folded: the terminal does that
			n += max(1, (utf8.RuneCountInString(line)+cols-1)/cols)
		}
		return n
	}
	var lines []string
	for most := max(rows, 1); most > 0; most-- {
		lines = nil
		for _, part := range parts {
			if len(part) > most {
				part = append(part[:most-1:most-1], "… and "+count(len(part)-most+1, "line"))
			}
			lines = append(lines, part...)
		}
		if height(lines) <= rows {
			break
		}
	}
	for len(log) > 0 && height(lines)+height(log) > rows {
		log = log[1:]
	}
	return append(lines[:min(len(lines), max(rows, 1))], log...)
}
