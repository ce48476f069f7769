package pacemaker

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// cib holds the parts of Pacemaker's Cluster Information Base (CIB), its configuration and status,
// that the driver needs. It is parsed from the output of `cibadmin --query` (schema versions 3 and
// 4).
type cib struct {
	Quorum      string      `xml:"have-quorum,attr"`
	Options     nvPairs     `xml:"configuration>crm_config>cluster_property_set>nvpair"`
	Nodes       []node      `xml:"configuration>nodes>node"`
	Primitives  []primitive `xml:"configuration>resources>primitive"`
	Groups      []group     `xml:"configuration>resources>group"`
	States      []node      `xml:"status>node_state"`
	Constraints []struct {
		ID       string `xml:"id,attr"`
		Ticket   string `xml:"ticket,attr"`
		Resource string `xml:"rsc,attr"`
	} `xml:"configuration>constraints>rsc_ticket"`
	Tickets []struct {
		ID      string `xml:"id,attr"`
		Granted string `xml:"granted,attr"`
	} `xml:"status>tickets>ticket_state"`
}

// node is a node's entry in either the configuration or the status section of the CIB.
type node struct {
	Name      string  `xml:"uname,attr"`
	Join      string  `xml:"join,attr"`
	Permanent nvPairs `xml:"instance_attributes>nvpair"`
	Transient nvPairs `xml:"transient_attributes>instance_attributes>nvpair"`
}

// group is a resource group, whose members start in the listed order.
type group struct {
	ID      string      `xml:"id,attr"`
	Members []primitive `xml:"primitive"`
}

// primitive is a single Pacemaker resource.
type primitive struct {
	ID         string  `xml:"id,attr"`
	Provider   string  `xml:"provider,attr"`
	Type       string  `xml:"type,attr"`
	Parameters nvPairs `xml:"instance_attributes>nvpair"`
}

// nvPairs is a list of name-value pairs, in which the CIB stores options and attributes.
type nvPairs []struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

