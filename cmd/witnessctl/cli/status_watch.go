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

// watchStatus defines the flags of `status --watch` and returns its action. The action uses the
// full screen on a terminal, and otherwise prints the overview after each change.
func (a *app) watchStatus(c *cobra.Command) action {
	var once bool
	var name, statuses string
	var limit int
	w := &statusWatcher{app: a}
	c.Flags().DurationVar(&w.interval, "interval", time.Second,
		"with --watch: refresh at the given interval, even if nothing has changed")
	c.Flags().BoolVar(&once, "once", false, "with --watch: print one snapshot of the live overview instead of "+
		"refreshing it")
	c.Flags().StringVar(&name, "name", "", "with --watch: show only clusters whose name contains the given text")
	c.Flags().StringVar(&statuses, "status", "",
		"with --watch: show only clusters with the given health statuses, such as down,failover")
	c.Flags().IntVar(&limit, "limit", 50, "with --watch: maximum number of clusters to show")
	return func(ctx context.Context, _ []string) error {
		if w.interval < 100*time.Millisecond {
			return fmt.Errorf("--interval must be at least 100ms, not %s", w.interval)
		}
		w.filter = []string{"q", name, "status", statuses, "limit", fmt.Sprint(limit)}
		switch {
		case once:
			if err := w.refreshSnapshot(ctx); err != nil {
				return err
			}
			return a.print(w.statusSnapshot, w.write)
		case a.format != formatTable || !isTerminal(a.out):
			return w.printOnChange(ctx)
		}
		return w.runFullScreen(ctx)
	}
}

// statusWatcher keeps a snapshot of the status up to date for `status --watch`.
type statusWatcher struct {
	app      *app
	interval time.Duration
	filter   []string // filter has the names and values of query parameters, alternating.
	statusSnapshot
}

// refreshSnapshot replaces the snapshot with a new one. The witness delays its response until the
// state changes or the interval passes, except on the first call. Events are fetched only after a
// change.
func (w *statusWatcher) refreshSnapshot(ctx context.Context) error {
	read := func(path string, query url.Values, wait time.Duration, out any) error {
		c := getCall(path, query)
		c.wait = wait
		// failFast gives up on an unresponsive witness early, and keeps using the one that
		// responds.
		c.failFast = true
		return w.app.send(ctx, c, out)
	}
	next := statusSnapshot{Events: w.Events}
	wait := min(w.interval, time.Minute)
	// The parameter "index" is the Raft log index of the current snapshot. The witness waits for a
	// later one.
	params := buildQuery(append(w.filter, "index", fmt.Sprint(w.Index), "wait", wait.String())...)
	if err := read("/v1/overview", params, wait, &next.Overview); err != nil {
		return err
	}
	if next.Index != w.Index {
		next.Events.Events = nil
		if err := read("/v1/events", buildQuery("since", "-20"), 0, &next.Events); err != nil {
			return err
		}
	}
	w.statusSnapshot = next
	return nil
}

// pollUntilDone refreshes the snapshot and calls render with the error of each refresh. It does so
// at most twice per second, unless the interval is shorter, until ctx ends or render returns false.
// It returns an error only if the witness rejects the request as invalid.
func (w *statusWatcher) pollUntilDone(ctx context.Context, render func(error) bool) error {
	for {
		began := time.Now()
		err := w.refreshSnapshot(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if apiErrorCode(err) == api.CodeInvalid {
			return err
		}
		if err != nil {
			w.Index = 0 // With index 0, the next witness that is reachable responds immediately.
		}
		if !render(err) || !retry.Sleep(ctx, min(w.interval, 500*time.Millisecond)-time.Since(began)) {
			return nil
		}
	}
}

// printOnChange prints the snapshot whenever it changes, and an error whenever it differs from the
// previous one. It is for output that is not a full-screen display.
func (w *statusWatcher) printOnChange(ctx context.Context) error {
	last := ""
	return w.pollUntilDone(ctx, func(err error) bool {
		before := last
		if err != nil {
			if last = err.Error(); last != before {
				usererror.Print(w.app.err, ProgramName, err)
			}
			return true
		}
		last = w.comparisonKey()
		// A failed write means that the output is closed, which ends the watch.
		return last == before || w.app.print(w.statusSnapshot, w.write) == nil
	})
}

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // This switches to the alternate screen and hides the cursor.
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	cursorHome  = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

// runFullScreen redraws the snapshot on the whole terminal until the operator presses q or ctx
// ends.
func (w *statusWatcher) runFullScreen(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, out := w.app.stdin, w.app.out
	if restore, err := enableSingleKeyInput(in); err == nil {
		defer restore()
		// This goroutine may run until the program exits, because a read from a terminal cannot be
		// interrupted.
		go func() {
			key := make([]byte, 1)
			for {
				n, err := in.Read(key)
				isQuitKey := key[0] == 'q' || key[0] == 'Q' || key[0] == 3 // 3 is Ctrl-C.
				if err != nil || (n == 1 && isQuitKey) {
					cancel()
					return
				}
			}
		}()
	}
	fmt.Fprint(out, enterScreen)
	defer fmt.Fprint(out, leaveScreen)
	return w.pollUntilDone(ctx, func(err error) bool {
		cols, rows := screenSize(out)
		draw := func(write func(io.Writer)) []string {
			p := &outputBuffer{cols: cols}
			write(p)
			if p.Len() == 0 {
				return nil
			}
			return p.renderLines()
		}
		sections := mapSlice(w.sectionWriters(), draw)
		eventLines := draw(w.writeEvents)
		clock := time.Now().Format("15:04:05 MST")
		if err != nil {
			sections = [][]string{draw(func(p io.Writer) { usererror.Print(p, ProgramName, err) })}
			eventLines = nil
		}
		lines := fitToScreen(sections, eventLines, cols, rows-1)
		if isColorEnabled() {
			lines = mapSlice(lines, colorizeLine)
		}
		// Each line is cleared before it is written. Clearing it afterward would erase the last
		// character of a full-width line.
		_, err = fmt.Fprint(out,
			cursorHome+clearLine+strings.Join(append(lines, clock+"  press q to quit"), "\r\n"+clearLine)+clearBelow)
		return err == nil
	})
}

// fitToScreen returns the lines that fit on a screen of the given size. It shortens the longest
// sections first, and fills the remaining rows with the newest events.
func fitToScreen(sections [][]string, eventLines []string, cols, rows int) []string {
	height := func(lines []string) (n int) {
		// Commands are not wrapped by this program, so one line can take several rows of the
		// terminal.
		for _, line := range lines {
			n += max(1, (utf8.RuneCountInString(line)+cols-1)/cols)
		}
		return n
	}
	var lines []string
	for maxLines := max(rows, 1); maxLines > 0; maxLines-- {
		lines = nil
		for _, section := range sections {
			if len(section) > maxLines {
				section = append(section[:maxLines-1:maxLines-1], "… and "+formatCount(len(section)-maxLines+1, "line"))
			}
			lines = append(lines, section...)
		}
		if height(lines) <= rows {
			break
		}
	}
	for len(eventLines) > 0 && height(lines)+height(eventLines) > rows {
		eventLines = eventLines[1:]
	}
	return append(lines[:min(len(lines), max(rows, 1))], eventLines...)
}
