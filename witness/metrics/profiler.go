package metrics

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"path/filepath"
	"time"
)

const profilerSocket = "pprof.sock" // It is in the data directory.

// ServeProfiler serves net/http/pprof until ctx is done, on a Unix socket that only the owner of the data
// directory can open. It only logs errors, because a witness works without the profiler.
func ServeProfiler(ctx context.Context, data string, log *slog.Logger) {
	path := filepath.Join(data, profilerSocket)
	l, err := listenPrivate(path)
	if err != nil {
		log.Info("cannot start the Go profiler (pprof). The witness runs normally without it", "socket", path, "err", err)
		return
	}
	defer func() { _ = os.Remove(path) }() // or the next start replaces it
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		log.Warn("the Go profiler (pprof) has stopped. The witness runs normally without it", "err", err)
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
