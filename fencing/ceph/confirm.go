package ceph

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A host must never be reported as fenced while one of its writes can still be applied (safety rule
// 2). The monitors only store the blocklist. Each OSD and MDS enforces the copy that it has
// received, and checks a request only before it starts to execute the request.

// noOSD marks an empty position in the acting set of an erasure-coded pool.
const noOSD = math.MaxInt32

// mapRequestDelay is how long an OSD may lag before the driver makes it fetch the map.
// Heartbeats normally spread a map sooner, and the request cannot finish while the OSD is cut off
// from the monitors.
const mapRequestDelay = 10 * time.Second

// progress records what has been confirmed for one set of entries. A daemon never returns to an
// older map, so a later reading only queries the daemons that remain.
type progress struct {
	// expiries identifies the entries by their expiry times, in microseconds since 1970.
	expiries []int64
	// epoch is the first epoch in which the device saw the entries.
	epoch  uint64
	seenAt time.Time
	passed map[string]bool
}

// confirmFence returns nil if no write of the host can be applied anymore.
func (d *Device) confirmFence(ctx context.Context, m *osdMap) error {
	var expiries []int64
	for _, ip := range d.addresses {
		if !m.hasLastingEntry(ip) {
			return fmt.Errorf("the host's address %s has no blocklist entry, or its entry expires too soon", ip)
		}
		expiries = append(expiries, m.Blocklist[formatEntry(ip)].value.UnixMicro())
	}
	if !slices.Equal(expiries, d.progress.expiries) {
		d.progress = progress{expiries: expiries, epoch: m.Epoch, seenAt: time.Now(), passed: map[string]bool{}}
	}
	pools, err := m.selectPools(d.pools)
	if err != nil {
		return err
	}
	servers, err := d.listMetadataServers(ctx, pools)
	if err != nil {
		return err
	}
	checks := map[string]func() error{}
	for _, o := range m.OSDs {
		if o.Up == 1 {
			checks[o.daemonName()] = func() error { return d.confirmOSD(ctx, m, o.daemonName()) }
		}
	}
	if len(checks) == 0 {
		return errors.New("no OSD is up to confirm the storage fence")
	}
	for _, name := range servers {
		checks[name] = func() error { return d.confirmMDS(ctx, name) }
	}
	if err := d.runRemaining(checks); err != nil {
		return err
	}
	if m.hasDownOSD() {
		if err := d.confirmPeering(ctx, m, pools); err != nil {
			return err
		}
	}
	return d.runRemaining(map[string]func() error{"sessions": func() error {
		sessions, err := d.listSessions(ctx)
		return errors.Join(d.checkCoverage(sessions), err)
	}})
}

// runRemaining runs the named checks that have not passed yet.
func (d *Device) runRemaining(checks map[string]func() error) error {
	hasPassed := func(name string) bool { return d.progress.passed[name] }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(checks)), hasPassed)
	errs := runParallel(len(names), func(i int) error { return checks[names[i]]() })
	for i, name := range names {
		d.progress.passed[name] = errs[i] == nil
	}
	return errors.Join(errs...)
}

// entityAddress is the JSON form of the address of a client or daemon.
type entityAddress struct {
	Addr  string
	Nonce uint32
}

// confirmOSD checks that an OSD uses the entries, and then that it has finished the requests that it
// accepted earlier. It reads the blocklist of the map that the OSD has activated, because the epoch
// in the status of an OSD only shows which map the OSD has received.
func (d *Device) confirmOSD(ctx context.Context, m *osdMap, name string) error {
	var entries []struct {
		Address entityAddress `json:"entity_addr_t"`
		Expires timestamp     `json:"expire_time"`
	}
	if err := d.runCommand(ctx, &entries, "tell", name, "dump_blocklist"); err != nil {
		return err
	}
	active := map[string]timestamp{}
	for _, e := range entries {
		active[fmt.Sprintf("%s/%d", e.Address.Addr, e.Address.Nonce)] = e.Expires
	}
	for _, ip := range d.addresses {
		// An entry with another expiry time is from an earlier fence, and the OSD is about to remove it.
		if entry := formatEntry(ip); !active[entry].value.Equal(m.Blocklist[entry].value) {
			var err error
			if time.Since(d.progress.seenAt) > mapRequestDelay {
				err = d.runCommand(ctx, nil, "tell", name, "get_latest_osdmap")
			}
			return errors.Join(fmt.Errorf("%s does not have the blocklist entry yet", name), err)
		}
	}
	isBusy, err := d.hasRequestsInFlight(ctx, name)
	if isBusy {
		return fmt.Errorf("%s is still executing requests from the host", name)
	}
	return err
}

