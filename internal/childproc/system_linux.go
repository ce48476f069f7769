package childproc

import "syscall"

// childAttributes makes the kernel kill the child when the thread that started it ends. A
// suspended child would not notice that its input was closed.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
