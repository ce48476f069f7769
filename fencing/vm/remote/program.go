package remote

import (
	"errors"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/childproc"
	"github.com/quorate/quorate/internal/panics"
)

// program starts and ends the child process that a group of devices shares.
type program struct {
	findPath    func() (string, error)
	idleTimeout time.Duration
	hangTimeout time.Duration

	mu      sync.Mutex
	release string // release is the version of the running program, or "" if it is unknown.
	current *child
	calls   int // calls counts the calls in progress.
	// idleTimer ends the child. It is nil while a call is in progress.
	idleTimer *time.Timer
}

// shared is the program of all devices. Its idleTimeout is longer than the default interval of the
// device checks, so the child is already running when a VM has to be fenced.
var shared = &program{findPath: findInstalledProgram, idleTimeout: 15 * time.Minute, hangTimeout: 3 * time.Second}

// SetRelease sets the version of the running program. The check of a device then warns if
// witness-vmfence has another version.
func SetRelease(version string) {
	shared.mu.Lock()
	defer shared.mu.Unlock()
	shared.release = version
}

func findInstalledProgram() (string, error) { return childproc.FindProgram(ProgramName) }

// beginCall returns the child, and starts one if there is none. Unless it returns an error, the
// caller must call endCall.
func (p *program) beginCall() (*child, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil || p.current.hasEnded() {
		path, err := p.findPath()
		if err != nil {
			return nil, err
		}
		p.current = startChild(path, p.hangTimeout)
	}
	p.calls++
	if p.idleTimer != nil {
		p.idleTimer.Stop()
		p.idleTimer = nil
	}
	return p.current, nil
}

// endCall starts the idle timer after the last call in progress.
func (p *program) endCall() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls--
	if p.calls > 0 {
		return
	}
	var timer *time.Timer
	timer = panics.AfterFunc(p.idleTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.idleTimer == timer {
			p.current.kill(errors.New("the helper program " + ProgramName + " was shutting down. Try again"))
		}
	})
	p.idleTimer = timer
}

func (p *program) expectedRelease() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.release
}
