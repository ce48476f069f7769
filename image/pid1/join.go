//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
)

// joinWithToken joins the witness cluster with the token in the settings, and then removes the
// token from the saved settings. A rejection or an address conflict is not returned as an error. It
// is shown on the console and on the setup page, the web page on which the operator sets up a new
// machine.
func (session *setupSession) joinWithToken() error {
	s := session.current.Load()
	err := s.connectAndJoin(session.ctx, session.drivers)
	rejection := strings.TrimPrefix(rejectionMessage(err), "witnessctl: ")
	switch {
	case errors.As(err, new(*addressConflict)):
		session.reportSetupError("address", err.Error())
		return nil // The token is kept for the setup page and for the next boot.
	case len(s.Address) > 0 && strings.Contains(rejection, "rule join.address"):
		session.reportSetupError("address", "the witness cluster rejected this machine. Details: "+rejection)
	case strings.HasPrefix(rejection, "cannot join"):
		session.reportSetupError("join", rejection)
	case rejection != "":
		session.reportSetupError("join", "the join failed. Details: "+rejection)
	case err != nil:
		return err
	}
	withoutToken := session.current.Load().Settings
	withoutToken.Join = "" // A token can be used only once.
	return saveYAML(savedSettingsFile, &withoutToken)
}

// reportSetupError shows an error about a setting on the console and the setup page. If the setting
// is the address, it also drops the static address and gateway, so that the setup page becomes
// reachable at an address from DHCP.
func (session *setupSession) reportSetupError(setting, reason string) {
	logf("%s", reason)
	state := *session.state.Load()
	next := &machineSettings{Settings: session.current.Load().Settings}
	state.Errors = append(slices.Clone(state.Errors), settings.ValidationError{Setting: setting, Text: reason})
	if setting == "address" {
		next.Address = nil
		next.Gateway = nil
		logIfError("cannot reset the network configuration", clearNetwork())
	}
	session.state.Store(&state)
	session.current.Store(next)
}

// connectAndJoin brings the network up, and joins the witness cluster with the token in s. It
// retries until it succeeds, the cluster rejects the machine permanently, the network fails (as in
// an address conflict), or ctx is canceled.
func (s *machineSettings) connectAndJoin(ctx context.Context, drivers *driverLoader) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	networkUp, markNetworkUp := context.WithCancel(ctx)
	stopNetwork := startBackground(ctx, func(ctx context.Context) {
		err := s.maintainNetwork(ctx, drivers, neverIsolated, func(address netip.Addr) {
			logf("this machine has the address %s", address)
			s.startClockSync(ctx)
			markNetworkUp()
		})
		fail(err)
	})
	defer stopNetwork()
	<-networkUp.Done()
	for wait := time.Second; ctx.Err() == nil; wait = retry.Backoff(wait, 20*time.Second) {
		logf("joining the witness cluster as %s", s.Name)
		err := s.runJoinCommand(ctx, s.uplink.Load().Address[0].Addr())
		if err == nil || rejectionMessage(err) != "" {
			return err
		}
		logf("retrying the join in %s. Last error: %v", wait, err)
		retry.Sleep(ctx, wait)
	}
	return context.Cause(ctx)
}

// neverIsolated is the isolation test for maintainNetwork on a machine that is not yet a witness,
// and so has no quorum to lose.
func neverIsolated() bool { return false }

// runJoinCommand runs `witnessctl join` once, which gets this machine its identity and its
// configuration. It first removes the remains of earlier attempts.
func (s *machineSettings) runJoinCommand(ctx context.Context, address netip.Addr) error {
	if err := removePartialIdentity(configDir); err != nil {
		return err
	}
	args := []string{
		"/bin/witnessctl", "join", s.Join, "--name", s.Name, "--address", address.String(), "--dir", etcDir, "--data",
		varDir, "--no-start",
	}
	if s.Site != "" {
		args = append(args, "--site", s.Site)
	}
	return runProgram(ctx, args...)
}

// joinWithRetry runs `witnessctl join` until it succeeds, the cluster rejects the machine, or ctx
// is canceled. On failure it prefers to return the output of the last failed run, which explains
// more than a timeout does.
func (s *machineSettings) joinWithRetry(ctx context.Context, address netip.Addr) error {
	var lastFailure error
	for {
		err := s.runJoinCommand(ctx, address)
		var exitErr *exitError
		if errors.As(err, &exitErr) {
			lastFailure = errors.New(strings.TrimPrefix(exitErr.output, "witnessctl: "))
			if rejectionMessage(err) == "" && retry.Sleep(ctx, joinRetryDelay) {
				continue
			}
		}
		if err != nil && lastFailure != nil {
			return lastFailure
		}
		return err
	}
}

// waitForReachableWitness waits until a witness of the join token accepts a TCP connection from the
// given local address. The machine still has the address of its setup page as well. Without this
// check, it could join through that address and be unreachable afterward.
func (s *machineSettings) waitForReachableWitness(ctx context.Context, address netip.Addr) error {
	token, err := pki.ParseJoinToken(s.Join)
	if err != nil {
		return err
	}
	dialer := net.Dialer{Timeout: queryTimeout, LocalAddr: &net.TCPAddr{IP: address.AsSlice()}}
	for wait := time.Duration(0); retry.Sleep(ctx, wait); wait = time.Second {
		for _, server := range token.Servers {
			if c, err := dialer.DialContext(ctx, "tcp", strings.TrimPrefix(server, "https://")); err == nil {
				return c.Close()
			}
		}
	}
	return fmt.Errorf("cannot join because no witness is reachable. This machine (%[2]s) tried %[1]s. Check its IP "+
		"address, its gateway and the firewalls", strings.Join(token.Servers, ", "), address)
}