// hasRequestsInFlight reports whether an OSD has unfinished requests of the host. The primary OSD
// lists a write until all replicas have committed it.
func (d *Device) hasRequestsInFlight(ctx context.Context, name string) (bool, error) {
	var dump struct {
		Ops []struct {
			Description string
			Data        struct {
				Client struct {
					Address string `json:"client_addr"`
				} `json:"client_info"`
			} `json:"type_data"`
		}
	}
	err := d.runCommand(ctx, &dump, "tell", name, "dump_ops_in_flight")
	if err == nil && dump.Ops == nil {
		err = fmt.Errorf("cannot check whether %s has requests in flight. Set osd_enable_op_tracker to true", name)
	}
	for _, op := range dump.Ops {
		address := op.Data.Client.Address
		mayBeFromHost := d.isHostAddress(address) || !parseIP(address).IsValid()
		if strings.HasPrefix(op.Description, "osd_op(") && mayBeFromHost {
			return true, err
		}
	}
	return false, err
}

func (m *osdMap) hasDownOSD() bool {
	return slices.ContainsFunc(m.OSDs, func(o osd) bool { return o.Up != 1 && o.UpFrom > 0 })
}

// confirmPeering checks that OSDs that are up have taken over every placement group. OSDs that are
// marked down may be running on the host's side of a partition, without the new map. They can
// acknowledge writes until one member of their acting set has peered without them.
func (d *Device) confirmPeering(ctx context.Context, m *osdMap, pools map[int]bool) error {
	var dump struct {
		Groups []struct {
			PGID   string
			State  string
			Acting []int
		} `json:"pg_stats"`
	}
	if err := d.runCommand(ctx, &dump, "pg", "dump", "pgs_brief"); err != nil {
		return fmt.Errorf("cannot get the state of the placement groups from a Ceph manager.\n%w", err)
	}
	isUp := map[int]bool{noOSD: true}
	for _, o := range m.OSDs {
		isUp[o.ID] = o.Up == 1
	}
	unreported := maps.Clone(pools)
	for _, group := range dump.Groups {
		prefix, _, _ := strings.Cut(group.PGID, ".")
		id, err := strconv.Atoi(prefix)
		if err == nil && !pools[id] {
			continue
		}
		delete(unreported, id)
		states := strings.Split(group.State, "+")
		hasPeered := slices.Contains(states, "active") || slices.Contains(states, "peered")
		usesDownOSD := slices.ContainsFunc(group.Acting, func(id int) bool { return !isUp[id] })
		if !hasPeered || usesDownOSD || slices.Contains(states, "stale") {
			return fmt.Errorf("PG %s is not confirmed as peered on running OSDs (state: %s). An OSD marked down may "+
				"still accept writes from the host, because that OSD may have missed the blocklist update",
				group.PGID, group.State)
		}
	}
	if len(unreported) > 0 {
		return errors.New("the Ceph manager does not report all pools yet")
	}
	return nil
}

// listMetadataServers returns each MDS that holds a rank in a file system on the pools. The names
// contain the global ID, which changes when an MDS restarts.
func (d *Device) listMetadataServers(ctx context.Context, pools map[int]bool) (names []string, err error) {
	var dump struct {
		Filesystems []struct {
			MDSMap struct {
				Up           map[string]uint64
				DataPools    []int `json:"data_pools"`
				MetadataPool int   `json:"metadata_pool"`
			}
		}
	}
	err = d.runCommand(ctx, &dump, "fs", "dump")
	for _, fs := range dump.Filesystems {
		hasData := slices.ContainsFunc(fs.MDSMap.DataPools, func(id int) bool { return pools[id] })
		if hasData || pools[fs.MDSMap.MetadataPool] {
			for _, id := range fs.MDSMap.Up {
				names = append(names, fmt.Sprint("mds.", id))
			}
		}
	}
	return names, err
}

// confirmMDS checks that an MDS has the entries and has closed the sessions of the host. An MDS
// writes metadata from its own address, so the OSDs would not stop a rename or a removal.
func (d *Device) confirmMDS(ctx context.Context, name string) error {
	var status struct {
		Epoch uint64 `json:"osdmap_epoch"`
	}
	if err := d.runCommand(ctx, &status, "tell", name, "status"); err != nil {
		return err
	}
	if status.Epoch < d.progress.epoch {
		return fmt.Errorf("%s does not have the blocklist entry yet", name)
	}
	var sessions []struct{ Entity struct{ Addr entityAddress } }
	if err := d.runCommand(ctx, &sessions, "tell", name, "session", "ls"); err != nil {
		return err
	}
	for _, s := range sessions {
		if d.isHostAddress(s.Entity.Addr.Addr) {
			return fmt.Errorf("%s still has a session with the host", name)
		}
	}
	return nil
}
