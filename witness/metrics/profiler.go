package metrics

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/quorate/quorate/internal/timerqueue"
)

const (
	profilerSocket    = "pprof.sock" // in the data folder
	maxProfileSeconds = 600
)

// ServeProfiler offers Go's profiler to the owner of the data folder until ctx ends. A witness does
// without it, so it has no error. The paths are those of net/http/pprof, which is not used for its size.
func ServeProfiler(ctx context.Context, data string, log *slog.Logger) {
	path := filepath.Join(data, profilerSocket)
	l, err := listenPrivate(path)
	if err != nil {
		log.Info("no profiler is offered; all else works", "socket", path, "err", err)
		return
	}
	defer func() { _ = os.Remove(path) }() // or the next start replaces it
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/profile", profileProcessor)
	mux.HandleFunc("GET /debug/pprof/{name}", profileNamed)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		log.Warn("the profiler has stopped; all else works", "err", err)
	}
}

// listenPrivate listens on a socket that nobody else could ever open: it is made in a closed folder,
// and moved to its place, over one that a crash has left, when it has its mode.
func listenPrivate(path string) (net.Listener, error) {
	closed := filepath.Join(filepath.Dir(path), ".pprof")
	if err := errors.Join(os.RemoveAll(closed), os.Mkdir(closed, 0o700)); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(closed) }() // or the next start does
	made := filepath.Join(closed, "s")
	l, err := net.Listen("unix", made)
	if err != nil {
		return nil, err
	}
	if err = os.Chmod(made, 0o600); err == nil {
		err = os.Rename(made, path)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func profileProcessor(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.Atoi(cmp.Or(r.FormValue("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxProfileSeconds {
		http.Error(w, "seconds is a number from 1 to "+strconv.Itoa(maxProfileSeconds), http.StatusBadRequest)
		return
	}
	if err := pprof.StartCPUProfile(w); err != nil {
		http.Error(w, "another profile is being taken: wait for its end", http.StatusConflict)
		return
	}
	defer pprof.StopCPUProfile()
	timerqueue.Sleep(r.Context(), time.Duration(seconds)*time.Second)
}

func profileNamed(w http.ResponseWriter, r *http.Request) {
	p := pprof.Lookup(r.PathValue("name"))
	if p == nil {
		http.Error(w, "there is no such profile: ask for profile, heap, allocs or goroutine", http.StatusNotFound)
		return
	}
	if r.FormValue("gc") == "1" {
		runtime.GC()
	}
	debug, _ := strconv.Atoi(r.FormValue("debug")) // without it, the form that `go tool pprof` reads
	_ = p.WriteTo(w, debug)                        // the client has left
}
