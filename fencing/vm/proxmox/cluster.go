//go:build vmclients

package proxmox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
)

// alternativeWait is how long an endpoint that has failed before waits for another one to respond.
const alternativeWait = 500 * time.Millisecond

// membership is the view that a node with quorum has of its cluster.
type membership struct {
	// cluster is the name of the cluster, or of the node if it belongs to no cluster.
	cluster string
	online  map[string]bool
}

// readMembership returns an error unless the node has quorum. A node without quorum serves an old
// copy of the configuration, in which it may own a stopped VM that now runs on another node.
func (e *endpoint) readMembership(ctx context.Context) (membership, error) {
	entries, err := fetchData[[]struct {
		Type    string      `json:"type"`
		Name    string      `json:"name"`
		Quorate json.Number `json:"quorate"`
		Online  json.Number `json:"online"`
	}](ctx, e, "/cluster/status")
	if err != nil {
		return membership{}, err
	}
	m := membership{online: map[string]bool{}}
	hasQuorum := false
	for _, entry := range entries {
		switch entry.Type {
		case "cluster":
			m.cluster, hasQuorum = entry.Name, entry.Quorate == "1"
		case "node":
			m.online[entry.Name] = entry.Online == "1"
		}
	}
	if m.cluster == "" && len(entries) == 1 {
		// A cluster node whose corosync has not started responds like a standalone node. Only the
		// corosync configuration tells them apart.
		configured, err := fetchData[[]struct{}](ctx, e, "/cluster/config/nodes")
		if err != nil {
			return membership{}, err
		}
		m.cluster, hasQuorum = entries[0].Name, len(configured) == 0
	}
	if !hasQuorum {
		return membership{}, fmt.Errorf("the Proxmox VE node at %s has no quorum. Run `pvecm status` on it", e.host)
	}
	return m, nil
}

// probeResult is the response of one configured node.
type probeResult struct {
	endpoint   *endpoint
	membership membership
	err        error
}

// probeEndpoints queries all configured nodes concurrently. It calls onQuorum, possibly
// concurrently, for each node that has quorum.
func (d *Device) probeEndpoints(ctx context.Context, onQuorum func(*endpoint)) []probeResult {
	results := make([]probeResult, len(d.endpoints))
	var group panics.Group
	for i, e := range d.endpoints {
		group.Go(func() {
			m, err := e.readMembership(ctx)
			results[i] = probeResult{endpoint: e, membership: m, err: err}
			if err == nil {
				onQuorum(e)
			}
		})
	}
	group.Wait()
	return results
}

// selectEndpoint makes the first node with quorum the current endpoint. It prefers a node that has
// not failed, because a node can have quorum and still be unable to forward requests.
func (d *Device) selectEndpoint(results []probeResult) error {
	i := slices.IndexFunc(results, func(r probeResult) bool { return r.err == nil && !r.endpoint.hasFailed })
	if i < 0 {
		i = slices.IndexFunc(results, func(r probeResult) bool { return r.err == nil })
	}
	if i < 0 {
		return combineProbeErrors(results)
	}
	d.current = results[i].endpoint
	return nil
}

// combineProbeErrors explains why no node can be used. The error is permanent only if every node has
// failed permanently. It always describes a permanent failure, so that a node that is down does not
// hide a wrong token.
func combineProbeErrors(results []probeResult) error {
	permanent := slices.IndexFunc(results, func(r probeResult) bool { return errors.Is(r.err, fencing.ErrPermanent) })
	temporary := slices.IndexFunc(results, func(r probeResult) bool { return !errors.Is(r.err, fencing.ErrPermanent) })
	if permanent < 0 || temporary < 0 {
		return results[0].err
	}
	return fmt.Errorf("%s. In addition, %w", describeError(results[permanent].err), results[temporary].err)
}

// ensureEndpoint selects an endpoint unless one is selected. It does not wait for slow nodes.
func (d *Device) ensureEndpoint(ctx context.Context) error {
	if d.current != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return d.selectEndpoint(d.probeEndpoints(ctx, func(e *endpoint) {
		if e.hasFailed {
			panics.AfterFunc(alternativeWait, cancel)
		} else {
			cancel()
		}
	}))
}

// forgetEndpoint makes the next call select an endpoint and locate the VM again, after the error err.
func (d *Device) forgetEndpoint(err error) {
	hasResponded := errors.As(err, new(responseError)) || errors.As(err, new(offlineNodeError))
	if d.current != nil && !hasResponded {
		d.current.hasFailed = true
	}
	d.current, d.location = nil, nil
}

