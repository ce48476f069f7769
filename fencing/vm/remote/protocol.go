package remote

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

const (
	// ProgramName is the file name of the child, which is in the directory of the running program.
	ProgramName = "witness-vmfence"
	// ServeArgument is the only argument of the child.
	ServeArgument = "serve"

	// protocolVersion must be increased whenever the meaning of a request or a response changes.
	protocolVersion = 2
	// maxLineBytes limits one request or response.
	maxLineBytes = 16 << 20
)

// greeting is the first line that the child writes. Its format must never change.
type greeting struct {
	Protocol int    `json:"protocol"`
	Release  string `json:"release"`
}

// method names the operation of a request.
type method string

const (
	methodRead  method = "read"
	methodOff   method = "off"
	methodOn    method = "on"
	methodCheck method = "check"
	methodFind  method = "find"
	methodClose method = "close"
	// methodCancel cancels the request with the same ID, and has no response of its own.
	methodCancel method = "cancel"
)

// isCommand reports whether the method changes the power state.
func (m method) isCommand() bool { return m == methodOff || m == methodOn }

// request is one call of a device. The child creates the device at its first request, and keeps it
// until methodClose.
type request struct {
	ID     uint64 `json:"id"`
	Method method `json:"method"`
	Device uint64 `json:"device,omitempty"`

	Driver   string            `json:"driver,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
	Purpose  vm.Purpose        `json:"purpose,omitempty"`
	// UnfinishedStop is used only when the child creates the device. See [fencing.StopTracker].
	UnfinishedStop string `json:"unfinished_stop,omitempty"`
	// History is also used only then. See [fencing.VMRecaller].
	History fencing.VMHistory `json:"history,omitzero"`

	// Deadline is a value of readSharedClock, or nil if the call has no deadline.
	Deadline   *time.Duration  `json:"deadline,omitempty"`
	RemoteOnly bool            `json:"remote_only,omitempty"`
	Query      fencing.VMQuery `json:"query,omitzero"`
}

// response is the result of the request with the same ID.
type response struct {
	ID        uint64            `json:"id"`
	Error     *driverError      `json:"error,omitempty"`
	Reading   fencing.Reading   `json:"reading,omitzero"`
	Readiness fencing.Readiness `json:"readiness,omitzero"`
	VMs       []fencing.VM      `json:"vms,omitempty"`
	// Timing holds the device's overrides after the call. It is nil if the device was not called.
	Timing *fencing.Timing `json:"timing,omitempty"`
	// UnfinishedStop is the device's value after the call. It is valid only if Timing is set.
	UnfinishedStop string `json:"unfinished_stop,omitempty"`
}

// errorClasses holds the errors that [errors.Is] recognizes on both sides, by their names in the
// protocol.
var errorClasses = map[string]error{
	"permanent":         fencing.ErrPermanent,
	"not_sent":          fencing.ErrNotSent,
	"already_in_state":  fencing.ErrAlreadyInState,
	"no_response":       fencing.ErrNoResponse,
	"canceled":          context.Canceled,
	"deadline_exceeded": context.DeadlineExceeded,
}

// driverError is an error of the child, with its text and the names of its errorClasses.
type driverError struct {
	Text    string   `json:"text"`
	Classes []string `json:"classes,omitempty"`
}

func encodeError(err error) *driverError {
	if err == nil {
		return nil
	}
	encoded := &driverError{Text: err.Error()}
	for name, class := range errorClasses {
		if errors.Is(err, class) {
			encoded.Classes = append(encoded.Classes, name)
		}
	}
	return encoded
}

func (e *driverError) Error() string { return e.Text }

// Unwrap returns the classes of the error.
func (e *driverError) Unwrap() (classes []error) {
	for _, name := range e.Classes {
		if class := errorClasses[name]; class != nil {
			classes = append(classes, class)
		}
	}
	return classes
}

// encodeDeadline converts the deadline of ctx to the clock that both processes share. It reads that
// clock first, so that a suspension between the two readings makes the result earlier, never later.
func encodeDeadline(ctx context.Context) *time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return nil
	}
	shared := readSharedClock()
	return new(shared + time.Until(deadline))
}

// decodeDeadline reverses encodeDeadline. For the same reason, it reads the shared clock last.
func decodeDeadline(deadline time.Duration) time.Time {
	now := time.Now()
	return now.Add(deadline - readSharedClock())
}

func newLineScanner(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	return lines
}
