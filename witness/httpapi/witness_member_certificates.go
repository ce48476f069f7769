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

// CertIssuer signs the certificates of witnesses and clients. All errors are of type *entry.Error.
type CertIssuer interface {
	// Invite creates a single-use invitation for one new witness, and returns its token.
	Invite(
		ctx context.Context, name, address string, ttl time.Duration, by membership.Inviter,
	) (token string, err error)
	// Join redeems an invitation. from is the IP address of the new witness.
	Join(ctx context.Context, order enroll.JoinRequest, from string) (enroll.JoinResult, error)
	// Issue signs the certificate of a client or of a corosync cluster, and returns it with the CA
	// certificate. If life is 0, the certificate has the default lifetime.
	Issue(
		ctx context.Context, kind, name, request string, life time.Duration, by string,
	) (cert, authority string, err error)
}

const defaultInviteTTL = time.Hour

// secondsOrDefault converts seconds from a request to a duration, or returns fallback for 0. It
// caps the value so that the duration cannot overflow.
func secondsOrDefault(seconds float64, fallback time.Duration) time.Duration {
	if seconds == 0 {
		return fallback
	}
	return time.Duration(min(seconds, 1e9) * float64(time.Second))
}

// createInvitation returns a single-use token with which a new witness can join.
func (a *API) createInvitation(ctx context.Context, in *body[api.InviteRequest]) (api.InviteResult, error) {
	ttl := secondsOrDefault(in.Body.TTL, defaultInviteTTL)
	sig := resolveAuthor(ctx, in.Body.By, "")
	by := membership.Inviter{By: sig.by, Principal: sig.principal, Credential: callerOf(ctx).credential}
	token, err := a.opts.CertIssuer.Invite(ctx, in.Body.Name, in.Body.Address, ttl, by)
	return api.InviteResult{Token: token, TTL: ttl.Seconds()}, err
}

// joinWitnessCluster redeems the invitation of a new witness, and adds the API URLs of the existing
// witnesses to the response.
func (a *API) joinWitnessCluster(ctx context.Context, in *body[enroll.JoinRequest]) (enroll.JoinResult, error) {
	// A refusal is final, so it must not be based on a stale state.
	if _, err := a.readState(ctx, true); err != nil {
		return enroll.JoinResult{}, err
	}
	from := callerOf(ctx).address
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host
	}
	out, err := a.opts.CertIssuer.Join(ctx, in.Body, from)
	out.Servers = a.witnessURLs()
	return out, err
}

// issueCertificate signs a certificate request, by default for a principal. It returns the
// certificate, the CA certificate and the API URLs of the witnesses.
func (a *API) issueCertificate(ctx context.Context, in *body[api.CertRequest]) (api.CertResponse, error) {
	o := in.Body
	kind := cmp.Or(o.Kind, "principal")
	by := resolveAuthor(ctx, o.By, "").by
	cert, ca, err := a.opts.CertIssuer.Issue(ctx, kind, o.Name, o.CSR, secondsOrDefault(o.TTL, 0), by)
	return api.CertResponse{Cert: cert, CA: ca, Servers: a.witnessURLs()}, err
}

// listCertificates returns the issued certificates with the status of their owners, and the
// witnesses that are not members yet.
func (a *API) listCertificates(_ context.Context, s *witness.State, _ *ReadInput) (api.CertsBody, error) {
	members := a.witnessNames()
	pending := s.PendingWitnesses(members, time.Now().UnixMilli())
	out := api.CertsBody{
		Certificates:     apiconv.Slice(s.Certificates(), apiconv.Certificate),
		OwnerStatus:      map[string]string{},
		PendingWitnesses: apiconv.Slice(pending, apiconv.PendingWitness),
	}
	out.HasCA = s.CA() != nil
	for _, c := range s.Certificates() {
		out.OwnerStatus[c.Serial] = s.CertificateStatus(c, members)
	}
	return out, nil
}

// witnessURLs returns the API URLs of the witnesses, as far as they are known.
func (a *API) witnessURLs() []string {
	out := []string{}
	for _, m := range a.backend.NodeInfo().Witnesses {
		if m.API != "" {
			out = append(out, m.API)
		}
	}
	return out
}