// get returns the value of the first pair with the given name, or "".
func (ps nvPairs) get(name string) string {
	for _, p := range ps {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// isTrue reports whether Pacemaker reads value as the Boolean true.
func isTrue(value string) bool {
	return slices.Contains([]string{"true", "on", "yes", "y", "1"}, strings.ToLower(value))
}

// maxCIBAge is how long the last CIB may be used in place of a response that is late. Without that,
// the node's readiness would flap on a busy machine.
const maxCIBAge = 10 * time.Second

// queryResult is the CIB as this node's Pacemaker has reported it. It is never modified.
type queryResult struct {
	cib
	localNode string
	readAt    time.Time
}

// queryCIB returns the current CIB. It also looks up the node's name if that is not known yet.
func (p *pacemaker) queryCIB(ctx context.Context) (*queryResult, error) {
	result := new(queryResult)
	if last := p.lastQuery.Load(); last != nil {
		result.localNode = last.localNode
	}
	text, err := runCommand(ctx, "cibadmin", "--query")
	if err == nil && result.localNode == "" {
		var output []byte
		output, err = runCommand(ctx, "crm_node", "--name")
		result.localNode = strings.TrimSpace(string(output))
	}
	if err == nil {
		err = xml.Unmarshal(text, &result.cib)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot query Pacemaker: %w", err)
	}
	result.readAt = time.Now()
	p.lastQuery.Store(result)
	return result, nil
}

// queryCIBOrCache is like queryCIB. If the context ends first, it returns the previous result,
// unless that is older than maxCIBAge.
func (p *pacemaker) queryCIBOrCache(ctx context.Context) (*queryResult, error) {
	result, err := p.queryCIB(ctx)
	hasTimedOut := err != nil && ctx.Err() != nil
	if last := p.lastQuery.Load(); hasTimedOut && last != nil && time.Since(last.readAt) <= maxCIBAge {
		return last, nil
	}
	return result, err
}

// findNode returns the node with the given name, or an empty node if there is none.
func findNode(nodes []node, name string) node {
	if at := slices.IndexFunc(nodes, func(n node) bool { return n.Name == name }); at >= 0 {
		return nodes[at]
	}
	return node{}
}

// findLeaseResource returns the group that contains the ocf:quorate:lease resource of a lease, and
// the resource's index in that group. A standalone resource is returned as a group of one, with the
// resource's ID. The index is -1 if there is no such resource.
func (c *cib) findLeaseResource(lease string) (g group, index int) {
	groups := slices.Clone(c.Groups)
	for _, p := range c.Primitives {
		groups = append(groups, group{p.ID, []primitive{p}})
	}
	for _, g := range groups {
		if index := slices.IndexFunc(g.Members, func(p primitive) bool {
			return p.Provider == "quorate" && p.Type == "lease" && p.Parameters.get("lease") == lease
		}); index >= 0 {
			return g, index
		}
	}
	return group{}, -1
}

// checkNodeEligible returns an error if Pacemaker would not run the lease's resources on a node, or
// if the configuration would let a resource run without the lease. It does not consider bans
// (location constraints). ticket is "" if the lease uses no Pacemaker ticket.
func (c *cib) checkNodeEligible(nodeName, lease, ticket string) error {
	permanent := findNode(c.Nodes, nodeName).Permanent
	state := findNode(c.States, nodeName)
	leaseGroup, leaseIndex := c.findLeaseResource(lease)
	switch {
	case state.Join != "member":
		return errors.New("the node has not joined the Pacemaker cluster")
	case !isTrue(c.Quorum) && c.Options.get("no-quorum-policy") != "ignore":
		return errors.New("the Pacemaker cluster has no quorum")
	case isTrue(permanent.get("standby")) || isTrue(state.Transient.get("standby")):
		return errors.New("the Pacemaker node is in standby")
	case isTrue(permanent.get("maintenance")) || isTrue(c.Options.get("maintenance-mode")):
		return errors.New("the Pacemaker node or cluster is in maintenance mode")
	case leaseIndex < 0:
		return errors.New(
			"Pacemaker has no ocf:quorate:lease resource with lease=" + lease + ", either standalone or in a group",
		)
	case leaseIndex > 0:
		return fmt.Errorf("the lease resource does not start first, so resource %s would run without the lease. Make "+
			"%s the first resource in the group %s",
			leaseGroup.Members[0].ID, leaseGroup.Members[leaseIndex].ID, leaseGroup.ID)
	}
	for _, resource := range c.Primitives {
		// Pacemaker starts nothing before it has fenced an unreachable node, and only the lease
		// holder may use the witnesses to fence a node.
		if ticket == "" && resource.Type == "fence_witness" && resource.Parameters.get("cluster") == lease {
			return fmt.Errorf("`pacemaker.ticket` is not set, so failover would deadlock. The surviving node needs "+
				"the Quorate lease to use the STONITH resource %q. But without a ticket, it gets the lease only "+
				"after fencing has succeeded. Set `pacemaker.ticket` in agent.yaml on every node (see "+
				"docs/guides/pacemaker-tickets.md)", resource.ID)
		}
	}
	for _, constraint := range c.Constraints {
		isOnLeaseResource := constraint.Resource == leaseGroup.ID || constraint.Resource == leaseGroup.Members[0].ID
		if constraint.Ticket == ticket && !isOnLeaseResource {
			return fmt.Errorf("the rsc_ticket constraint %s ties a resource directly to the ticket. That resource "+
				"could keep running after the lease expires. Replace the constraint with order and colocation "+
				"constraints, so that the resource depends on %s",
				constraint.ID, leaseGroup.ID)
		}
	}
	return c.checkNoFailedResource(nodeName, lease)
}

// checkNoFailedResource returns an error if a resource in the lease's group has an infinite fail
// count on a node, which means that Pacemaker no longer tries to run it there.
func (c *cib) checkNoFailedResource(nodeName, lease string) error {
	g, _ := c.findLeaseResource(lease)
	for _, p := range g.Members {
		for _, a := range findNode(c.States, nodeName).Transient {
			if strings.HasPrefix(a.Name, "fail-count-"+p.ID+"#") && a.Value == "INFINITY" {
				return fmt.Errorf("the resource %s has failed on this node. "+
					"Fix the cause, then run `crm_resource --cleanup --resource %[1]s`", p.ID)
			}
		}
	}
	return nil
}

// isTicketOrphaned reports whether a ticket is granted although no joined node has the attribute
// that marks the lease holder. The driver revokes such a ticket, which a failed node has left
// behind.
func (c *cib) isTicketOrphaned(ticket, attribute string) bool {
	for _, t := range c.Tickets {
		if t.ID == ticket && isTrue(t.Granted) {
			isHolder := func(n node) bool { return n.Join == "member" && n.Transient.get(attribute) != "" }
			return !slices.ContainsFunc(c.States, isHolder)
		}
	}
	return false
}
