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
	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/doctor"
	"github.com/quorate/quorate/witness/drift"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/membership"
)

// backend is the Raft node as the workers use it. It also converts the list of witnesses to the
// types that other packages need.
type backend struct {
	*consensus.Node
	cfg *Config
}

// Changed returns the channel that wakes the worker loops. It ignores routine client traffic, which
// makes up nearly all of the Raft log and matters to none of the loops.
func (b *backend) Changed() <-chan struct{} { return b.SignificantChange() }

// metaAppliance is the metadata key with which a witness announces that it is an appliance, to
// which an operator cannot log in.
const metaAppliance = "appliance"

// RaftOptions returns the identity of the witness and the location of its Raft log.
func (c *Config) RaftOptions() consensus.Options {
	return consensus.Options{
		Name:            c.Name,
		Cluster:         c.Cluster,
		DataDir:         c.DataDir,
		Listen:          c.Peer.Listen,
		Advertise:       c.Peer.Advertise,
		Peers:           c.Peers,
		MachineIdentity: cmp.Or(c.Hardware.Root, "/").Identity,
	}
}

// openNode opens the Raft log and the peer port, but does not run the node. onRejected is called
// for each rejected peer connection.
func openNode(
	cfg *Config, onRejected func(string, net.Addr, error), handshakes *connlimit.HandshakeScheduler,
	log *slog.Logger, reg prometheus.Registerer,
) (n *consensus.Node, err error) {
	opts := cfg.RaftOptions()
	if opts.GossipKey, err = cfg.loadGossipKey(); err != nil {
		return nil, err
	}
	if !cfg.isPlaintext(portPeer) {
		opts.TLS = cfg.identity.PeerTLSConfig
	}
	opts.Bootstrap = !cfg.Join
	opts.Join = cfg.Join
	opts.GossipListen = cfg.Peer.Gossip
	// An appliance may still return to its previous version after an update. Until the version is
	// confirmed, the witnesses enable no feature that the previous version could not read from the
	// Raft log.
	opts.VersionOnTrial = supervise.OnAppliance()
	opts.HeartbeatTimeout = cfg.Timing.Heartbeat
	opts.ElectionTimeout = cfg.Timing.Election
	opts.VMGeneration = newVMGenerationReader(cfg.Hardware, log)
	opts.IgnoreVMGeneration = cfg.Hardware.IgnoreVMGenerationID
	opts.OnConnRejected = onRejected
	opts.Handshakes = handshakes
	opts.Log = log
	opts.Registerer = reg
	opts.Meta = map[string]string{
		"etcd": cfg.Etcd.Advertise, "http": cfg.HTTP.Advertise, "site": cfg.Site, consensus.MetaVersion: cfg.version,
		metaAppliance: strconv.FormatBool(supervise.OnAppliance()), consensus.MetaGossip: cfg.Peer.Gossip,
	}
	if cfg.Sentinel.Listen != "" {
		opts.Meta[portSentinel] = cfg.Sentinel.Advertise
	}
	return consensus.Open(opts)
}

// newVMGenerationReader returns a function that reads the VM generation ID, which changes when a VM
// is restored from a snapshot. The function returns "" if there is no ID. The current ID and any
// problems are logged once, because an operator cannot run `witnessd doctor` on an appliance.
func newVMGenerationReader(c supervise.Config, log *slog.Logger) func() string {
	read := func() string {
		id, _ := cmp.Or(c.Root, "/").VMGenerationID() // The doctor check below reports the error.
		return id
	}
	if id := read(); id != "" {
		log.Info("found a VM generation ID, which can be used to detect a restore from a VM snapshot",
			"id", id, "ignored", c.IgnoreVMGenerationID)
	}
	for _, p := range doctor.CheckVMGeneration(c) {
		log.Info(p.Text, "do", health.FormatSteps(p.NextSteps))
	}
	return read
}

// etcdBackend adapts the Raft node to the etcd API, which lists the voting witnesses as etcd
// members.
func (b *backend) etcdBackend() *etcdapi.RaftBackend {
	voters := func() (out []etcdapi.Member) {
		for _, m := range b.Witnesses() {
			if m.Voter {
				out = append(out, etcdapi.Member{
					ID:         m.ID,
					Name:       m.Name,
					PeerURLs:   []string{b.cfg.urlScheme(portPeer) + m.PeerAddr},
					ClientURLs: strings.Fields(m.Meta["etcd"]),
				})
			}
		}
		return out
	}
	return &etcdapi.RaftBackend{Node: b.Node, Voters: voters, Name: b.Name(), Site: b.cfg.Site, View: b.View}
}

// driftPeers returns all witnesses, including this one, for the drift detector.
func (b *backend) driftPeers() (out []drift.Peer) {
	for _, m := range b.Witnesses() {
		out = append(out, drift.Peer{
			Name:        m.Name,
			LastContact: m.LastContact,
			Appliance:   m.Meta[metaAppliance] == "true",
		})
	}
	return out
}

// apiURLs returns the URLs of the HTTP APIs of all witnesses. Invitations include them, so that the
// invited machine knows where to enroll.
func (b *backend) apiURLs() (out []string) {
	for _, m := range b.Witnesses() {
		if url := m.Meta["http"]; url != "" {
			out = append(out, url)
		}
	}
	return out
}

// ledState returns what the status LED shows. The order of precedence is: no quorum, a pending
// power-off, and then the Raft role.
func (b *backend) ledState() hw.LEDState {
	if leader, _ := b.Leader(); leader == "" || b.IsStale() {
		return hw.LEDNoQuorum
	}
	if slices.ContainsFunc(b.State().PendingActions(), func(a *cluster.Action) bool {
		return a.Kind == cluster.ActionFenceOff
	}) {
		return hw.LEDFencing
	}
	if b.IsLeader() {
		return hw.LEDLeading
	}
	return hw.LEDVoting
}

// enrollmentAdapter gives package enroll the membership operations that it needs to admit new
// witnesses.
type enrollmentAdapter struct{ *backend }

// IsVoter reports whether the named witness has a vote in the Raft cluster.
func (c enrollmentAdapter) IsVoter(name string) bool {
	return slices.Contains(c.View().Voters, name)
}

// Peers returns the peer address (host:port) of each witness, by name.
func (c enrollmentAdapter) Peers() map[string]string {
	out := map[string]string{}
	for _, m := range c.Witnesses() {
		out[m.Name] = m.PeerAddr
	}
	return out
}

// AddWitness adds a witness that has used an invitation to the Raft cluster.
func (c enrollmentAdapter) AddWitness(ctx context.Context, name, peer string) error {
	_, err := c.ChangeMembership(ctx, membership.Change{
		Op:     membership.OpAdd,
		Name:   name,
		Peer:   peer,
		By:     "witness " + c.Name(),
		Reason: "the witness joined with an invitation",
	})
	return err
}

// ProbeWitness returns an error if the peer address does not accept a connection. With TLS, the
// server must also present a certificate for the given witness name. An enrolled witness is added
// to the Raft cluster only after it passes this probe.
func (c enrollmentAdapter) ProbeWitness(ctx context.Context, name, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", peer)
	if err == nil && !c.cfg.isPlaintext(portPeer) {
		tlsConfig := c.cfg.identity.PeerTLSConfig()
		tlsConfig.ServerName = name
		err = tls.Client(conn, tlsConfig).HandshakeContext(ctx)
	}
	if conn != nil {
		_ = conn.Close()
	}
	return err
}
