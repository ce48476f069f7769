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
	"runtime"
	"strings"
	"time"
)

const profilerSocket = "pprof.sock" // It is in the data directory.

// DisableHeapSampling stops the Go runtime from sampling allocations, unless GODEBUG sets
// memprofilerate. Call it at the start of main. The heap profile is then almost empty.
//
// The runtime keeps a record for each distinct call stack that it has sampled, and never frees it.
// The recursive code of a witness has so many distinct stacks that these records grow for days.
func DisableHeapSampling() {
	if !strings.Contains(os.Getenv("GODEBUG"), "memprofilerate=") {
		runtime.MemProfileRate = 0
	}
}

// ServeProfiler serves net/http/pprof until ctx is done, on a Unix socket that only the owner of
// the data directory can open. It only logs errors, because a witness works without the profiler.
func ServeProfiler(ctx context.Context, dataDir string, log *slog.Logger) {
	path := filepath.Join(dataDir, profilerSocket)
	l, err := listenPrivate(path)
	if err != nil {
		log.Info("cannot start the Go profiler (pprof). The witness runs normally without it",
			"socket", path, "err", err)
		return
	}
	defer func() { _ = os.Remove(path) }() // If this fails, the next start replaces the socket.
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

// listenPrivate listens on a Unix socket that no other user can open at any moment. The socket is
// created in a private directory, and is moved to path only after its mode is set. The move
// replaces any socket that a crash has left behind.
func listenPrivate(path string) (net.Listener, error) {
	privateDir := filepath.Join(filepath.Dir(path), ".pprof")
	if err := errors.Join(os.RemoveAll(privateDir), os.Mkdir(privateDir, 0o700)); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(privateDir) }() // If this fails, the next start removes the directory.
	tempPath := filepath.Join(privateDir, "s")
	listener, err := net.Listen("unix", tempPath)
	if err != nil {
		return nil, err
	}
	if err = os.Chmod(tempPath, 0o600); err == nil {
		err = os.Rename(tempPath, path)
	}
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}
