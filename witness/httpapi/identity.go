package httpapi

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"quorate/witness"
)

// Identity signs certificates of witnesses and of clients. All methods return a
// *witness.Error.
type Identity interface {
	// Invite lets one new witness in, once, and returns the token for it.
	Invite(ctx context.Context, name, address string, ttl time.Duration, by string) (token string, err error)
	// Join uses an invitation.
	Join(ctx context.Context, order JoinOrder, from string) (JoinAnswer, error)
	// Issue signs the certificate of a client, or of a corosync cluster. Without a life
	// it is good for as long as is usual.
	Issue(ctx context.Context, kind, name, request string, life time.Duration, by string) (cert, authority string, err error)
}

// InviteOrder asks for an invitation.
type InviteOrder struct {
	Name    string  `json:"name,omitempty" maxLength:"63" doc:"whom it is for; anybody without it"`
	Address string  `json:"address,omitempty" maxLength:"255" doc:"where it will be; that of a member is refused"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which it is good; default an hour"`
	By      string  `json:"by,omitempty" maxLength:"200"`
}

// InviteAnswer is an invitation. The token is told once and kept nowhere.
type InviteAnswer struct {
	Meta
	Token string  `json:"token" doc:"for witnessctl join; whoever has it can become a witness"`
	TTL   float64 `json:"ttl" doc:"seconds"`
}

// JoinOrder is what a new witness sends. Its private key stays with it.
type JoinOrder struct {
	Secret  string `json:"secret" minLength:"32" maxLength:"64" doc:"that of its invitation"`
	Name    string `json:"name" minLength:"1" maxLength:"63" doc:"a name that no witness ever had"`
	Address string `json:"address" minLength:"1" maxLength:"255" doc:"IP address or host name"`
	Peer    string `json:"peer" minLength:"1" maxLength:"255" doc:"host:port of its peer port"`
	Request string `json:"request" maxLength:"10000" doc:"PKCS#10, PEM"`
}

// JoinAnswer makes somebody a witness.
type JoinAnswer struct {
	Cluster string   `json:"cluster"`
	Cert    string   `json:"cert" doc:"its certificate, PEM"`
	CA      string   `json:"ca" doc:"that of the authority, PEM"`
	Gossip  string   `json:"gossip,omitempty" doc:"key of the hints between witnesses"`
	Servers []string `json:"servers" doc:"URLs of the witnesses"`
}

// CertOrder asks for the certificate of a client.
type CertOrder struct {
	Kind    string  `json:"kind,omitempty" enum:"principal,qdevice" default:"principal" doc:"qdevice: for the nodes of a corosync cluster, which are no principal"`
	Name    string  `json:"name" minLength:"1" maxLength:"63" doc:"of the principal, or of the cluster in corosync.conf"`
	TTL     float64 `json:"ttl,omitempty" minimum:"1" doc:"seconds for which it is good; default a year, for a corosync cluster ten"`
	Request string  `json:"request" maxLength:"10000" doc:"PKCS#10, PEM"`
	By      string  `json:"by,omitempty" maxLength:"200"`
}

// CertAnswer is a new certificate.
type CertAnswer struct {
	Meta
	Cert    string   `json:"cert" doc:"PEM"`
	CA      string   `json:"ca" doc:"that of the authority, PEM"`
	Servers []string `json:"servers" doc:"URLs of the witnesses"`
}

// CertsBody lists certificates.
type CertsBody struct {
	Meta
	Certificates []*witness.Certificate `json:"certificates"`
	Standing     map[string]string      `json:"standing" doc:"of the owner, by serial number: has come, has not come yet, not declared, disabled or removed"`
	Entrants     []witness.Entrant      `json:"entrants,omitempty" doc:"who could come in as a witness and has not yet"`
}

type joinInput struct {
	Body JoinOrder
	from string
}

// Resolve implements huma.Resolver.
func (j *joinInput) Resolve(ctx huma.Context) []error {
	j.from = ctx.RemoteAddr()
	if host, _, err := net.SplitHostPort(j.from); err == nil {
		j.from = host
	}
	return nil
}

