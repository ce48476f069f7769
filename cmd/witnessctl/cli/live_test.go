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

// outputRecorder collects output concurrently, and lets a test wait for a part of it.
type outputRecorder struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (w *outputRecorder) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(p)
}

func (w *outputRecorder) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

// waitFor waits for up to a minute until the output contains piece.
func (w *outputRecorder) waitFor(t *testing.T, piece string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(w.String(), piece); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no %q in:\n%s", piece, w.String())
		}
	}
}

// runInBackground starts a command. The returned function interrupts the command and returns its
// exit code.
func runInBackground(t *testing.T, out io.Writer, args ...string) (stop func() int) {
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
	fx := newFixture(t)
	out := new(outputRecorder)
	stop := runInBackground(t, out, "status", "--watch", "--interval", "100ms", "--server", fx.urls["UP"])
	out.waitFor(t, "partial: demo: pg1 is primary")
	fx.triggerEvent("w2 dies")
	out.waitFor(t, "2 of 3 witnesses are up")
	fx.triggerEvent("pg1 dies")
	out.waitFor(t, "lease-lost")
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if n := strings.Count(out.String(), "partial: demo: pg1 is primary"); n != 1 {
		t.Errorf("the first picture is there %d times:\n%s", n, out.String())
	}
}

// The event stream continues at the next witness, without repeating an event.
func TestEventsFollowResumesAtNextWitness(t *testing.T) {
	fx := newFixture(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: fx.mem}))
	out := new(outputRecorder)
	stop := runInBackground(t, out, "events", "--follow", "--since", "0", "-o", "json", "--server",
		first.URL+","+fx.urls["UP"])
	out.waitFor(t, `"kind":"promoted"`)
	first.CloseClientConnections()
	first.Close()
	fx.triggerEvent("pg1 dies")
	out.waitFor(t, `"kind":"lease-lost"`)
	if code := stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if n := strings.Count(out.String(), `"kind":"promoted"`); n != 1 {
		t.Errorf("an event is there %d times:\n%s", n, out.String())
	}
}

func TestEventsFollowGivesUp(t *testing.T) {
	fx := newFixture(t)
	if code, _, errs := runCLI(t, "events", "--follow", "--server", fx.urls["DOWN"]); code != ExitError {
		t.Errorf("exit code %d: %s", code, errs)
	}
}

// A request completes exactly once, even if the witness that accepted it fails.
func TestRequestSurvivesAWitnessFailure(t *testing.T) {
	fx := newFixture(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: fx.mem}))
	out := new(outputRecorder)
	changed := fx.mem.Changed()
	ended := make(chan int, 1)
	go func() {
		ended <- Run(context.Background(), []string{
			"fence", "off", "db3", "--yes", "--by", "anna", "--reason", "smoke", "--server",
			first.URL + "," + fx.urls["UP"],
		}, strings.NewReader(""), out, out)
	}()
	<-changed                  // The request is now in the Raft log.
	_ = first.Listener.Close() // Close alone would wait for the running request.
	first.CloseClientConnections()
	defer first.Close()
	fx.runUntilIdle()
	select {
	case code := <-ended:
		if code != 0 || !strings.Contains(out.String(), "done:") {
			t.Errorf("exit code %d: %s", code, out.String())
		}
	case <-time.After(time.Minute):
		t.Fatal("the command does not end")
	}
	if n := len(maps.Collect(fx.mem.State().Requests())); n != 1 {
		t.Errorf("%d requests were made", n)
	}
}

func TestFitToScreen(t *testing.T) {
	many, command := strings.Fields("a b c d e f g h i j k l"), strings.Repeat("$", 50)
	must.Equal(t, strings.Join(fitToScreen([][]string{{"head"}, {command}}, many, 20, 6), " "), "head "+command+" k l")
	must.Equal(t, strings.Join(fitToScreen([][]string{{"head"}, many, many}, many, 20, 7), " "),
		"head a b … and 10 lines a b … and 10 lines")
	must.Equal(t, len(fitToScreen([][]string{many, many, many}, many, 20, 2)), 2)
}

func TestWatchReconnectsToAnotherWitness(t *testing.T) {
	fx := newFixture(t)
	first := httptest.NewServer(httpapi.New(httpapi.Options{Backend: fx.mem}))
	out := new(outputRecorder)
	stop := runInBackground(t, out, "status", "--watch", "--interval", "1h", "--server", first.URL+","+fx.urls["UP"])
	out.waitFor(t, "partial: demo: pg1 is primary")
	_ = first.Listener.Close()
	first.CloseClientConnections()
	defer first.Close()
	fx.triggerEvent("pg1 dies")
	out.waitFor(t, "failover: demo") // The long poll delivers this change, because the interval has not passed.
	must.Equal(t, stop(), 0)
	must.Equal(t, strings.Contains(out.String(), "witnessctl:"), false, out.String())
}

func TestFailingCheckIsListedUnderChecks(t *testing.T) {
	var out strings.Builder
	writeCondition(&out, new(apiconv.Condition(alert.NewCondition(alert.CheckFailing, "web", "check web fails"))))
	must.Equal(t, out.String(), "? checks: check web fails\n")
}
