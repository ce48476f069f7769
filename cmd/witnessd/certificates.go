package main

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/member/enrol"
)

// newIdentityKeeper returns what looks after the certificates of this witness.
func newIdentityKeeper(cfg Config, b *backend, sealer enrol.Sealer, log *slog.Logger) *enrol.Keeper {
	return &enrol.Keeper{
		Node: b, Sealer: sealer, Members: &candidates{b, cfg}, Identity: cfg.identity, Log: log,
		Servers: func() []string {
			var out []string
			for _, m := range b.Members() {
				if url := m.Meta["http"]; url != "" {
					out = append(out, url)
				}
			}
			return out
		},
	}
}

// candidates takes new witnesses in.
type candidates struct {
	*backend
	cfg Config
}

// Voter says whether a witness of this name has a vote.
func (c *candidates) Voter(name string) bool {
	for _, m := range c.Members() {
		if m.Name == name && m.Voter {
			return true
		}
	}
	return false
}

// Peers returns host:port of the members by name.
func (c *candidates) Peers() map[string]string {
	out := map[string]string{}
	for _, m := range c.Members() {
		out[m.Name] = m.PeerAddr
	}
	return out
}

// AddMember takes a witness in that has used an invitation.
func (c *candidates) AddMember(ctx context.Context, name, peer string) error {
	_, err := c.ChangeMember(ctx, witness.MemberChange{Op: witness.MemberAdd, Name: name, Peer: peer, By: "witness " + c.name, Reason: "it has used an invitation"})
	return err
}

// Answers says whether a witness of this name answers at a peer address.
func (c *candidates) Answers(ctx context.Context, name, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	dialer := &net.Dialer{}
	conn, err := dialer.DialContext(ctx, "tcp", peer)
	if err == nil && !c.cfg.inClear(portPeer) {
		secure := c.cfg.identity.Peer()
		secure.ServerName = name
		err = tls.Client(conn, secure).HandshakeContext(ctx)
	}
	if conn != nil {
		_ = conn.Close()
	}
	return err
}

// certificateSigner is the keeper as the HTTP API sees it.
type certificateSigner struct {
	*enrol.Keeper
	strange *strangers
}

var _ httpapi.Identity = certificateSigner{}

// Join uses an invitation.
func (s certificateSigner) Join(ctx context.Context, o httpapi.JoinOrder, from string) (httpapi.JoinAnswer, error) {
	got, err := s.Keeper.Join(ctx, enrol.Joining{Secret: o.Secret, Name: o.Name, Address: o.Address, Peer: o.Peer, Request: o.Request, From: from})
	if err != nil {
		s.strange.refuseJoin(from, err)
		return httpapi.JoinAnswer{}, err
	}
	return httpapi.JoinAnswer{Cluster: got.Cluster, Cert: got.Cert, CA: got.Authority, Gossip: got.Gossip}, nil
}
