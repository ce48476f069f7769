package ceph

import (
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/quorate/quorate/internal/sshpin"
)

// adminHost is a machine with Ceph's client libraries that the witness reaches over SSH.
type adminHost struct {
	config   *Config
	address  string
	hostKeys [][]byte
}

// launch is the launcher for the admin host.
func (a *adminHost) launch(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) (int, error) {
	config, err := sshpin.NewConfig(a.config.SSHUser, a.config.ClientKey, a.hostKeys, newPermanentError)
	if err != nil {
		return 0, err
	}
	conn, err := a.config.Dial(ctx, "tcp", a.address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	// Only closing the connection interrupts a call to an unreachable host.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	client, channels, requests, err := ssh.NewClientConn(conn, a.address, config)
	// The SSH library has no error type for a rejected login.
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") {
		return 0, newPermanentError("the SSH login was rejected. Check `ssh_user` and `client_key`")
	}
	if err != nil {
		return 0, err
	}
	session, err := ssh.NewClient(client, channels, requests).NewSession()
	if err != nil {
		return 0, err
	}
	session.Stdin = stdin
	session.Stdout = stdout
	// Another Python in the PATH of the account would not have the modules of ceph-common.
	err = session.Run("exec /usr/bin/python3 " + quoteArguments(args))
	if exit, ok := errors.AsType[*ssh.ExitError](err); ok {
		return exit.ExitStatus(), nil
	}
	return 0, err
}

// quoteArguments returns the arguments in the syntax of a POSIX shell.
func quoteArguments(args []string) string {
	var words []string
	for _, arg := range args {
		words = append(words, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
	}
	return strings.Join(words, " ")
}
