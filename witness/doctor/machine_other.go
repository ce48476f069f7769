//go:build !linux

package doctor

import (
	"context"
	"io"
	"os"

	"github.com/quorate/quorate/witness/api"
)

func clockSynced() (synced, known bool) { return false, false }

func otherReaders(os.FileInfo) string { return "" }

func checkOwner(context.Context, *Machine) []api.Condition { return nil }

func RerunAsOwner(context.Context, string, string, string, io.Writer) (bool, error) {
	return false, nil
}
