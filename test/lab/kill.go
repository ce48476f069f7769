package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// killPollInterval is how long KillNamespace waits before it lists the processes again.
const killPollInterval = 2 * time.Millisecond

// KillNamespace sends SIGKILL to every process in the named network namespace, and returns when
// none is left. A namespace that does not exist has no processes. The context limits the wait for
// processes that do not exit.
func KillNamespace(ctx context.Context, namespace string) error {
	for {
		pids, err := namespacePids(namespace)
		if err != nil {
			return err
		}
		if len(pids) == 0 {
			return nil
		}
		for _, pid := range pids {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("kill %d in %s: %w", pid, namespace, err)
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("processes %v of namespace %s do not die: %w", pids, namespace, ctx.Err())
		case <-time.After(killPollInterval):
		}
	}
}

// namespacePids lists the processes of a network namespace. It works like `ip netns pids`, but
// starts no process, because a simulated power loss must be quick. Zombies have no namespace and
// are not listed. It returns an error if the name resolves to the caller's own namespace, so that
// the test never kills the processes of the real machine.
func namespacePids(namespace string) ([]int, error) {
	want, err := statNamespace(filepath.Join("/run/netns", namespace))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	own, err := statNamespace("/proc/self/ns/net")
	if err != nil {
		return nil, err
	}
	if want == own {
		return nil, fmt.Errorf("namespace %s is the caller's own", namespace)
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		got, err := statNamespace("/proc/" + e.Name() + "/ns/net")
		if err == nil && got == want {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// namespaceID identifies a namespace by the device and inode numbers of its file.
type namespaceID struct{ dev, ino uint64 }

// statNamespace returns the ID of the namespace that path refers to.
func statNamespace(path string) (namespaceID, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return namespaceID{}, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return namespaceID{dev: uint64(st.Dev), ino: st.Ino}, nil
}
