//go:build !linux

package childproc

import "syscall"

func childAttributes() *syscall.SysProcAttr { return nil }
