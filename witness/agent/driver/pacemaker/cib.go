package pacemaker

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"time"
)

// cib is what counts here of Pacemaker's configuration and status, as `cibadmin --query` prints them (schema 3 and 4).
type cib struct {
	Quorum      string      `xml:"have-quorum,attr"`
	Options     pairs       `xml:"configuration>crm_config>cluster_property_set>nvpair"`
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

type node struct {
	Name      string `xml:"uname,attr"`
	Join      string `xml:"join,attr"`
	Permanent pairs  `xml:"instance_attributes>nvpair"`
	Transient pairs  `xml:"transient_attributes>instance_attributes>nvpair"`
}

type group struct {
	ID      string      `xml:"id,attr"`
	Members []primitive `xml:"primitive"`
}

type primitive struct {
	ID         string `xml:"id,attr"`
	Provider   string `xml:"provider,attr"`
	Type       string `xml:"type,attr"`
	Parameters pairs  `xml:"instance_attributes>nvpair"`
}

type pairs []struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

func (ps pairs) get(name string) string {
	for _, p := range ps {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// on reads a boolean as Pacemaker does.
func on(value string) bool {
	return slices.Contains([]string{"true", "on", "yes", "y", "1"}, strings.ToLower(value))
}

// patience is for how long an answer of Pacemaker stands in for one that is late: on a busy machine readiness would flicker.
const patience = 10 * time.Second

// look asks this node's Pacemaker for its CIB, and once for the node's name.
func (p *pacemaker) look(ctx context.Context) (*cib, error) {
	text, err := run(ctx, "cibadmin", "--query")
	if err == nil && p.node == "" {
		var said []byte
		if said, err = run(ctx, "crm_node", "--name"); err == nil {
			p.node = strings.TrimSpace(string(said))
		}
	}
	c := new(cib)
	if err == nil {
		err = xml.Unmarshal(text, c)
	}
	if err == nil {
		p.cib, p.seen = c, time.Now()
	} else if ctx.Err() == nil || time.Since(p.seen) > patience {
		return nil, fmt.Errorf("cannot query Pacemaker: %w", err)
	}
	return p.cib, nil
}

func named(nodes []node, name string) node {
	if at := slices.IndexFunc(nodes, func(n node) bool { return n.Name == name }); at >= 0 {
		return nodes[at]
	}
	return node{}
}

// resource returns the group that has the resource of a lease, or a group of that alone with its id; at is its place there, or -1.
func (c *cib) resource(lease string) (g group, at int) {
	groups := slices.Clone(c.Groups)
	for _, p := range c.Primitives {
		groups = append(groups, group{p.ID, []primitive{p}})
	}
	for _, g := range groups {
		if at := slices.IndexFunc(g.Members, func(p primitive) bool {
			return p.Provider == "quorate" && p.Type == "lease" && p.Parameters.get("lease") == lease
		}); at >= 0 {
			return g, at
		}
	}
	return group{}, -1
}

// unfit says why Pacemaker would not, or must not, run things on this node. It knows no bans.
func (c *cib) unfit(name, lease, ticket string) string {
	lasting, state := named(c.Nodes, name).Permanent, named(c.States, name)
	g, at := c.resource(lease)
	switch {
	case state.Join != "member":
		return "the node has not joined the Pacemaker cluster"
	case !on(c.Quorum) && c.Options.get("no-quorum-policy") != "ignore":
		return "the Pacemaker cluster has no quorum"
	case on(lasting.get("standby")) || on(state.Transient.get("standby")):
		return "the Pacemaker node is in standby"
	case on(lasting.get("maintenance")) || on(c.Options.get("maintenance-mode")):
		return "the Pacemaker node or cluster is in maintenance mode"
	case at < 0:
		return "Pacemaker has no ocf:quorate:lease resource with lease=" + lease + ", either standalone or in a group"
	case at > 0:
		return fmt.Sprintf("%s would run without the lease, because it starts before the lease resource. "+
			"Make %s the first resource in the group %s", g.Members[0].ID, g.Members[at].ID, g.ID)
	}
	for _, p := range c.Primitives {
		// Pacemaker starts nothing before it has fenced a lost node, and only a holder may have one fenced.
		if ticket == "" && p.Type == "fence_witness" && p.Parameters.get("cluster") == lease {
			return fmt.Sprintf("failover would deadlock. The surviving node needs the lease to use the fence device %s, "+
				"but Pacemaker starts the lease resource only after fencing. "+
				"Set `pacemaker.ticket` in agent.yaml on every node, so that the lease is acquired first", p.ID)
		}
	}
	for _, k := range c.Constraints {
		if k.Ticket == ticket && k.Resource != g.ID && k.Resource != g.Members[0].ID {
			return fmt.Sprintf("the resource in the ticket constraint %s could keep running after the lease expires. "+
				"Replace the constraint with order and colocation constraints on %s", k.ID, g.ID)
		}
	}
	return c.failed(name, lease)
}

// failed names a resource of the lease's group that Pacemaker has given up on this node.
func (c *cib) failed(name, lease string) string {
	g, _ := c.resource(lease)
	for _, p := range g.Members {
		for _, a := range named(c.States, name).Transient {
			if strings.HasPrefix(a.Name, "fail-count-"+p.ID+"#") && a.Value == "INFINITY" {
				return fmt.Sprintf("the resource %s has failed on this node. Fix the cause, then run `crm_resource --cleanup --resource %[1]s`", p.ID)
			}
		}
	}
	return ""
}

// leftOver says whether a ticket is granted though no node of the cluster has the attribute of a holder.
func (c *cib) leftOver(ticket, attribute string) bool {
	for _, t := range c.Tickets {
		if t.ID == ticket && on(t.Granted) {
			return !slices.ContainsFunc(c.States, func(n node) bool { return n.Join == "member" && n.Transient.get(attribute) != "" })
		}
	}
	return false
}
