// Package childproc starts the helper programs of witnessd. A helper program links libraries that
// most witnesses do not need, and its failure does not affect the witness.
package childproc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// inheritedVariables lists the only environment variables that a child receives. They select the
// trusted CAs and the behavior of Go's TLS client and resolver. Other variables may hold secrets,
// or credentials that a client library would pick up.
var inheritedVariables = []string{"SSL_CERT_FILE", "SSL_CERT_DIR", "GODEBUG"}

// FindProgram returns the path of a helper program, which is in the directory of the running
// program. No setting can change the path, because a user who may change the configuration must not
// be able to run other programs on the witnesses.
func FindProgram(name string) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot locate Quorate's helper program %s. Cause: %w", name, err)
	}
	return filepath.Join(filepath.Dir(self), name), nil
}

// Command returns a command that shares the standard error of this process, and is killed when ctx
// ends.
//
// The kernel also kills the child when the thread that started it ends. The caller must therefore
// call [runtime.LockOSThread] before it starts the command, and keep the lock until the child exits.
func Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = []string{"LANG=C"}
	for _, name := range inheritedVariables {
		if value, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = childAttributes()
	return cmd
}
