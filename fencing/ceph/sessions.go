package ceph

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// session is the connection of a client or daemon to a monitor.
type session struct {
	User string `json:"entity_name"`
	// Addrs has the addresses by which the peer identifies itself. The blocklist applies to them.
	Addrs struct{ Addrvec []entityAddress }
}

// peer is a cephx user at one address.
type peer struct{ user, address string }

// listSessions returns the peers of all monitors in the quorum. Each client is connected to only one
// monitor. After an error, the result has the peers of the monitors that responded.
func (d *Device) listSessions(ctx context.Context) (peers []peer, err error) {
	var quorum struct {
		Names []string `json:"quorum_names"`
	}
	if err := d.runCommand(ctx, &quorum, "quorum_status"); err != nil {
		return nil, err
	}
	if len(quorum.Names) == 0 {
		return nil, errors.New("the Ceph monitors report no quorum")
	}
	sessions := make([][]session, len(quorum.Names))
	errs := runParallel(len(sessions), func(i int) error {
		return d.runCommand(ctx, &sessions[i], "tell", "mon."+quorum.Names[i], "sessions")
	})
	for _, s := range slices.Concat(sessions...) {
		for _, address := range s.Addrs.Addrvec {
			// A client that is still connecting may not know its own address yet.
			if !parseIP(address.Addr).IsUnspecified() {
				peers = append(peers, peer{s.User, address.Addr})
			}
		}
	}
	return peers, errors.Join(errs...)
}

// checkCoverage returns an error if the host uses an address that would not be blocklisted. Ceph
// accepts an entry for any address, so a wrong address would otherwise be confirmed.
func (d *Device) checkCoverage(peers []peer) error {
	for _, p := range peers {
		if slices.Contains(d.clients, p.user) && !d.isHostAddress(p.address) {
			return newPermanentError("%s is connected from %s, and fencing would not block that address. "+
				"If the address belongs to this host, add it to `addresses`. Otherwise, give each host its own cephx "+
				"user", p.user, parseIP(p.address))
		}
	}
	return nil
}

// checkHarmless returns an error if the entries would affect the witness, a manager or an MDS. These
// two daemons are clients of the OSDs, and can hold an active role while they are blocklisted.
func (d *Device) checkHarmless(ctx context.Context, peers []peer) error {
	for _, p := range peers {
		isOSDClient := strings.HasPrefix(p.user, "mds.") || strings.HasPrefix(p.user, "mgr.")
		if isOSDClient && d.isHostAddress(p.address) {
			return newPermanentError("fencing is refused because it would also block the Ceph daemon %s. "+
				"Move the daemon away from %s, or use a power fence device", p.user, parseIP(p.address))
		}
	}
	if fencing.IsRemoteOnly(ctx) {
		for _, ip := range d.addresses {
			if err := fencing.CheckRemoteIP(ip); err != nil {
				return err
			}
		}
	}
	return nil
}
