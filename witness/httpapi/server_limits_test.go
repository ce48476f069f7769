package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
)

// pipeListener accepts the far ends of pipes, so that a real HTTP server with
// its deadlines runs on the clock of a synctest bubble.
type pipeListener struct {
	conns chan net.Conn
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	c, ok := <-l.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.conns) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "pipe"} }

// startPipeServer serves the API of d until the test ends, and returns a function that connects to
// it.
func startPipeServer(t *testing.T, d *demo) (dial func() net.Conn) {
	l := &pipeListener{conns: make(chan net.Conn)}
	srv := httpapi.NewServer(t.Context(), d.api, slog.New(slog.DiscardHandler))
	done := make(chan error)
	go func() { done <- srv.Serve(l) }()
	t.Cleanup(func() { _ = srv.Close(); <-done })
	return func() net.Conn {
		here, there := net.Pipe()
		l.conns <- there
		return here
	}
}

// A request may wait much longer than the deadline for reading its body.
func TestWaitOutlivesTheReadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := startPipeServer(t, newDemo(t))
		conn := dial()
		defer conn.Close()
		began := time.Now()
		body := fmt.Sprintf(powerOffFormat, "db3", "", "4m")
		must.Get(fmt.Fprintf(conn,
			"POST /v1/fences HTTP/1.1\r\nHost: w1\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
			len(body), body))(t)
		res := must.Get(http.ReadResponse(bufio.NewReader(conn), nil))(t)
		raw, _ := io.ReadAll(res.Body)
		if waited := time.Since(began); res.StatusCode != http.StatusAccepted || waited != 4*time.Minute {
			t.Errorf("after %s: %d %s", waited, res.StatusCode, raw)
		}
	})
}

// A client that sends its request too slowly, or never reads the response, is disconnected.
func TestSlowClientsAreDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := startPipeServer(t, newDemo(t))
		for name, send := range map[string]string{
			"slow header": "GET /v1/status HTTP/1.1\r\nHo",
			"slow body":   "POST /v1/fences HTTP/1.1\r\nHost: w1\r\nContent-Length: 100\r\n\r\n{",
			"reads never": "GET /v1/clusters HTTP/1.1\r\nHost: w1\r\n\r\n",
		} {
			conn := dial()
			must.Get(io.WriteString(conn, send))(t)
			if name != "reads never" {
				// A pipe has no buffer for the server's final response.
				go func() { _, _ = io.Copy(io.Discard, conn) }()
			}
			time.Sleep(2 * time.Minute) // The time is virtual.
			synctest.Wait()
			if _, err := io.WriteString(conn, strings.Repeat("x", 10)); err == nil {
				t.Errorf("%s: the connection is still open", name)
			}
			_ = conn.Close()
		}
	})
}

// endlessReader is a body without an end that counts the bytes that are read from it.
type endlessReader struct{ read int }

func (e *endlessReader) Read(p []byte) (int, error) {
	e.read += len(p)
	return len(p), nil
}

// Some operations need no authentication. A few clients with long bodies must not exhaust the
// memory of a witness.
func TestNoMoreIsReadThanCanBeUsed(t *testing.T) {
	d, _ := newSecuredDemo(t)
	for _, tc := range []struct{ method, path, who string }{
		{"POST", "/v1/join", ""},
		{"POST", "/v1/access/break-glass/use", ""},
		{"GET", "/healthz", ""},
		{"GET", "/v1/clusters/demo/role/primary", ""},
		{"POST", "/v1/config/validate", ""},
		{"POST", "/v1/requests/1/approve", "viewer"},
	} {
		body := &endlessReader{}
		r := httptest.NewRequest(tc.method, tc.path, body)
		r.Header.Set("Who", tc.who)
		d.api.ServeHTTP(httptest.NewRecorder(), r)
		if body.read > 256<<10 {
			t.Errorf("%s %s of %q: %d bytes were read", tc.method, tc.path, tc.who, body.read)
		}
	}
}

// A full chunk of an update is within the framework's own size limit, and a larger one is not.
func TestUpdateChunkSizeLimit(t *testing.T) {
	d := newDemo(t)
	for size, want := range map[int]int{
		api.UpdateChunkSize:     http.StatusNotFound,
		api.UpdateChunkSize + 2: http.StatusRequestEntityTooLarge,
	} {
		d.expectStatus(want, "PUT", "/v1/update", strings.Repeat("x", size))
	}
}
