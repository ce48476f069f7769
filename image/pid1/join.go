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

// enroll joins by the token that the machine was given. If that cannot be, the page says why.
func (n *newcomer) enroll() error {
	s := n.known.Load()
	err := s.enroll(n.ctx, n.drivers)
	said := strings.TrimPrefix(refused(err), "witnessctl: ")
	switch {
	case errors.As(err, new(*conflict)):
		n.giveUp("address", err.Error())
		return nil // the token is good for the page, and for the next start
	case len(s.Address) > 0 && strings.Contains(said, "rule join.address"):
		n.giveUp("address", "the witness cluster rejected this machine: "+said)
	case said != "":
		n.giveUp("join", "the witness cluster rejected this machine: "+said)
	case err != nil:
		return err
	}
	rest := n.known.Load().Settings
	rest.Join = "" // it was good for once
	return save(kept, &rest)
}

// giveUp puts a fault onto console and page. An address with one is left, and the page is where DHCP says.
func (n *newcomer) giveUp(setting, why string) {
	say("%s", why)
	told, next := *n.told.Load(), &machineSettings{Settings: n.known.Load().Settings}
	told.Faults = append(slices.Clone(told.Faults), settings.ValidationError{Setting: setting, Text: why})
	if setting == "address" {
		next.Address, next.Gateway = nil, nil
		sayFault("cannot reset the network configuration", clearNetwork())
	}
	n.told.Store(&told)
	n.known.Store(next)
}

// enroll lets this machine join by its token. It keeps trying until the cluster refuses it
// for good, or another machine has its address.
func (s *machineSettings) enroll(ctx context.Context, d *drivers) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	up, isUp := context.WithCancel(ctx)
	defer background(ctx, func(ctx context.Context) {
		fail(s.attend(ctx, d, never, func(address netip.Addr) {
			say("this machine has the address %s", address)
			s.keepTime(ctx)
			isUp()
		}))
	})()
	<-up.Done()
	for wait := time.Second; ctx.Err() == nil; wait = retry.Backoff(wait, 20*time.Second) {
		say("joining the witness cluster as %s", s.Name)
		err := s.join(ctx, s.uplink.Load().Address[0].Addr())
		if err == nil || refused(err) != "" {
			return err
		}
		say("cannot join the witness cluster, retrying in %s: %v", wait, err)
		retry.Sleep(ctx, wait)
	}
	return context.Cause(ctx)
}

func never() bool { return false }

// join gets this machine its identity and its configuration.
func (s *machineSettings) join(ctx context.Context, address netip.Addr) error {
	if err := forgetAttempt(configDir); err != nil {
		return err
	}
	args := []string{"/bin/witnessctl", "join", s.Join, "--name", s.Name, "--address", address.String(), "--dir", etcDir, "--data", varDir, "--no-start"}
	if s.Site != "" {
		args = append(args, "--site", s.Site)
	}
	return call(ctx, args...)
}

// tryToJoin joins, or says in the end why that does not work.
func (s *machineSettings) tryToJoin(ctx context.Context, address netip.Addr) error {
	for last := error(nil); ; {
		err := s.join(ctx, address)
		var ended *exit
		if errors.As(err, &ended) {
			last = errors.New(strings.TrimPrefix(ended.said, "witnessctl: "))
			if refused(err) == "" && retry.Sleep(ctx, joinWait) {
				continue
			}
		}
		if err != nil && last != nil {
			return last
		}
		return err
	}
}

// reaches waits until a witness of the token answers to this address. The machine still has that of its
// page, by which it could join, and be out of reach afterwards.
func (s *machineSettings) reaches(ctx context.Context, address netip.Addr) error {
	t, err := pki.ParseJoinToken(s.Join)
	if err != nil {
		return err
	}
	from := net.Dialer{Timeout: askTime, LocalAddr: &net.TCPAddr{IP: address.AsSlice()}}
	for wait := time.Duration(0); retry.Sleep(ctx, wait); wait = time.Second {
		for _, server := range t.Servers {
			if c, err := from.DialContext(ctx, "tcp", strings.TrimPrefix(server, "https://")); err == nil {
				return c.Close()
			}
		}
	}
	return fmt.Errorf("cannot join because no witness is reachable. Tried %s from the address %s. "+
		"Check the address, the gateway and the firewalls", strings.Join(t.Servers, ", "), address)
}
