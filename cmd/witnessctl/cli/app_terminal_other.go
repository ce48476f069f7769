//go:build !linux

package cli

import "io"

// enableSingleKeyInput does nothing on systems other than Linux, so key presses arrive only after
// Enter.
func enableSingleKeyInput(io.Reader) (restore func(), err error) { return func() {}, nil }
