//go:build !linux

package agent

import (
	"context"
	"errors"
)

func execute(context.Context, string, string, ...string) (int, string, error) {
	return 0, "", errors.New("fence agents are supported only on Linux")
}
