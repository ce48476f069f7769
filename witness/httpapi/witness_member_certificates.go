package httpapi

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/membership/enroll"
)

// CertIssuer signs certificates of witnesses and of clients. All methods return a
// *witness.Error.
type CertIssuer interface {
	// Invite lets one new witness in, once, and returns the token for it.
	Invite(ctx context.Context, name, address string, ttl time.Duration, by membership.Inviter) (token string, err error)
	// Join uses an invitation.
	Join(ctx context.Context, order enroll.JoinRequest, from string) (enroll.JoinResponse, error)
	// Issue signs the certificate of a client, or of a corosync cluster. Without a life
	// it is good for as long as is usual.
	Issue(ctx context.Context, kind, name, request string, life time.Duration, by string) (cert, authority string, err error)
}

const defaultInvite = time.Hour

func span(seconds float64, otherwise time.Duration) time.Duration {
	if seconds == 0 {
		return otherwise
	}
	return time.Duration(min(seconds, 1e9) * float64(time.Second))
}

func (a *API) invite(ctx context.Context, in *body[api.InviteRequest]) (api.InviteResponse, error) {
	ttl := span(in.Body.TTL, defaultInvite)
	sig := sign(ctx, in.Body.By, "")
	by := membership.Inviter{By: sig.by, Principal: sig.principal, Credential: callerOf(ctx).credential}
	token, err := a.opts.CertIssuer.Invite(ctx, in.Body.Name, in.Body.Address, ttl, by)
	return api.InviteResponse{Token: token, TTL: ttl.Seconds()}, err
}

func (a *API) join(ctx context.Context, in *body[enroll.JoinRequest]) (enroll.JoinResponse, error) {
	// A refusal is final, so it must not come from a state that is out of date.
	if _, err := a.read(ctx, true); err != nil {
		return enroll.JoinResponse{}, err
	}
	from := callerOf(ctx).address
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	out, err := a.opts.CertIssuer.Join(ctx, in.Body, from)
	out.Servers = a.servers()
	return out, err
}

func (a *API) issueCertificate(ctx context.Context, in *body[api.CertRequest]) (api.CertResponse, error) {
	o := in.Body
	cert, ca, err := a.opts.CertIssuer.Issue(ctx, cmp.Or(o.Kind, "principal"), o.Name, o.CSR, span(o.TTL, 0), sign(ctx, o.By, "").by)
	return api.CertResponse{Cert: cert, CA: ca, Servers: a.servers()}, err
}

func (a *API) listCertificates(_ context.Context, s *witness.State, _ *ReadInput) (api.CertsBody, error) {
	members := a.memberNames()
	out := api.CertsBody{Certificates: apiconv.Slice(s.Certificates(), apiconv.Certificate), OwnerStatus: map[string]string{}, PendingWitnesses: apiconv.Slice(s.PendingWitnesses(members, time.Now().UnixMilli()), apiconv.PendingWitness)}
	out.HasCA = s.CA() != nil
	for _, c := range s.Certificates() {
		out.OwnerStatus[c.Serial] = s.CertificateStatus(c, members)
	}
	return out, nil
}

// servers are the URLs of the witnesses.
func (a *API) servers() []string {
	out := []string{}
	for _, m := range a.b.NodeInfo().Witnesses {
		if m.API != "" {
			out = append(out, m.API)
		}
	}
	return out
}
