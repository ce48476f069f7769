package cli

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/httpapi"
)

// watcher collects output and lets a test wait for a piece of it.
type watcher struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (w *watcher) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(p)
}

func (w *watcher) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

// until waits for a piece of output.
func (w *watcher) until(t *testing.T, piece string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(w.String(), piece); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no %q in:\n%s", piece, w.String())
		}
	}
}

// background runs a command until stop, which returns its exit code.
func background(t *testing.T, out io.Writer, args ...string) (stop func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan int, 1)
	go func() { done <- Run(ctx, args, strings.NewReader(""), out, out) }()
	return func() int {
		cancel()
		select {
		case code := <-done:
			return code
		case <-time.After(time.Minute):
			t.Fatal("the command does not end")
			return -1
		}
	}
}

func TestWatchPrintsEachChangeOnce(t *testing.T) {
	tr := newTrio(t)
	out := new(watcher)
	stop := background(t, out, "status", "--watch", "--interval", "100ms", "--server", tr.urls["UP"])
	out.until(t, "partial: demo: pg1 is primary")
	tr.event("w2 dies")
	out.until(t, "2 of 3 witnesses are up")
	tr.event("pg1 dies")
	out.until(t, "lease-lost")
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if n := strings.Count(out.String(), "partial: demo: pg1 is primary"); n != 1 {
		t.Errorf("the first picture is there %d times:\n%s", n, out.String())
	}
}

// The stream goes on at the next witness where the first one left it.
func TestEventsFollowSurvivesAWitness(t *testing.T) {
	tr := newTrio(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: tr.mem}))
	out := new(watcher)
	stop := background(t, out, "events", "--follow", "--since", "0", "-o", "json", "--server", first.URL+","+tr.urls["UP"])
	out.until(t, `"kind":"promoted"`)
	first.CloseClientConnections()
	first.Close()
	tr.event("pg1 dies")
	out.until(t, `"kind":"lease-lost"`)
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if n := strings.Count(out.String(), `"kind":"promoted"`); n != 1 {
		t.Errorf("an event is there %d times:\n%s", n, out.String())
	}
}

func TestEventsFollowGivesUp(t *testing.T) {
	tr := newTrio(t)
	if code, _, errs := run(t, "events", "--follow", "--server", tr.urls["DOWN"]); code != ExitError {
		t.Errorf("exit code %d: %s", code, errs)
	}
}

// A request outlives the witness that took it.
func TestOrderSurvivesAWitness(t *testing.T) {
	tr := newTrio(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: tr.mem}))
	out := new(watcher)
	changed := tr.mem.Changed()
	ended := make(chan int, 1)
	go func() {
		ended <- Run(context.Background(), []string{
			"fence", "off", "db3", "--yes", "--by", "anna", "--reason", "smoke", "--server", first.URL + "," + tr.urls["UP"],
		}, strings.NewReader(""), out, out)
	}()
	<-changed                  // the request is in the log
	_ = first.Listener.Close() // Close alone would wait for whoever is being served
	first.CloseClientConnections()
	defer first.Close()
	tr.work()
	select {
	case code := <-ended:
		if code != 0 || !strings.Contains(out.String(), "done:") {
			t.Errorf("exit code %d: %s", code, out.String())
		}
	case <-time.After(time.Minute):
		t.Fatal("the command does not end")
	}
	if n := len(maps.Collect(tr.mem.State().Requests())); n != 1 {
		t.Errorf("%d requests were made", n)
	}
}

func TestFrame(t *testing.T) {
	many, command := strings.Fields("a b c d e f g h i j k l"), strings.Repeat("$", 50)
	must.Equal(t, strings.Join(frame([][]string{{"head"}, {command}}, many, 20, 6), " "), "head "+command+" k l")
	must.Equal(t, strings.Join(frame([][]string{{"head"}, many, many}, many, 20, 7), " "), "head a b … and 10 lines a b … and 10 lines")
	must.Equal(t, len(frame([][]string{many, many, many}, many, 20, 2)), 2)
}

func TestWatchGoesOnAtAnotherWitness(t *testing.T) {
	tr := newTrio(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: tr.mem}))
	out := new(watcher)
	stop := background(t, out, "status", "--watch", "--interval", "1h", "--server", first.URL+","+tr.urls["UP"])
	out.until(t, "partial: demo: pg1 is primary")
	_ = first.Listener.Close()
	first.CloseClientConnections()
	defer first.Close()
	tr.event("pg1 dies")
	out.until(t, "failover: demo") // by the waiting read: the interval is not over
	must.Equal(t, stop(), 0)
	must.Equal(t, strings.Contains(out.String(), "witnessctl:"), false, out.String())
}

func TestACheckIsNotFiledUnderWitnesses(t *testing.T) {
	var out strings.Builder
	writeAttention(&out, new(apiconv.Condition(alert.NewCondition(alert.CheckFailing, "web", "check web fails"))))
	must.Equal(t, out.String(), "? checks: check web fails\n")
}
