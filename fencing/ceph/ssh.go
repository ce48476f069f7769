package ceph

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/quorate/quorate/internal/sshpin"
)

// sshGrace is how long after its deadline a remote command may take to report that it was killed.
const sshGrace = time.Second

// sshTransport runs ceph on one admin host.
type sshTransport struct {
	config   *Config
	address  string
	hostKeys [][]byte
	client   *ssh.Client
}

func (s *sshTransport) connect(ctx context.Context) error {
	if s.client != nil {
		return nil
	}
	config, err := sshpin.NewConfig(s.config.SSHUser, s.config.ClientKey, s.hostKeys, newPermanentError)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.config.CallTimeout)
	defer cancel()
	conn, err := s.config.Dial(ctx, "tcp", s.address)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	session, channels, requests, err := ssh.NewClientConn(conn, s.address, config)
	// The SSH library has no error type for a rejected login.
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") {
		return newPermanentError("the SSH login was rejected. Check `ssh_user` and `client_key`")
	}
	if err == nil {
		s.client = ssh.NewClient(session, channels, requests)
	}
	return err
}

func (s *sshTransport) disconnect() {
	if s.client != nil {
		_ = s.client.Close() // The connection may have failed already.
		s.client = nil
	}
}

func (s *sshTransport) runCeph(
	ctx context.Context, args []string, stdin string, stdout, stderr io.Writer,
) (int, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	// Only closing the connection interrupts a call to an unreachable host. The grace period keeps
	// one command that times out from interrupting the others.
	client := s.client
	finished := make(chan struct{})
	defer close(finished)
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			select {
			case <-finished:
				return
			case <-time.After(sshGrace):
			}
		}
		_ = client.Close()
	})()
	session, err := client.NewSession()
	if err != nil {
		return 0, err
	}
	defer session.Close()
	session.Stdin = strings.NewReader(stdin)
	session.Stdout = stdout
	session.Stderr = stderr
	deadline, _ := ctx.Deadline()
	err = session.Run(buildShellCommand(args, time.Until(deadline)))
	if exit, ok := errors.AsType[*ssh.ExitError](err); ok {
		return exit.ExitStatus(), nil
	}
	return 0, err
}

// buildShellCommand returns a command line that runs ceph for a limited time. sshd does not stop a
// command when its connection ends, and a delayed removal could undo a later fence.
func buildShellCommand(args []string, limit time.Duration) string {
	words := []string{fmt.Sprintf("exec timeout -s KILL %.3f ceph", max(limit, time.Millisecond).Seconds())}
	for _, arg := range args {
		words = append(words, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
	}
	return strings.Join(words, " ")
}
