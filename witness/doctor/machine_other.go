//go:build !linux

package doctor

import (
	"context"
	"io"
	"os"

	"github.com/quorate/quorate/witness/api"
)

// isClockSynced reports that the state of the clock is unknown, because the check requires Linux.
func isClockSynced() (synced, known bool) { return false, false }

// unneededReaders reports no readers, because the check requires Linux.
func unneededReaders(os.FileInfo) string { return "" }

// checkDataDirPermissions reports nothing, because the check requires Linux.
func checkDataDirPermissions(context.Context, *Machine) []api.Condition { return nil }

// RerunAsOwner does nothing on systems other than Linux, and returns false.
func RerunAsOwner(context.Context, string, string, string, io.Writer) (bool, error) {
	return false, nil
}