// resource is an entry of the cluster's list of guests. Its field "status" is deliberately omitted,
// because it is a statistic that can be 10 s old.
type resource struct {
	Type string `json:"type"`
	VMID int    `json:"vmid"`
	Node string `json:"node"`
	Pool string `json:"pool"` // Pool is empty unless the token has Pool.Audit.
	// HAState is empty unless the guest is an HA resource.
	HAState string `json:"hastate"`
}

func (e *endpoint) listGuests(ctx context.Context) ([]resource, error) {
	return fetchData[[]resource](ctx, e, "/cluster/resources?type=vm")
}

// vmConfig is the configuration of a VM, without pending changes.
type vmConfig map[string]any

func (e *endpoint) readConfig(ctx context.Context, guest resource) (vmConfig, error) {
	return fetchData[vmConfig](ctx, e, vmPath(guest.Node, guest.VMID)+"/config?current=1")
}

// textOf returns the value of a key, or the empty string if the key is not set.
func (c vmConfig) textOf(key string) string {
	if c[key] == nil {
		return ""
	}
	return fmt.Sprint(c[key])
}

// propertyOf returns one property from a value of the form "name=value,name=value".
func (c vmConfig) propertyOf(key, name string) string {
	for part := range strings.SplitSeq(c.textOf(key), ",") {
		if value, found := strings.CutPrefix(part, name+"="); found {
			return value
		}
	}
	return ""
}

func (c vmConfig) smbiosUUID() string { return strings.ToLower(c.propertyOf("smbios1", "uuid")) }

// location is the configured VM on the node that owns it.
type location struct {
	resource
	config vmConfig
}

// offlineNodeError means that a node with quorum has reported that an offline node owns the VM.
type offlineNodeError struct{ guest resource }

func (e offlineNodeError) Error() string {
	return fmt.Sprintf("VM %d cannot be fenced because its node %s is offline. The VM may still be running",
		e.guest.VMID, e.guest.Node)
}

// locateVM finds the node that owns the VM. It returns an error unless that node is in the part of
// the cluster that has quorum, and the VM has the configured UUID.
func (d *Device) locateVM(ctx context.Context) (*location, error) {
	m, err := d.current.readMembership(ctx)
	if err != nil {
		return nil, err
	}
	guests, err := d.current.listGuests(ctx)
	if err != nil {
		return nil, err
	}
	vmid := d.config.VMID
	i := slices.IndexFunc(guests, func(guest resource) bool { return guest.VMID == vmid })
	switch {
	case i < 0:
		return nil, fmt.Errorf("%w: VM %d was not found. Check `vmid`, and that the API token has the "+
			"privilege VM.Audit on /vms/%[2]d", fencing.ErrPermanent, vmid)
	case guests[i].Type != "qemu":
		return nil, fmt.Errorf("%w: guest %d is a container, and the driver can fence only VMs. Check `vmid`",
			fencing.ErrPermanent, vmid)
	case !m.online[guests[i].Node]:
		return nil, offlineNodeError{guests[i]}
	}
	config, err := d.current.readConfig(ctx, guests[i])
	if err != nil {
		return nil, err
	}
	if uuid := config.smbiosUUID(); uuid != d.config.UUID {
		return nil, fmt.Errorf("%w: VM %d (%s) appears to be the wrong machine. Its UUID is %q, but the device's "+
			"`uuid` has another value. The VMID may have been reused for a different VM. Correct `vmid` or `uuid`",
			fencing.ErrPermanent, vmid, config.textOf("name"), uuid)
	}
	return &location{resource: guests[i], config: config}, nil
}

// checkPrivilege returns a [fencing.ErrPermanent] if the token lacks a privilege on an ACL path.
func (e *endpoint) checkPrivilege(ctx context.Context, privilege, path string) error {
	granted, err := fetchData[map[string]map[string]any](ctx, e, "/access/permissions?path="+url.QueryEscape(path))
	if err != nil {
		return err
	}
	// The value only tells whether the privilege propagates to the paths below.
	if _, found := granted[path][privilege]; !found {
		return fmt.Errorf("%w: the API token lacks the privilege %s on %s. Grant it with `pveum acl modify`",
			fencing.ErrPermanent, privilege, path)
	}
	return nil
}
