package metrics

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"quorate/test/must"
)

func TestProfiler(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	ServeProfiler(t.Context(), filepath.Join(dir, "missing"), log) // it returns, and that is all
	socket := filepath.Join(dir, profilerSocket)
	if err := os.WriteFile(socket, nil, 0o600); err != nil { // as after a crash
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { ServeProfiler(t.Context(), dir, log) })
	t.Cleanup(running.Wait)
	for try := 0; ; try++ {
		if info, err := os.Stat(socket); err == nil && info.Mode() == os.ModeSocket|0o600 {
			break
		} else if try == 3000 {
			t.Fatalf("no socket for its owner alone: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}}
	for path, want := range map[string]int{"profile?seconds=1": 200, "heap": 200, "goroutine?debug=1": 200, "profile?seconds=0": 400, "other": 404} {
		res := must.Get(client.Get("http://witness/debug/pprof/" + path))(t)
		body, _ := io.ReadAll(res.Body)
		if _ = res.Body.Close(); res.StatusCode != want || len(body) == 0 {
			t.Errorf("%s: %d with %d bytes", path, res.StatusCode, len(body))
		}
	}
}
