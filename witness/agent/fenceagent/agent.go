package fenceagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
)

// agent carries out one action.
//
// The fencer starts a new process for each, and may start the next on another node. So the
// agent keeps nothing: what ties attempts together is the key of the order.
type agent struct {
	options
	client *quorumClient
	out    io.Writer
	errs   io.Writer
	now    func() time.Time
	node   string         // the name of this machine
	tried  map[string]int // orders of this incident that are over and do not hold, for each operation
}

// do carries the action out and returns the exit code.
func (a *agent) do(ctx context.Context) (int, error) {
	// Every action begins here, so none succeeds without witnesses that have a quorum.
	view, err := a.look(ctx)
	if err != nil {
		return exitFail, err
	}
	switch a.action {
	case "list", "list-status":
		a.list(view)
		return exitOK, nil
	case "monitor":
		return exitOK, a.monitor(ctx, view)
	}
	host, err := a.find(view, a.plug)
	if err != nil {
		return exitFail, err
	}
	if a.action == "status" {
		// A fence agent has only on and off. Off lets Pacemaker start the node's services
		// elsewhere, so all that is not proven is on.
		if host.Fenced {
			return exitOff, nil
		}
		return exitOK, nil
	}
	if a.action == "on" {
		return exitOK, a.power(ctx, view, host)
	}
	return exitOK, a.fence(ctx, view, host)
}

// view is the witnesses' knowledge of the hosts, from a quorum.
type view struct {
	api.Meta
	Hosts []api.Host `json:"hosts"`
}

// look reads the hosts; with a cluster named, only those of its members.
func (a *agent) look(ctx context.Context) (*view, error) {
	var v view
	if err := a.client.get(ctx, "/v1/fences", nil, 0, &v); err != nil {
		return nil, err
	}
	// Two clusters may call their nodes alike: with this, neither can name one of the
	// other.
	if a.cluster != "" {
		v.Hosts = slices.DeleteFunc(v.Hosts, func(h api.Host) bool { return h.Cluster != a.cluster })
		if len(v.Hosts) == 0 {
			return nil, fmt.Errorf("the witnesses have no cluster %q with configured hosts. Check the name with `witnessctl cluster list`", a.cluster)
		}
	}
	return &v, nil
}

// name is what Pacemaker calls a host: the member's name, unless two clusters
// have members of that name.
func (v *view) name(h *api.Host) string {
	if h.Member == "" {
		return h.Name
	}
	for i := range v.Hosts {
		if o := &v.Hosts[i]; o.Name != h.Name && (o.Name == h.Member || o.Member == h.Member) {
			return h.Name
		}
	}
	return h.Member
}

// find returns the host that is meant by the name of a host or of a member.
func (a *agent) find(v *view, name string) (*api.Host, error) {
	var known []string
	var members []*api.Host
	for i := range v.Hosts {
		h := &v.Hosts[i]
		// Names of hosts are unique and those of members are not, so a host wins.
		if h.Name == name {
			return h, nil
		}
		if h.Member == name {
			members = append(members, h)
		}
		known = append(known, v.name(h))
	}
	switch len(members) {
	case 1:
		return members[0], nil
	case 0:
		return nil, fmt.Errorf("the witnesses have no node %q%s. The known nodes are: %s. "+
			"If Pacemaker uses different names, set pcmk_host_map", name, a.within(), strings.Join(known, ", "))
	}
	return nil, fmt.Errorf("%d clusters have a member named %q. Select a cluster with the cluster= parameter", len(members), name)
}

func (a *agent) within() string {
	if a.cluster == "" {
		return ""
	}
	return " in cluster " + a.cluster
}

// list is what the fencer reads to learn which nodes this device can fence, unless it has
// a pcmk_host_list.
func (a *agent) list(v *view) {
	for i := range v.Hosts {
		h := &v.Hosts[i]
		name, alias := v.name(h), ""
		if name != h.Name {
			alias = h.Name
		}
		if a.action == "list" {
			fmt.Fprintln(a.out, escape.CSV(name, alias))
			continue
		}
		fmt.Fprintln(a.out, escape.CSV(name, alias, state(h)))
	}
}

// state is on, off or unknown: off is proven; on means that some witness sees a
// sign of life.
func state(h *api.Host) string {
	if h.Fenced {
		return "off"
	}
	if slices.ContainsFunc(h.Signals, func(s api.Signal) bool { return !s.Down }) {
		return "on"
	}
	return "unknown"
}

// monitor fails when the witnesses could not fence a node, so that Pacemaker
// shows it before it is needed.
func (a *agent) monitor(ctx context.Context, v *view) error {
	var faults []error
	armed := a.reportSBD(ctx, v)
	for i := range v.Hosts {
		h := &v.Hosts[i]
		// A host that is no member of any cluster is none of Pacemaker's business.
		isNode := a.cluster != "" || h.Member != ""
		// SBD replaces a device. Each node checks its own, because the others may not have reported yet.
		if len(h.Devices) == 0 && isNode && !armed {
			faults = append(faults, fmt.Errorf("%s cannot be fenced, because it has no fence device. "+
				"Add a fence device to the host's configuration, and run `witnessctl apply`", h.Name))
		}
	}
	if a.cluster != "" {
		// Every order needs the epoch for its key: a principal that may not read it could
		// fence nobody.
		if _, err := a.epoch(ctx, a.cluster); err != nil {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// reportSBD tells the witnesses whether this node fences itself, and returns their assessment. A
// failed report does not fail the monitor operation: fencing by a device still works, and the
// previous report expires.
func (a *agent) reportSBD(ctx context.Context, v *view) (armed bool) {
	self, err := a.find(v, a.requester(v))
	if err != nil || self.SelfFencing == nil {
		return false
	}
	var body api.SBDBody
	path := "/v1/hosts/" + url.PathEscape(self.Name) + "/sbd"
	if err := a.client.post(ctx, path, thisNode.inspectSBD(ctx), &body); err != nil {
		fmt.Fprintln(a.errs, "fence_witness: cannot report the SBD status to the witnesses. "+
			"They need these reports to accept an SBD watchdog reset as fencing. Cause:", err)
		return false
	}
	fmt.Fprintln(a.out, body.SelfFencing.Reason)
	return body.SelfFencing.Armed
}

// epoch counts the changes of a cluster's holder.
func (a *agent) epoch(ctx context.Context, cluster string) (uint64, error) {
	var c struct {
		Cluster api.Cluster `json:"cluster"`
	}
	err := a.client.get(ctx, "/v1/clusters/"+url.PathEscape(cluster), nil, 0, &c)
	return c.Cluster.Epoch, err
}
