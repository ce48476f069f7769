package ceph

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

const (
	// entrySeconds is the lifetime of a new entry, about 63 years. Ceph has no permanent entries, and
	// its timestamps end in February 2106.
	entrySeconds = "2000000000"
	// minEntryYears is the remaining lifetime below which an entry does not count as a fence.
	minEntryYears = 10
)

// timestamp is a time in Ceph's format. Each daemon prints it in its own time zone.
type timestamp struct{ value time.Time }

func (t *timestamp) UnmarshalText(text []byte) error {
	// Ceph prints a time near 1970 as a number. The zero value treats such an entry as expired.
	t.value, _ = time.Parse("2006-01-02T15:04:05-0700", string(text))
	return nil
}

// osdMap is the output of `ceph osd dump`.
type osdMap struct {
	Epoch     uint64
	FSID      string
	Modified  timestamp
	Pools     []pool
	OSDs      []osd
	Blocklist map[string]timestamp
	Ranges    map[string]timestamp `json:"range_blocklist"`
}

type pool struct {
	ID   int    `json:"pool"`
	Name string `json:"pool_name"`
}

type osd struct {
	ID     int `json:"osd"`
	Up     int
	UpFrom uint64 `json:"up_from"` // UpFrom is zero if the OSD has never started.
}

func (o osd) daemonName() string { return fmt.Sprint("osd.", o.ID) }

// formatEntry returns the blocklist entry that matches every client at an IP address.
func formatEntry(ip netip.Addr) string { return netip.AddrPortFrom(ip, 0).String() + "/0" }

// parseIP returns the IP address in [TYPE:]IP:PORT[/NONCE], or the zero value.
func parseIP(address string) netip.Addr {
	for _, prefix := range []string{"v1:", "v2:", "any:", "cidr:"} {
		address = strings.TrimPrefix(address, prefix)
	}
	address, _, _ = strings.Cut(address, "/")
	parsed, _ := netip.ParseAddrPort(address)
	return parsed.Addr().Unmap()
}

func (d *Device) isHostAddress(address string) bool {
	return slices.Contains(d.addresses, parseIP(address))
}

func (m *osdMap) hasEntry(ip netip.Addr) bool {
	_, found := m.Blocklist[formatEntry(ip)]
	return found
}

// hasLastingEntry uses the clock of the monitors, because the monitors remove expired entries.
func (m *osdMap) hasLastingEntry(ip netip.Addr) bool {
	return m.Blocklist[formatEntry(ip)].value.After(m.Modified.value.AddDate(minEntryYears, 0, 0))
}

// checkNoRange returns an error if a blocklisted network contains one of the addresses. The driver
// neither relies on such an entry nor removes it, because it also applies to other hosts.
func (m *osdMap) checkNoRange(addresses []netip.Addr) error {
	for entry := range m.Ranges {
		_, bits, _ := strings.Cut(entry, "/")
		network, err := netip.ParsePrefix(parseIP(entry).String() + "/" + bits)
		if err == nil && slices.ContainsFunc(addresses, network.Contains) {
			return newPermanentError("the host cannot be unfenced while it is in the blocklisted network %s. "+
				"Quorate does not remove that blocklist entry, because it also applies to other hosts. "+
				"To remove it yourself, run `ceph osd blocklist range rm %[1]s`", network)
		}
	}
	return nil
}

// selectPools returns the IDs of the named pools, or of all pools if there are no names.
func (m *osdMap) selectPools(names []string) (map[int]bool, error) {
	for _, name := range names {
		if !slices.ContainsFunc(m.Pools, func(p pool) bool { return p.Name == name }) {
			return nil, newPermanentError("the Ceph pool %q does not exist. Correct the setting `pools`", name)
		}
	}
	ids := map[int]bool{}
	for _, p := range m.Pools {
		if len(names) == 0 || slices.Contains(names, p.Name) {
			ids[p.ID] = true
		}
	}
	return ids, nil
}

// readMap returns the current OSD map. Every operation starts with it, so no other command reaches
// a cluster with the wrong fsid. It also selects the transport for the commands that follow.
func (d *Device) readMap(ctx context.Context) (*osdMap, error) {
	if d.selected != nil {
		if m, err := d.readMapOn(ctx, d.selected); err == nil {
			return m, nil
		}
		d.selected = nil
	}
	// All admin hosts are tried at once, so that those at a lost site cause no delay.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	maps := make([]*osdMap, len(d.transports))
	errs := runParallel(len(maps), func(i int) (err error) {
		if maps[i], err = d.readMapOn(ctx, d.transports[i]); err == nil {
			cancel()
		}
		return err
	})
	if i := slices.Index(errs, nil); i >= 0 {
		d.selected = d.transports[i]
		return maps[i], nil
	}
	// The failure is permanent only if it is permanent on every admin host.
	temporary := slices.DeleteFunc(slices.Clone(errs), isPermanent)
	if len(temporary) > 0 {
		return nil, fmt.Errorf("the Ceph monitors cannot be queried. Check the setting `monitors`, and that the "+
			"monitors have a quorum.\n%w",
			errors.Join(temporary...))
	}
	return nil, errors.Join(errs...)
}

func isPermanent(err error) bool { return errors.Is(err, fencing.ErrPermanent) }

// readMapOn reads the OSD map through one transport, and disconnects the transport if that fails.
func (d *Device) readMapOn(ctx context.Context, t transport) (*osdMap, error) {
	var m osdMap
	err := t.connect(ctx)
	if err == nil {
		err = d.runOn(ctx, t, &m, "osd", "dump")
	}
	switch {
	case err != nil:
	case m.FSID != d.config.FSID:
		err = newPermanentError("the monitors belong to another Ceph cluster. Its fsid is %q instead of %s. "+
			"Check `monitors` and `fsid`", m.FSID, d.config.FSID)
	case m.Blocklist == nil || m.Modified.value.IsZero():
		err = newPermanentError("the OSD map has an unknown format. The driver requires Ceph 16 or later")
	default:
		return &m, nil
	}
	t.disconnect()
	if remote, ok := t.(*helperTransport); ok && remote.adminHost != "" {
		err = fmt.Errorf("admin host %s: %w", remote.adminHost, err)
	}
	return nil, err
}
