//go:build !linux

package cli

import "io"

// singleKeys does nothing here: keys arrive with the next line.
func singleKeys(io.Reader) (restore func(), err error) { return func() {}, nil }
