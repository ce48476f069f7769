//go:build !linux

package consensus

import "os"

func mountedReadOnly(string) bool { return false }
func forget(*os.File) error       { return nil }

func freeSpace(string) (free uint64, known bool) { return 0, false }
