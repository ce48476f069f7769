//go:build integration

package valkey

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

func TestServerRestartsAfterAFullDisk(t *testing.T) {
	t.Run("seen by the agent", func(t *testing.T) { restartAfterAFullDisk(t, true) })
	t.Run("between two checks", func(t *testing.T) { restartAfterAFullDisk(t, false) })
}

// restartAfterAFullDisk checks that a primary whose disk was full for a while restarts with all its
// keys. If isChecked is set, the driver checks the server while the disk is full.
func restartAfterAFullDisk(t *testing.T, isChecked bool) {
	data := t.TempDir()
	lab.MountSmallDisk(t, data)
	a := newNode(t, lab.OpenLoopback(t), 1, "appendonly yes\ndir "+data, valkey.Config{})
	must.NoError(t, a.Start(t.Context()))
	a.mustPromote(1)
	a.runCommand("BGREWRITEAOF") // The server corrupts only a file that it has opened for a rewrite.
	a.waitForInfo("aof_rewrite_in_progress", "0")
	a.runCommand("SET", "first", "v")

	lab.FillDisk(t, data+"/filler")
	a.runCommand("SET", "second", strings.Repeat("v", 9000))
	a.waitForInfo("aof_last_write_status", "err")
	if isChecked {
		a.waitUntilIneligible("MISCONF")
	}
	must.NoError(t, os.Remove(data+"/filler"))
	a.waitForInfo("aof_last_write_status", "ok")
	a.waitForStatus(isEligible)
	a.waitForInfo("aof_rewrite_in_progress", "0")

	a.sendSignal(syscall.SIGTERM)
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout/4)
	defer cancel()
	must.NoError(t, a.Start(ctx))
	a.waitForStatus(isEligible)
	if found := a.runCommand("EXISTS", "first", "second"); found != int64(2) {
		t.Errorf("%d of 2 keys exist after the restart", found)
	}
}

// TestServerWithAFullDiskDoesNotStartToReplicate checks that Follow fails while the disk is full. A
// replica exits if it cannot write a command, and its file may then be too damaged for a restart.
func TestServerWithAFullDiskDoesNotStartToReplicate(t *testing.T) {
	data, l := t.TempDir(), lab.OpenLoopback(t)
	lab.MountSmallDisk(t, data)
	a, b := newNode(t, l, 1, "", valkey.Config{}), newNode(t, l, 2, "appendonly yes\ndir "+data, valkey.Config{})
	joinCluster(a, b, port)
	must.NoError(t, errors.Join(a.Start(t.Context()), b.Start(t.Context())))
	holder := a.mustPromote(1)
	spare := lab.WriteFile(t, data, "spare", "one page")
	lab.FillDisk(t, data+"/filler")
	must.NoError(t, os.Remove(spare))
	if _, err := b.Follow(t.Context(), holder); err == nil || !strings.Contains(err.Error(), "disk") {
		t.Errorf("Follow returns %v", err)
	}
	must.NoError(t, os.Remove(data+"/filler"))
	b.mustFollow(holder)
}

func TestStartQuotesWhyTheDataCannotBeLoaded(t *testing.T) {
	const slow = "appendonly yes\nkey-load-delay 100"
	a := newNode(t, lab.OpenLoopback(t), 1, slow, valkey.Config{})
	must.NoError(t, a.Start(t.Context()))
	a.mustPromote(1)
	a.sendSignal(syscall.SIGTERM)
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	const file = "appendonlydir/appendonly.aof.1.incr.aof"
	lab.WriteFile(t, a.dir, file, strings.Repeat("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n", 5000)+"not a command\r\n")
	_ = a.Start(t.Context()) // The first attempt returns while the server is still loading.
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleStopped })
	must.NoError(t, lab.CheckContains(fmt.Sprint(a.Start(t.Context())), "Bad file format"))
}
