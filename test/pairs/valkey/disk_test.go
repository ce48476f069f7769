//go:build integration

package valkey

import (
	"context"
	"os"
	"strings"
	"syscall"
	"testing"

	"quorate/test/lab"
	"quorate/test/must"
	"quorate/witness/cluster/lease/driver"
	"quorate/witness/cluster/lease/driver/valkey"
)

func TestServerRestartsAfterAFullDisk(t *testing.T) {
	t.Run("seen by the agent", func(t *testing.T) { restartAfterAFullDisk(t, true) })
	t.Run("between two checks", func(t *testing.T) { restartAfterAFullDisk(t, false) })
}

func restartAfterAFullDisk(t *testing.T, isChecked bool) {
	data := t.TempDir()
	lab.SmallDisk(t, data)
	a := newNode(t, lab.Loopback(t), 1, "appendonly yes\ndir "+data, valkey.Config{})
	must.NoError(t, a.Start(t.Context()))
	a.promote(1)
	a.do("BGREWRITEAOF") // The server corrupts only a file that it has opened for a rewrite.
	a.waitForInfo("aof_rewrite_in_progress", "0")
	a.do("SET", "first", "v")

	lab.Fill(t, data+"/filler")
	a.do("SET", "second", strings.Repeat("v", 9000))
	a.waitForInfo("aof_last_write_status", "err")
	if isChecked {
		a.unfit("MISCONF")
	}
	must.NoError(t, os.Remove(data+"/filler"))
	a.waitForInfo("aof_last_write_status", "ok")
	a.status(fit)
	a.waitForInfo("aof_rewrite_in_progress", "0")

	a.signal(syscall.SIGTERM)
	a.status(func(s driver.Status) bool { return s.Role == driver.Stopped })
	ctx, cancel := context.WithTimeout(t.Context(), lab.Bound/4)
	defer cancel()
	must.NoError(t, a.Start(ctx))
	a.status(fit)
	if found := a.do("EXISTS", "first", "second"); found != int64(2) {
		t.Errorf("%d of 2 keys exist after the restart", found)
	}
}
