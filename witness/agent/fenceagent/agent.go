package fenceagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/api"
)

// agent performs one fence agent action.
//
// Pacemaker's fencer starts a new process for each action, and may start the next one on another
// node. The agent therefore stores no state. Only the idempotency key of a fencing request ties the
// attempts together.
type agent struct {
	options
	client    *quorumClient
	out       io.Writer
	errOut    io.Writer
	now       func() time.Time
	localName string // localName is the host name of this machine.
	// nextAttempt maps an operation ("on" or "off") to the first attempt number that is still worth
	// submitting. The requests with lower numbers have finished, and their results cannot be
	// reused.
	nextAttempt map[string]int
	// submitting is true while a request is being submitted. See awaitSubmission.
	submitting atomic.Bool
}

// runAction performs the configured action and returns the exit code. If the error is not nil, the
// action has failed and the caller must ignore the exit code.
func (a *agent) runAction(ctx context.Context) (int, error) {
	// Every action starts with this read, so no action succeeds unless the witnesses have a quorum.
	hosts, err := a.readHosts(ctx)
	if err != nil {
		return exitFail, err
	}
	switch a.action {
	case "list", "list-status":
		a.printNodes(hosts)
		return exitOK, nil
	case "monitor":
		return exitOK, a.checkFencingReady(ctx, hosts)
		// a.plug is the fence agent API's term for the node to act on.
	}
	host, err := a.findHost(hosts, a.plug)
	if err != nil {
		return exitFail, err
	}
	if a.action == "status" {
		// A fence agent can report only "on" or "off". "Off" lets Pacemaker start the node's
		// services elsewhere, so a host must be reported as on unless it is confirmed off.
		if host.Fenced {
			return exitOff, nil
		}
		return exitOK, nil
	}
	if a.action == "on" {
		return exitOK, a.runPowerAction(ctx, hosts, host)
	}
	return exitOK, a.fenceHost(ctx, hosts, host)
}

// hostList is the state of the hosts, as reported by a witness that has a quorum.
type hostList struct {
	api.Meta
	Hosts []api.Host `json:"hosts"`
}

// readHosts reads the state of the hosts from the witnesses. If the cluster option is set, it
// returns only the hosts of that cluster, and fails if there are none.
func (a *agent) readHosts(ctx context.Context) (*hostList, error) {
	var v hostList
	if err := a.client.get(ctx, "/v1/fences", nil, 0, &v); err != nil {
		return nil, err
	}
	// Two clusters may use the same node names. This filter prevents one cluster from fencing a
	// node of the other.
	if a.cluster != "" {
		v.Hosts = slices.DeleteFunc(v.Hosts, func(h api.Host) bool { return h.Cluster != a.cluster })
		if len(v.Hosts) == 0 {
			return nil, fmt.Errorf("the cluster %q is not configured on the witnesses, or has no hosts. "+
				"Check the name with `witnessctl cluster list`", a.cluster)
		}
	}
	return &v, nil
}

