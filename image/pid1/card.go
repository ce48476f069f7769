//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/retry"
)

const (
	cardEvery  = time.Second
	cardTime   = time.Minute      // for a card to come back by itself
	cutOffTime = 15 * time.Second // longer than an election; and between two looks
	mostAsked  = 16               // neighbours, by a witness that is cut off
)

var errNoCard = errors.New("the network interface has disappeared. A reboot may restore it")

// attend brings the network up, and again whenever cables or cards change; each time it calls up.
// It returns when ctx ends, a new machine gives its fixed address up (*conflict), or with errNoCard.
func (s *machineSettings) attend(ctx context.Context, d *drivers, cutOff func() bool, up func(netip.Addr)) error {
	for {
		round, end := context.WithCancelCause(ctx)
		address, err := s.network(round, d)
		if err == nil {
			now := s.uplink.Load()
			for _, p := range now.Address {
				if n, err := listenToNeighbours(now.link, p.Addr()); err != nil {
					say("cannot monitor %s for address conflicts: %v", p.Addr(), err)
				} else {
					s.work.Go(func() { end(s.defend(round, n, p)) })
				}
			}
			up(address)
			end(s.watch(round, cutOff))
		}
		end(err)
		s.work.Wait()
		if err != nil || ctx.Err() != nil {
			return context.Cause(round)
		}
		say("reconfiguring the network because %v", context.Cause(round))
		sayFault("cannot reset the network configuration", clearNetwork())
		retry.Sleep(ctx, cardEvery)
	}
}

// watch returns why the network has to be set up again, or when ctx ends.
func (s *machineSettings) watch(ctx context.Context, cutOff func() bool) error {
	defer resolve("cut off")
	for first, alone := s.uplink.Load(), time.Duration(0); retry.Sleep(ctx, cardEvery); {
		now := s.uplink.Load()
		if !slices.Equal(first.Address, now.Address) {
			return fmt.Errorf("DHCP assigned a new address to replace %s", first.Address[0])
		}
		cards, err := wired()
		if err != nil {
			continue // no sign of anything
		}
		link, err := netlink.LinkByIndex(now.link.Attrs().Index)
		if errors.As(err, new(netlink.LinkNotFoundError)) { // one on USB comes back as another
			return fmt.Errorf("network interface %s has disappeared", now.link.Attrs().Name)
		} else if err != nil {
			continue
		}
		var spare []netlink.Link
		if len(s.Bond) > 0 {
			_, _ = s.bond(cards) // takes back who has returned
		} else if s.Interface == "" {
			spare = slices.DeleteFunc(cards, func(l netlink.Link) bool {
				a := l.Attrs()
				return a.OperState != netlink.OperUp || a.Index == link.Attrs().Index || s.VLAN != 0 && a.Index == link.Attrs().ParentIndex
			})
		}
		if !cabled(link) && len(spare) > 0 {
			return fmt.Errorf("%s has no link and %s has a link", link.Attrs().Name, spare[0].Attrs().Name)
		}
		if alone += cardEvery; !cutOff() {
			alone = 0
			resolve("cut off")
		} else if alone%cutOffTime == 0 {
			if err := s.investigate(ctx, link, spare); err != nil {
				return err
			}
		}
	}
	return nil
}

func cabled(l netlink.Link) bool {
	return l.Attrs().OperState == netlink.OperUp || l.Attrs().OperState == netlink.OperUnknown
}

// investigate finds out why the witness hears no majority. It takes nothing away that works: the
// others may be off, and this one the last that answers for names.
func (s *machineSettings) investigate(ctx context.Context, link netlink.Link, spare []netlink.Link) error {
	s.renewNow.Store(true) // DHCP may know of another gateway
	now, name := s.uplink.Load(), link.Attrs().Name
	own := now.Address[0].Addr()
	gateways := slices.DeleteFunc(slices.Clone(now.Gateway), func(g netip.Addr) bool { return g.Is4() != own.Is4() })
	near := slices.Clone(gateways)
	sought, _ := netlink.NeighList(link.Attrs().Index, netlink.FAMILY_ALL) // also those that did not answer the kernel
	for _, n := range sought {
		if a, _ := netip.AddrFromSlice(n.IP); a.Unmap().Is4() == own.Is4() && n.State != netlink.NUD_NOARP && len(near) < mostAsked {
			near = append(near, a.Unmap())
		}
	}
	found, do := "no problem was found on the local network", "check the other witnesses, and the routers and firewalls between them"
	switch {
	case !cabled(link):
		found, do = name+" has no link", "check the cable and the switch"
	case len(near) == 0:
		found, do = "no gateway is configured, and no other machine was seen on the local network", "if the other witnesses are on other networks, set `gateway` in appliance.yaml"
	case answers(ctx, link, own, near...) != nil:
		for _, other := range spare {
			if s.answersOn(ctx, other, own, near) {
				s.port = other.Attrs().Name
				return fmt.Errorf("the local network does not respond on the interface %s, but responds on %s", name, s.port)
			}
		}
		found, do = name+" has a link, but no machine responds on it", "check the switch port and its VLAN"
	case len(gateways) > 0 && answers(ctx, link, own, gateways...) != nil:
		found, do = fmt.Sprintf("the gateway %s does not respond", gateways[0]), "check the gateway, and if it has changed, set `gateway` in appliance.yaml"
	}
	if ctx.Err() == nil {
		report("cut off", hw.HardwareProblem{Text: "this witness cannot reach a quorum (" + found + ")", NextStep: do})
	}
	return nil
}

// answersOn says whether the network of the machine is at a card that it does not use.
func (s *machineSettings) answersOn(ctx context.Context, card netlink.Link, own netip.Addr, near []netip.Addr) bool {
	if s.VLAN != 0 {
		tagged, err := tag(card, "trial", s.VLAN)
		if err != nil {
			return false
		}
		defer netlink.LinkDel(tagged)
		card = tagged
	}
	return answers(ctx, card, own, near...) == nil
}
