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

// Now is CLOCK_BOOTTIME, which nobody can set, and which goes on while the machine sleeps.
func Now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("cannot read CLOCK_BOOTTIME, which requires Linux 2.6.39 or later: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Alarm is a timer of the kernel that sends this process a signal, whether it runs or not: timer_create(2).
type Alarm struct {
	id int32
	at time.Duration
}

// NewAlarm returns one that is not set.
func NewAlarm(s syscall.Signal) (*Alarm, error) {
	event := struct { // struct sigevent; notify 0 is SIGEV_SIGNAL
		value         uintptr
		signo, notify int32
		_             [64]byte
	}{signo: int32(s)}
	a := &Alarm{}
	if _, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&a.id))); errno != 0 {
		return nil, fmt.Errorf("cannot create the kernel timer for self-fencing: %w", errno)
	}
	return a, nil
}

// Set has the signal come at a time of [Now], and again and again from then on; 0 = never.
func (a *Alarm) Set(at time.Duration) error {
	if at == a.at {
		return nil
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(at)), Interval: unix.NsecToTimespec(int64(tick))}
	if _, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(a.id), unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&spec)), 0, 0, 0); errno != 0 {
		return fmt.Errorf("cannot set the kernel timer for self-fencing: %w", errno)
	}
	a.at = at
	return nil
}

// Harden keeps this process able to act on a machine that is out of memory or time. It returns what it was not allowed.
func Harden() (lacks []string) {
	for what, err := range map[string]error{
		"locked memory":                  lockMemory(),
		"protection from the OOM killer": os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0),
		"real-time priority":             realTime(),
	} {
		if err != nil {
			lacks = append(lacks, what+": "+err.Error())
		}
	}
	return lacks
}

// lockMemory locks what is used, and all of the program: the way to stop a service has not been walked before.
func lockMemory() error {
	// Under a limit, MCL_FUTURE would make the Go runtime die when it grows. MCL_CURRENT fails before that.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if _, bad := fmt.Sscanf(line, "%x-%x r", &from, &to); bad == nil && strings.Contains(line, " /") {
			if _, _, errno := unix.Syscall(unix.SYS_MLOCK, from, to-from, 0); errno != 0 {
				return errno
			}
		}
	}
	return err
}

// realTime is for each thread. Later ones inherit it, and so do the commands that stop a service.
func realTime() (err error) {
	for range 2 { // for threads that were made meanwhile
		threads, _ := os.ReadDir("/proc/self/task")
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if bad := unix.SchedSetAttr(id, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0); bad != nil && !errors.Is(bad, unix.ESRCH) {
				err = bad
				_ = unix.Setpriority(unix.PRIO_PROCESS, id, -20)
			}
		}
	}
	return err
}

// WithBootDeadline returns a context whose Err looks at the clock itself. A process that wakes from a stop may run before its timers do.
func WithBootDeadline(ctx context.Context, end func() time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	return until{ctx, cancel, end}, cancel
}

type until struct {
	context.Context
	cancel func()
	end    func() time.Duration
}

func (u until) Err() error {
	if Now() >= u.end() {
		u.cancel()
	}
	return u.Context.Err()
}
