package ceph

import (
	"bufio"
	"context"
	_ "embed" // The helper script is part of the program.
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
)

// helperScript uses the same libraries as the ceph program. That program would have to be started
// twice for each OSD, and its `tell osd.*` queries one OSD after another.
//
//go:embed helper.py
var helperScript string

// launcher runs Python in one place until it exits or ctx ends, and returns the exit code.
type launcher func(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) (int, error)

// helperTransport runs commands through one process of helper.py.
type helperTransport struct {
	config    *Config
	monitors  []string
	adminHost string // adminHost is empty if the process runs on the witness.
	launch    launcher
	process   *helperProcess
}

func (h *helperTransport) connect(ctx context.Context) (err error) {
	if h.process != nil {
		return nil
	}
	if h.process, err = startHelper(ctx, h.launch); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, h.config.CallTimeout)
	defer cancel()
	// The key is passed on standard input, because every local user can read the arguments.
	r, err := h.process.exchange(ctx, map[string]any{
		"user": h.config.User, "secret": h.config.Secret, "monitors": strings.Join(h.monitors, ","),
		"timeout": math.Ceil(h.config.CallTimeout.Seconds()),
	})
	h.process.connectedAt = time.Now()
	return h.config.explainFailure("the login to Ceph", r, err)
}

func (h *helperTransport) runCeph(ctx context.Context, command []string) (response, error) {
	// Both sides count from the login, so a delay on the way cannot extend the deadline.
	deadline, _ := ctx.Deadline()
	return h.process.exchange(ctx, map[string]any{
		"command": command, "deadline": deadline.Sub(h.process.connectedAt).Seconds(),
	})
}

func (h *helperTransport) disconnect() {
	if h.process != nil {
		h.process.stop()
		<-h.process.ended
		h.process = nil
	}
}

// helperProcess matches the responses of a running helper to concurrent requests.
type helperProcess struct {
	stdin       *os.File
	stop        context.CancelFunc
	connectedAt time.Time
	ended       chan struct{}
	err         error // err is valid when ended is closed.

	mu      sync.Mutex
	nextID  int
	waiting sync.Map // waiting maps the ID of a request to its chan response.
}

// startHelper starts a process that outlives ctx.
func startHelper(ctx context.Context, launch launcher) (*helperProcess, error) {
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	responses, stdout := io.Pipe()
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	p := &helperProcess{stdin: requests, stop: stop, ended: make(chan struct{})}
	panics.Go(func() {
		defer close(p.ended)
		defer stdin.Close()
		defer requests.Close()
		defer stdout.Close()
		p.err = panics.Try(func() error { return runHelper(ctx, launch, stdin, stdout) })
	})
	panics.Go(func() {
		defer stop()
		defer responses.Close()
		p.deliverResponses(responses)
	})
	return p, nil
}

// runHelper returns the reason why the process has ended, which is never nil.
func runHelper(ctx context.Context, launch launcher, stdin io.Reader, stdout io.Writer) error {
	code, err := launch(ctx, []string{"-I", "-c", helperScript}, stdin, stdout)
	switch {
	case err != nil:
		return err
	case code == exitNotFound:
		return newPermanentError("python3 is missing, or it lacks the modules rados and cephfs. Install ceph-common " +
			"on the witnesses. Alternatively, set `ssh_hosts` to hosts that have ceph-common")
	}
	return fmt.Errorf("the Ceph client process ended with exit code %d", code)
}

// deliverResponses skips other output, such as the greeting of a login shell.
func (p *helperProcess) deliverResponses(output io.Reader) {
	lines := bufio.NewScanner(output)
	lines.Buffer(nil, maxOutput)
	for lines.Scan() {
		r := response{ID: -1}
		if json.Unmarshal(lines.Bytes(), &r) != nil {
			continue
		}
		entry, _ := p.waiting.LoadAndDelete(r.ID)
		if result, ok := entry.(chan response); ok {
			result <- r
		}
	}
}

// exchange sends a request and waits for its response. ctx has a deadline.
func (p *helperProcess) exchange(ctx context.Context, request map[string]any) (response, error) {
	if ctx.Err() != nil {
		return response{}, fencing.ErrNoResponse
	}
	result := make(chan response, 1)
	deadline, _ := ctx.Deadline()
	p.mu.Lock()
	request["id"] = p.nextID
	p.nextID++
	p.waiting.Store(request["id"], result)
	defer p.waiting.Delete(request["id"])
	err := errors.Join(p.stdin.SetWriteDeadline(deadline), json.NewEncoder(p.stdin).Encode(request))
	p.mu.Unlock()
	if err != nil {
		p.stop() // The process may have received an incomplete line.
	}
	select {
	case r := <-result:
		return r, nil
	case <-p.ended:
		return response{}, p.err
	case <-ctx.Done():
		return response{}, fencing.ErrNoResponse
	}
}
