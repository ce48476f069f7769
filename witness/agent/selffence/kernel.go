package selffence

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Now returns the time since boot (CLOCK_BOOTTIME). All self-fencing deadlines use this clock,
// because it cannot be set and keeps counting while the host is suspended.
func Now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("cannot read CLOCK_BOOTTIME, which requires Linux 2.6.39 or later: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Alarm is a kernel timer that sends this process a signal, even while the process is stopped or
// not scheduled. See timer_create(2).
type Alarm struct {
	id int32
	at time.Duration
}

// NewAlarm creates an alarm that sends the signal s. The alarm is off until [Alarm.Set] is called.
func NewAlarm(s syscall.Signal) (*Alarm, error) {
	event := struct { // This is struct sigevent. The value 0 in notify means SIGEV_SIGNAL.
		value         uintptr
		signo, notify int32
		_             [64]byte
	}{signo: int32(s)}
	a := &Alarm{}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&event)),
		uintptr(unsafe.Pointer(&a.id)))
	if errno != 0 {
		return nil, fmt.Errorf("cannot create the kernel timer for self-fencing: %w", errno)
	}
	return a, nil
}

// Set schedules the signal for the given time on the clock of [Now]. From then on, the signal
// repeats every 100 ms. A time of 0 turns the alarm off.
func (a *Alarm) Set(at time.Duration) error {
	if at == a.at {
		return nil
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(at)), Interval: unix.NsecToTimespec(int64(pollInterval))}
	_, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(a.id), unix.TIMER_ABSTIME,
		uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("cannot set the kernel timer for self-fencing: %w", errno)
	}
	a.at = at
	return nil
}

// Harden keeps this process able to stop a service on a host that is out of memory or CPU time. It
// locks the memory, disables the OOM killer for the process, and sets real-time priority. It
// returns a description of each protection that the kernel denied.
func Harden() (missing []string) {
	for protection, err := range map[string]error{
		"locked memory":                  lockMemory(),
		"protection from the OOM killer": os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0),
		"real-time priority":             setRealTimePriority(),
	} {
		if err != nil {
			missing = append(missing, protection+" ("+err.Error()+")")
		}
	}
	return missing
}

// lockMemory locks all memory that the process uses, and also loads and locks the whole program.
// The code that stops a service has not run before it is needed, so it might otherwise have to be
// read from disk first.
func lockMemory() error {
	// Under a limit on locked memory, MCL_FUTURE would crash the Go runtime when its memory grows.
	// MCL_CURRENT makes this call fail before that can happen.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		// Lock each readable mapping of a file, which also loads the pages that were never used.
		var from, to uintptr
		if _, scanErr := fmt.Sscanf(line, "%x-%x r", &from, &to); scanErr == nil && strings.Contains(line, " /") {
			if _, _, errno := unix.Syscall(unix.SYS_MLOCK, from, to-from, 0); errno != 0 {
				return errno
			}
		}
	}
	return err
}

// setRealTimePriority gives every thread of this process real-time priority. Later threads inherit
// the priority, and so do the commands that stop a service. If the kernel refuses, the function
// tries the highest normal priority instead and returns the error.
func setRealTimePriority() (err error) {
	for range 2 { // The second pass covers threads that were created during the first.
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			schedErr := unix.SchedSetAttr(id, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0)
			if schedErr != nil && !errors.Is(schedErr, unix.ESRCH) { // ESRCH means that the thread has exited.
				err = schedErr
				_ = unix.Setpriority(unix.PRIO_PROCESS, id, -20)
			}
		}
	}
	return err
}

// WithBootDeadline returns a context whose Err method compares [Now] with deadline() on every call,
// and cancels the context once the deadline has passed. A timer would not be enough, because a
// process that resumes after being stopped may run before its timers fire.
func WithBootDeadline(ctx context.Context, deadline func() time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	return bootDeadlineContext{ctx, cancel, deadline}, cancel
}

// bootDeadlineContext is the context that [WithBootDeadline] returns.
type bootDeadlineContext struct {
	context.Context
	cancel   func()
	deadline func() time.Duration
}

// Err cancels the context if its deadline has passed, and then returns the context's error.
func (c bootDeadlineContext) Err() error {
	if Now() >= c.deadline() {
		c.cancel()
	}
	return c.Context.Err()
}
