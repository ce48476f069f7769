package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// backend is the node as the workers see it, with what other rooms ask about its members in their own words.
type backend struct {
	*consensus.Node
	cfg *Config
}

// Changed wakes the loops of a witness. None of them cares for the routine of clients, which is nearly all of the log.
func (b *backend) Changed() <-chan struct{} { return b.SignificantChange() }

// metaAppliance is what a witness says of itself to which nobody can log in.
const metaAppliance = "appliance"

// RaftOptions returns the identity of the witness and the location of its Raft log.
func (c *Config) RaftOptions() consensus.Options {
	return consensus.Options{
		Name: c.Name, Cluster: c.Cluster, DataDir: c.DataDir, Listen: c.Peer.Listen, Advertise: c.Peer.Advertise, Peers: c.Peers,
		MachineIdentity: cmp.Or(c.Hardware.Root, "/").Identity,
	}
}

func openNode(cfg *Config, refused func(string, net.Addr, error), log *slog.Logger, reg prometheus.Registerer) (n *consensus.Node, err error) {
	o := cfg.RaftOptions()
	if o.GossipKey, err = cfg.gossipKey(); err != nil {
		return nil, err
	}
	if !cfg.inClear(portPeer) {
		o.TLS = cfg.identity.PeerTLSConfig
	}
	o.Bootstrap, o.Join, o.GossipListen, o.VersionOnTrial = !cfg.Join, cfg.Join, cfg.Peer.Gossip, supervise.OnAppliance()
	o.HeartbeatTimeout, o.ElectionTimeout = cfg.Timing.Heartbeat, cfg.Timing.Election
	o.VMGeneration, o.IgnoreVMGeneration = generation(cfg.Hardware, log), cfg.Hardware.IgnoreVMGenerationID
	o.OnConnRejected, o.Log, o.Registerer = refused, log, reg
	o.Meta = map[string]string{
		"etcd": cfg.Etcd.Advertise, "http": cfg.HTTP.Advertise, "site": cfg.Site, consensus.MetaVersion: cfg.version,
		metaAppliance: strconv.FormatBool(supervise.OnAppliance()), consensus.MetaGossip: cfg.Peer.Gossip,
	}
	return consensus.Open(o)
}

// generation returns how the node asks for the generation ID of its machine. What it finds
// goes into the log, since nobody can run the doctor on an appliance.
func generation(c supervise.Config, log *slog.Logger) func() string {
	read := func() string {
		id, _ := cmp.Or(c.Root, "/").VMGenerationID() // the doctor tells why there is none
		return id
	}
	if id := read(); id != "" {
		log.Info("this machine has a VM generation ID, which changes if the VM is restored from a snapshot", "id", id, "ignored", c.IgnoreVMGenerationID)
	}
	for _, p := range doctor.CheckVMGeneration(c) {
		log.Info(p.Text, "do", health.FormatSteps(p.NextSteps))
	}
	return read
}

// etcd returns the node as the etcd API sees it.
func (b *backend) etcd() *etcdapi.RaftBackend {
	voters := func() (out []etcdapi.Member) {
		for _, m := range b.Witnesses() {
			if m.Voter {
				out = append(out, etcdapi.Member{ID: m.ID, Name: m.Name, PeerURLs: []string{b.cfg.scheme(portPeer) + m.PeerAddr}, ClientURLs: strings.Fields(m.Meta["etcd"])})
			}
		}
		return out
	}
	return &etcdapi.RaftBackend{Node: b.Node, Voters: voters, Name: b.Name(), Site: b.cfg.Site, View: b.View}
}

func (b *backend) driftPeers() (out []drift.Peer) {
	for _, m := range b.Witnesses() {
		out = append(out, drift.Peer{Name: m.Name, LastContact: m.LastContact, Appliance: m.Meta[metaAppliance] == "true"})
	}
	return out
}

// servers returns the URLs of the HTTP APIs of all witnesses.
func (b *backend) servers() (out []string) {
	for _, m := range b.Witnesses() {
		if url := m.Meta["http"]; url != "" {
			out = append(out, url)
		}
	}
	return out
}

// lamp is what the lamp shows.
func (b *backend) lamp() hw.LEDState {
	if leader, _ := b.Leader(); leader == "" || b.IsStale() {
		return hw.LEDNoQuorum
	}
	if slices.ContainsFunc(b.State().PendingActions(), func(a *cluster.Action) bool { return a.Kind == cluster.ActionFenceOff }) {
		return hw.LEDFencing
	}
	if b.IsLeader() {
		return hw.LEDLeading
	}
	return hw.LEDVoting
}

// candidates takes new witnesses in.
type candidates struct{ *backend }

// IsVoter says whether a witness of this name has a vote.
func (c candidates) IsVoter(name string) bool {
	return slices.Contains(c.View().Voters, name)
}

// Peers returns host:port of the members by name.
func (c candidates) Peers() map[string]string {
	out := map[string]string{}
	for _, m := range c.Witnesses() {
		out[m.Name] = m.PeerAddr
	}
	return out
}

// AddWitness takes a witness in that has used an invitation.
func (c candidates) AddWitness(ctx context.Context, name, peer string) error {
	_, err := c.ChangeMembership(ctx, membership.Change{Op: membership.OpAdd, Name: name, Peer: peer, By: "witness " + c.Name(), Reason: "the witness used an invitation"})
	return err
}

// ProbeWitness says whether a witness of this name answers at a peer address.
func (c candidates) ProbeWitness(ctx context.Context, name, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", peer)
	if err == nil && !c.cfg.inClear(portPeer) {
		secure := c.cfg.identity.PeerTLSConfig()
		secure.ServerName = name
		err = tls.Client(conn, secure).HandshakeContext(ctx)
	}
	if conn != nil {
		_ = conn.Close()
	}
	return err
}
