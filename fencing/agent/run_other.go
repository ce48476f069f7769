//go:build !linux

package agent

import (
	"context"
	"errors"
)

// runProgram always fails, because fence agents can be run only on Linux.
func runProgram(context.Context, string, string, ...string) (int, string, error) {
	return 0, "", errors.New("fence agents are supported only on Linux")
}
