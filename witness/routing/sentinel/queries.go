package sentinel

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// The replies in this file omit the fields that describe Sentinel's own connections to the servers,
// such as last-ping-reply, because a witness has no such connections.

// findMaster returns the master with the given name. A cluster that the caller may not read is
// treated as unknown.
func (s *Server) findMaster(state *witness.State, caller access.Caller, name string) (master, bool) {
	c := state.Cluster(s.catalogOf(state).clusters[name])
	if c == nil || !mayReadCluster(state, caller, c.Name) {
		return master{}, false
	}
	return describeMaster(state, c), true
}

// listMasters returns the masters that the caller may read, ordered by name.
func (s *Server) listMasters(state *witness.State, caller access.Caller) []master {
	var masters []master
	for _, name := range s.catalogOf(state).names {
		if m, ok := s.findMaster(state, caller, name); ok {
			masters = append(masters, m)
		}
	}
	return masters
}

// sentinelGroup describes the witnesses as Sentinels.
type sentinelGroup struct {
	others []Witness // others lists the other witnesses that have a Sentinel port.
	quorum int
}

func (s *Server) describeSentinels() sentinelGroup {
	var group sentinelGroup
	voters := 0
	for _, w := range s.Witnesses() {
		if w.IsVoter {
			voters++
		}
		if w.Name != s.Node.Name() && w.Address != "" {
			group.others = append(group.others, w)
		}
	}
	group.quorum = voters/2 + 1
	return group
}

// sentinelID returns the constant ID of a witness, in Sentinel's format of 40 hexadecimal digits.
func (s *Server) sentinelID(name string) string {
	sum := sha256.Sum256([]byte(s.Cluster + "/" + name))
	return hex.EncodeToString(sum[:20])
}

// masterCommand returns a command whose only argument is the name of a master.
func masterCommand(reply func(*session, master)) command {
	return command{minArgs: 1, maxArgs: 1, run: func(c *session, r request) {
		if m, ok := c.server.findMaster(r.state, r.caller, r.args[0]); ok {
			reply(c, m)
		} else {
			c.out.addError("ERR No such master with that name")
		}
	}}
}

// runGetMasterAddr returns null for a cluster without a primary, after which clients ask again.
func (c *session) runGetMasterAddr(r request) {
	m, _ := c.server.findMaster(r.state, r.caller, r.args[0])
	if !m.primary.isSet() {
		c.out.addNull('*')
		return
	}
	c.out.startArray(2)
	c.out.addStrings(m.primary.ip, m.primary.portText())
}

func (c *session) runMasters(r request) {
	masters, group := c.server.listMasters(r.state, r.caller), c.server.describeSentinels()
	c.out.startArray(len(masters))
	for _, m := range masters {
		c.out.addFields(m.listFields(group))
	}
}

func (c *session) addMaster(m master) { c.out.addFields(m.listFields(c.server.describeSentinels())) }

// listFields returns the reply to SENTINEL MASTER. Without a primary, the address is empty, so that
// even a client that ignores the flags cannot reach a former primary.
func (m *master) listFields(group sentinelGroup) []string {
	flags := "master"
	if !m.primary.isSet() {
		flags = "s_down,o_down,master,disconnected"
	}
	return []string{
		"name", m.name,
		"ip", m.primary.ip,
		"port", m.primary.portText(),
		"runid", "",
		"flags", flags,
		"down-after-milliseconds", strconv.FormatInt(lease.TTL(m.cluster.Spec).Milliseconds(), 10),
		"role-reported", "master",
		"config-epoch", strconv.FormatUint(m.cluster.Epoch, 10),
		"num-slaves", strconv.Itoa(m.countReplicas()),
		"num-other-sentinels", strconv.Itoa(len(group.others)),
		"quorum", strconv.Itoa(group.quorum),
	}
}

func (c *session) addReplicas(m master) {
	c.out.startArray(m.countReplicas())
	for i, replica := range slices.Concat(m.replicas, m.downReplicas) {
		flags, link, isDown := "slave", "err", i >= len(m.replicas)
		if isDown {
			flags = "s_down,slave,disconnected"
		} else if m.primary.isSet() && slices.Contains(m.linkedReplicas, replica) {
			link = "ok"
		}
		fields := []string{
			"name", replica.String(),
			"ip", replica.ip,
			"port", replica.portText(),
			"runid", "",
			"flags", flags,
			"role-reported", "slave",
			"master-link-status", link,
			"master-host", m.primary.ip,
			"master-port", m.primary.portText(),
		}
		if isDown {
			// rueidis and valkey-go ignore the flags, and skip a replica only if this field exists.
			fields = append(fields, "s-down-time", "0")
		}
		c.out.addFields(fields)
	}
}

func (c *session) addSentinels(master) {
	others := c.server.describeSentinels().others
	c.out.startArray(len(others))
	for _, w := range others {
		flags := "sentinel"
		if !w.IsAlive {
			flags = "s_down,sentinel,disconnected"
		}
		host, port, _ := net.SplitHostPort(w.Address) // The other witness has validated its address.
		id := c.server.sentinelID(w.Name)
		c.out.addFields([]string{"name", id, "ip", host, "port", port, "runid", id, "flags", flags})
	}
}

// addQuorum always reports a quorum, because the command runs only after a quorum has responded.
func (c *session) addQuorum(master) {
	usable := 1
	for _, w := range c.server.describeSentinels().others {
		if w.IsAlive {
			usable++
		}
	}
	c.out.addStatus(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", usable))
}

func (c *session) runMyID(request) { c.out.addStrings(c.server.sentinelID(c.server.Node.Name())) }

func (c *session) runRole(r request) {
	masters := c.server.listMasters(r.state, r.caller)
	c.out.startArray(2)
	c.out.addStrings("sentinel")
	c.out.startArray(len(masters))
	for _, m := range masters {
		c.out.addStrings(m.name)
	}
}

// runInfo returns the sections "server" and "sentinel", or those of them that the client names.
func (c *session) runInfo(r request) {
	isSelected := func(section string) bool {
		return len(r.args) == 0 || slices.ContainsFunc(r.args, func(arg string) bool {
			return slices.Contains([]string{section, "default", "all", "everything"}, strings.ToLower(arg))
		})
	}
	var sections []string
	if isSelected("server") {
		sections = append(sections, fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\nrun_id:%s\r\n",
			redisVersion, c.server.sentinelID(c.server.Node.Name())))
	}
	if isSelected("sentinel") {
		sections = append(sections, c.server.formatSentinelSection(r))
	}
	c.out.addStrings(strings.Join(sections, "\r\n"))
}

func (s *Server) formatSentinelSection(r request) string {
	masters, sentinels := s.listMasters(r.state, r.caller), len(s.describeSentinels().others)+1
	var text strings.Builder
	fmt.Fprintf(&text, "# Sentinel\r\nsentinel_masters:%d\r\nsentinel_tilt:0\r\n", len(masters))
	for i, m := range masters {
		status := "ok"
		if !m.primary.isSet() {
			status = "odown"
		}
		fmt.Fprintf(&text, "master%d:name=%s,status=%s,address=%s:%d,slaves=%d,sentinels=%d\r\n",
			i, m.name, status, m.primary.ip, m.primary.port, m.countReplicas(), sentinels)
	}
	return text.String()
}
