package lab

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/quorate/quorate/test/must"
)

// clockSource is added to the package time. It maps the file of a [Clock] into memory.
const clockSource = `package time

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

var labOffset = new(atomic.Int64)

func init() {
	path, ok := syscall.Getenv("LAB_CLOCK")
	if !ok {
		return
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY, 0)
	if err != nil {
		panic(err)
	}
	defer syscall.Close(fd)
	shared, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	labOffset = (*atomic.Int64)(unsafe.Pointer(&shared[0]))
}
`

// AdjustableClock returns an overlay with which time.Now adds the offset of a [Clock] to the wall
// clock. Nothing simpler works: Go programs bypass libfaketime, and time namespaces do not cover
// the wall clock.
func AdjustableClock(t testing.TB) Overlay {
	t.Helper()
	dir := filepath.Join(strings.TrimSpace(runShell(t, "go env GOROOT")), "src", "time")
	overlay := insertAfter(t, filepath.Join(dir, "time.go"),
		"func Now() Time {\n\tsec, nsec, mono := runtimeNow()", "; sec += labOffset.Load()")
	overlay[filepath.Join(dir, "lab.go")] = clockSource
	return overlay
}

// Clock is the wall clock of programs that were built with [AdjustableClock].
type Clock struct {
	// Env is the environment variable, as NAME=VALUE, that makes a program use this clock.
	Env string

	offsetSeconds *atomic.Int64
}

// NewClock returns a clock that shows the real time.
func NewClock(t testing.TB) *Clock {
	t.Helper()
	const size = 8
	path := WriteFile(t, t.TempDir(), "clock", string(make([]byte, size)))
	f := must.Get(os.OpenFile(path, os.O_RDWR, 0))(t)
	defer f.Close()
	shared := must.Get(syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED))(t)
	t.Cleanup(func() { must.NoError(t, syscall.Munmap(shared)) })
	return &Clock{Env: "LAB_CLOCK=" + path, offsetSeconds: (*atomic.Int64)(unsafe.Pointer(&shared[0]))}
}

// SetOffset makes the clock jump to the real time plus offset, in whole seconds.
func (c *Clock) SetOffset(offset time.Duration) { c.offsetSeconds.Store(int64(offset.Seconds())) }
