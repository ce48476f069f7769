package main

import (
	"strings"
	"time"

	"quorate/witness/etcdapi"
	"quorate/witness/httpapi"
	"quorate/witness/raft"
)

// backend is the node as the front ends and the loops see it.
type backend struct {
	*raft.Node
	name, site   string
	peerScheme   string
	contactLimit time.Duration // a contact with the quorum that is older is none
	heartbeat    time.Duration
}

// Changed wakes the loops of a witness. None of them cares for the routine of clients, which is nearly all of the log.
func (b *backend) Changed() <-chan struct{} { return b.News() }

func newBackend(n *raft.Node, cfg Config) *backend {
	return &backend{Node: n, name: cfg.Node, site: cfg.Site, peerScheme: cfg.scheme(portPeer), contactLimit: 2 * cfg.Timing.Election, heartbeat: cfg.Timing.Heartbeat}
}

// metaAppliance is what a witness says of itself to which nobody can log in.
const metaAppliance = "appliance"

// NodeInfo is what the HTTP API tells of this witness.
func (b *backend) nodeInfo() httpapi.NodeInfo {
	s := b.State()
	leader, _ := b.Leader()
	info := httpapi.NodeInfo{
		Name: b.name, Site: b.site, Version: version, Role: "follower", Leader: leader,
		Term: s.Term, Index: s.Index, Contact: b.Contact(), Heartbeat: b.heartbeat,
	}
	switch {
	case b.IsLeader():
		info.Role = "leader"
	case leader == "":
		info.Role = "candidate"
	}
	info.Quorum = leader != "" && info.Contact <= b.contactLimit
	for _, m := range b.Members() {
		info.Members = append(info.Members, httpapi.NodeMember{
			Name: m.Name, Peer: m.PeerAddr, API: m.Meta["http"], Version: m.Meta["version"], Voter: m.Voter, Appliance: m.Meta[metaAppliance] == "true",
			Alive: m.Alive(), Site: m.Meta["site"], Trips: m.RTT, Impaired: m.Impaired,
		})
	}
	return info
}

// httpBackend is the node as the HTTP API sees it.
type httpBackend struct{ *backend }

var _ httpapi.Backend = httpBackend{}

// Node describes this witness.
func (h httpBackend) Node() httpapi.NodeInfo { return h.nodeInfo() }

// Changed tells of each entry: a client may wait for any.
func (h httpBackend) Changed() <-chan struct{} { return h.backend.Node.Changed() }

// etcd returns the node as the etcd API sees it.
func (b *backend) etcd() *etcdapi.Replica {
	return &etcdapi.Replica{Node: b.Node, Voters: func() (out []etcdapi.Member) {
		for _, m := range b.Members() {
			if m.Voter {
				out = append(out, etcdapi.Member{ID: m.ID, Name: m.Name, PeerURLs: []string{b.peerScheme + m.PeerAddr}, ClientURLs: strings.Fields(m.Meta["etcd"])})
			}
		}
		return out
	}}
}