// nodeName returns the name under which Pacemaker knows a host. That is the name of the cluster
// member on the host, unless the host has no member or the member name also identifies another
// host. In those cases it is the host name.
func (v *hostList) nodeName(h *api.Host) string {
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

// findHost returns the host with the given host name or member name. It fails if the name is
// unknown, or if members on several hosts have that name.
func (a *agent) findHost(v *hostList, name string) (*api.Host, error) {
	var known []string
	var members []*api.Host
	for i := range v.Hosts {
		h := &v.Hosts[i]
		// Host names are unique and member names are not, so a host name takes precedence.
		if h.Name == name {
			return h, nil
		}
		if h.Member == name {
			members = append(members, h)
		}
		known = append(known, v.nodeName(h))
	}
	switch len(members) {
	case 1:
		return members[0], nil
	case 0:
		return nil, fmt.Errorf("the Quorate configuration has no node %q%s. The known nodes are: %s. "+
			"If Pacemaker uses different names, set pcmk_host_map", name, a.clusterSuffix(), strings.Join(known, ", "))
	}
	return nil, fmt.Errorf("%d clusters have a member named %q. Select a cluster with the cluster= parameter",
		len(members), name)
}

// clusterSuffix returns " in cluster NAME" for an error message, or "" if the cluster option is not
// set.
func (a *agent) clusterSuffix() string {
	if a.cluster == "" {
		return ""
	}
	return " in cluster " + a.cluster
}

// printNodes performs the actions list and list-status. It prints one CSV line for each host, with
// the node name, an alias and, for list-status, the power state. Pacemaker's fencer reads the list
// to learn which nodes this device can fence, unless pcmk_host_list is set.
func (a *agent) printNodes(v *hostList) {
	for i := range v.Hosts {
		h := &v.Hosts[i]
		name, alias := v.nodeName(h), ""
		if name != h.Name {
			alias = h.Name
		}
		if a.action == "list" {
			fmt.Fprintln(a.out, escape.CSV(name, alias))
			continue
		}
		fmt.Fprintln(a.out, escape.CSV(name, alias, powerState(h)))
	}
}

// powerState returns "off" if the host is confirmed off, "on" if at least one witness sees a sign
// of life, and "unknown" otherwise.
func powerState(h *api.Host) string {
	if h.Fenced {
		return "off"
	}
	if slices.ContainsFunc(h.Signals, func(s api.Signal) bool { return !s.Down }) {
		return "on"
	}
	return "unknown"
}

// checkFencingReady performs the monitor action. It returns an error if the witnesses would be
// unable to fence a node, so that Pacemaker shows the problem before fencing is needed.
func (a *agent) checkFencingReady(ctx context.Context, v *hostList) error {
	var problems []error
	armed := a.reportSBD(ctx, v)
	for i := range v.Hosts {
		h := &v.Hosts[i]
		// A host that belongs to no cluster is not a Pacemaker node.
		isNode := a.cluster != "" || h.Member != ""
		// Self-fencing by an SBD watchdog replaces a fence device. Each node checks only its own
		// SBD status, because the other nodes may not have reported theirs yet.
		if len(h.Devices) == 0 && isNode && !armed {
			problems = append(problems, fmt.Errorf("%s cannot be fenced, because it has no fence device. "+
				"Add a fence device to the host's configuration, and run `witnessctl apply`", h.Name))
		}
	}
	if a.cluster != "" {
		// The idempotency key of every fencing request contains the epoch. An account that is not
		// allowed to read the epoch could therefore not fence any node.
		if _, err := a.readEpoch(ctx, a.cluster); err != nil {
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// reportSBD sends the status of this node's SBD watchdog daemon to the witnesses, and returns
// whether they consider the node able to fence itself. A failed report does not fail the monitor
// operation: fencing by a device still works, and the previous report expires.
func (a *agent) reportSBD(ctx context.Context, v *hostList) (armed bool) {
	self, err := a.findHost(v, a.requesterName(v))
	if err != nil || self.SelfFencing == nil {
		return false
	}
	var body api.SBDBody
	path := "/v1/hosts/" + url.PathEscape(self.Name) + "/sbd"
	if err := a.client.post(ctx, path, thisNode.inspectSBD(ctx), &body); err != nil {
		fmt.Fprintln(a.errOut, "fence_witness: cannot report the SBD status to the witnesses. They rely on SBD to "+
			"fence this node only while they have a recent report. Cause:", err)
		return false
	}
	fmt.Fprintln(a.out, usererror.Wrap(body.SelfFencing.Reason))
	return body.SelfFencing.Armed
}

// readEpoch returns the epoch of a cluster, which is a counter that increases whenever the cluster
// gets a new primary.
func (a *agent) readEpoch(ctx context.Context, cluster string) (uint64, error) {
	var c struct {
		Cluster api.Cluster `json:"cluster"`
	}
	err := a.client.get(ctx, "/v1/clusters/"+url.PathEscape(cluster), nil, 0, &c)
	return c.Cluster.Epoch, err
}