const defaultInvite = time.Hour

func span(seconds float64, otherwise time.Duration) time.Duration {
	if seconds == 0 {
		return otherwise
	}
	return time.Duration(min(seconds, 1e9) * float64(time.Second))
}

func (a *API) routeIdentity(h huma.API) {
	tags := []string{"certificates"}
	identity := func() (Identity, error) {
		if a.opts.Identity == nil {
			return nil, errorf(witness.CodeNotFound, "this witness has no certificate, so it signs none")
		}
		return a.opts.Identity, nil
	}
	register(a, h, huma.Operation{OperationID: "invite", Method: "POST", Path: "/v1/invites", Summary: "Let one new witness in, once", Tags: tags},
		func(ctx context.Context, in *answer[InviteOrder]) (*answer[InviteAnswer], error) {
			id, err := identity()
			if err != nil {
				return nil, err
			}
			ttl := span(in.Body.TTL, defaultInvite)
			token, err := id.Invite(ctx, in.Body.Name, in.Body.Address, ttl, sign(ctx, in.Body.By, "").by)
			if err != nil {
				return nil, err
			}
			return &answer[InviteAnswer]{InviteAnswer{a.meta(a.b.State()), token, ttl.Seconds()}}, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "join", Method: "POST", Path: "/v1/join", Summary: "Become a witness, with an invitation", Tags: tags},
		func(ctx context.Context, in *joinInput) (*answer[JoinAnswer], error) {
			id, err := identity()
			if err != nil {
				return nil, err
			}
			// A refusal is final, so it must not come from a state that is out of date.
			if _, err := a.read(ctx, true); err != nil {
				return nil, err
			}
			out, err := id.Join(ctx, in.Body, in.from)
			if err != nil {
				return nil, err
			}
			out.Servers = a.servers()
			return &answer[JoinAnswer]{out}, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "issue-certificate", Method: "POST", Path: "/v1/certificates", Summary: "Sign the certificate of a client", Tags: tags},
		func(ctx context.Context, in *answer[CertOrder]) (*answer[CertAnswer], error) {
			id, err := identity()
			if err != nil {
				return nil, err
			}
			cert, ca, err := id.Issue(ctx, cmp.Or(in.Body.Kind, "principal"), in.Body.Name, in.Body.Request, span(in.Body.TTL, 0), sign(ctx, in.Body.By, "").by)
			if err != nil {
				return nil, err
			}
			return &answer[CertAnswer]{CertAnswer{a.meta(a.b.State()), cert, ca, a.servers()}}, nil
		}, nil)
	register(a, h, huma.Operation{OperationID: "list-certificates", Method: "GET", Path: "/v1/certificates", Summary: "The certificates of witnesses and clients, and when they end", Tags: tags},
		func(ctx context.Context, in *ReadInput) (*answer[CertsBody], error) {
			s, err := a.read(ctx, in.Consistent)
			if err != nil {
				return nil, err
			}
			members := a.memberNames()
			out := CertsBody{a.meta(s), append([]*witness.Certificate{}, s.Certificates()...), map[string]string{}, s.Entrants(members, time.Now().UnixMilli())}
			for _, c := range out.Certificates {
				out.Standing[c.Serial] = s.Standing(c, members)
			}
			return &answer[CertsBody]{out}, nil
		}, nil)
}

// servers are the URLs of the witnesses.
func (a *API) servers() []string {
	out := []string{}
	for _, m := range a.b.Node().Members {
		if m.API != "" {
			out = append(out, m.API)
		}
	}
	return out
}

// certificateAttention names certificates that end soon, or have ended.
func certificateAttention(s *witness.State) []Attention {
	var out []Attention
	for _, c := range s.Certificates() {
		if c.Left != 0 {
			out = append(out, Attention{Text: c.Ends(), Do: c.Renewal()})
		}
	}
	return out
}
