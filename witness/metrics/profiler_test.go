package metrics

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

func TestProfiler(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	// A missing directory makes ServeProfiler return at once.
	ServeProfiler(t.Context(), filepath.Join(dir, "missing"), log)
	// A crash leaves the old socket behind.
	socket := must.WriteFile(t, filepath.Join(dir, profilerSocket), "")
	must.Run(t, func(ctx context.Context) error { ServeProfiler(ctx, dir, log); return nil })
	lab.WaitFor(t, 30*time.Second, "a socket for its owner alone", func() bool {
		info, err := os.Stat(socket)
		return err == nil && info.Mode() == os.ModeSocket|0o600
	})
	client := &http.Client{
		Transport: &http.Transport{
			DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) },
		},
	}
	for path, want := range map[string]int{
		"profile?seconds=1": 200,
		"heap":              200,
		"goroutine?debug=1": 200,
		"other":             404,
	} {
		res := must.Get(client.Get("http://witness/debug/pprof/" + path))(t)
		body, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != want || len(body) == 0 {
			t.Errorf("%s: %d with %d bytes", path, res.StatusCode, len(body))
		}
	}
}
