package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/entry"
)

// deleteAccessInput names the principal or the token to delete.
type deleteAccessInput struct {
	Name   string `path:"name" maxLength:"63"`
	By     string `query:"by" maxLength:"200"`
	Reason string `query:"reason" maxLength:"200"`
}

// listAccess returns all principals (users and service accounts) and a summary of the access
// control status.
func (a *API) listAccess(_ context.Context, s *witness.State, _ *ReadInput) (api.AccessBody, error) {
	out := api.AccessBody{
		Meta:                  a.metaOf(s),
		Now:                   apiconv.Time(s.Wall),
		AccessControlDisabled: !s.HasPrincipals(),
		Principals:            []api.PrincipalView{},
		UnenforcedClusters:    cloneNonNil(s.AnonymousAccessClusters()),
		BreakGlassCodes:       len(s.BreakGlassCodes()),
	}
	for _, p := range s.Principals() {
		out.Principals = append(out.Principals, viewPrincipal(p))
	}
	return out, nil
}

// millisPerHour converts the time of last use, which is stored in hours, to Unix milliseconds.
const millisPerHour = int64(time.Hour / time.Millisecond)

// viewPrincipal converts a stored principal and its tokens to the API type.
func viewPrincipal(p *access.Principal) api.PrincipalView {
	out := api.PrincipalView{
		Name:         p.Name,
		Kind:         p.Kind,
		Owner:        p.Owner,
		Roles:        apiconv.Slice(p.Roles, apiconv.Grant),
		Tokens:       []api.TokenView{},
		Certificates: p.Certificates,
		Logins:       p.Logins,
		Disabled:     p.Disabled,
		Version:      p.Version,
		Created:      apiconv.Time(p.CreatedAt),
		LastUsed:     apiconv.Time(p.LastUsedHour * millisPerHour),
		Reviewed:     apiconv.Time(p.ReviewedAt),
		Reviewer:     p.Reviewer,
	}
	for i := range p.Tokens {
		out.Tokens = append(out.Tokens, viewToken(&p.Tokens[i]))
	}
	return out
}

// viewToken converts a stored token to the API type, which omits the hash of the secret.
func viewToken(t *access.Token) api.TokenView {
	return api.TokenView{
		ID:          t.ID,
		Roles:       apiconv.Slice(t.Roles, apiconv.Grant),
		Expires:     apiconv.Time(t.ExpiresAt),
		By:          t.CreatedBy,
		Created:     apiconv.Time(t.CreatedAt),
		LastUsed:    apiconv.Time(t.LastUsedHour * millisPerHour),
		Description: t.Description,
	}
}

// generateSecret creates a secret of 256 random bits. It returns the text for the user, and the ID
// and the hash that are stored instead of the text.
func generateSecret(prefix string) (text, id, hash string) {
	text = access.FormatSecret(prefix, strings.ToLower(rand.Text()[:10]), strings.ToLower(rand.Text()+rand.Text()))
	id, hash, _ = access.ParseSecret(prefix, text)
	return text, id, hash
}

// generateToken creates the requested token. It returns the secret text and the record to store.
func generateToken(req *api.TokenRequest, by string) (text string, token access.Token, err error) {
	token = access.Token{
		Roles:       apiconv.Slice(req.Roles, apiconv.StoredGrant),
		Description: req.Description,
		CreatedBy:   cmp.Or(by, "an unnamed user"),
	}
	if req.TTL != "" {
		d, err := time.ParseDuration(req.TTL)
		if err != nil || d <= 0 {
			return "", token, errorf(entry.CodeInvalid, "ttl: %q must be a positive duration, such as 720h", req.TTL)
		}
		token.ExpiresAt = time.Now().Add(d).UnixMilli()
	}
	text, token.ID, token.Hash = generateSecret(access.TokenPrefix)
	return text, token, nil
}

// getCallerIdentity returns the identity with which the request was authenticated.
func getCallerIdentity(ctx context.Context, _ *struct{}) (api.CallerBody, error) {
	return api.CallerBody{Caller: apiconv.Caller(callerOf(ctx).identity)}, nil
}

// changeAccess commits an access control command, and returns the resulting list of principals.
func (a *API) changeAccess(ctx context.Context, cmd entry.Command) (api.AccessBody, error) {
	if _, err := a.propose(ctx, cmd); err != nil {
		return api.AccessBody{}, err
	}
	return a.listAccess(ctx, a.backend.State(), nil)
}

func (a *API) deletePrincipal(ctx context.Context, in *deleteAccessInput) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.RemovePrincipal{
		Name:   in.Name,
		By:     resolveAuthor(ctx, in.By, in.Reason).by,
		Reason: in.Reason,
	})
}

func (a *API) revokeToken(ctx context.Context, in *deleteAccessInput) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.RevokeToken{
		ID:     in.Name,
		By:     resolveAuthor(ctx, in.By, in.Reason).by,
		Reason: in.Reason,
	})
}

// reviewAccess records that the caller has reviewed the roles of the named principals.
func (a *API) reviewAccess(ctx context.Context, in *body[api.AccessReviewRequest]) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.ReviewAccess{
		Principals: in.Body.Principals,
		By:         resolveAuthor(ctx, in.Body.By, in.Body.Reason).by,
		Reason:     in.Body.Reason,
	})
}

// enforceClusterAccess ends anonymous access to a cluster, so that its clients must authenticate.
func (a *API) enforceClusterAccess(ctx context.Context, in *namedInput[api.ReasonRequest]) (api.AccessBody, error) {
	return a.changeAccess(ctx, access.CloseClusterAccess{
		Cluster: in.Name,
		By:      resolveAuthor(ctx, in.Body.By, in.Body.Reason).by,
		Reason:  in.Body.Reason,
	})
}

// createToken adds a token to a principal. The response is the only place where the secret appears,
// because the Raft log gets only its hash.
func (a *API) createToken(ctx context.Context, in *namedInput[api.TokenRequest]) (api.TokenBody, error) {
	text, t, err := generateToken(&in.Body, resolveAuthor(ctx, in.Body.By, "").by)
	if err == nil {
		_, err = a.propose(ctx, access.AddToken{Principal: in.Name, Token: t})
	}
	return api.TokenBody{Principal: in.Name, Token: text, Info: viewToken(&t)}, err
}

// createBreakGlassCodes generates and stores single-use codes for emergency admin access. The
// response is the only place where the codes appear, because the Raft log gets only their hashes.
func (a *API) createBreakGlassCodes(
	ctx context.Context, in *body[api.BreakGlassCodesRequest],
) (api.BreakGlassCodesBody, error) {
	cmd := access.SetBreakGlassCodes{By: resolveAuthor(ctx, in.Body.By, "").by}
	codes := make([]string, in.Body.Count)
	for i := range codes {
		var g access.BreakGlassCode
		codes[i], g.ID, g.Hash = generateSecret(access.BreakGlassPrefix)
		cmd.Codes = append(cmd.Codes, g)
	}
	_, err := a.propose(ctx, cmd)
	return api.BreakGlassCodesBody{Codes: codes}, err
}

// useBreakGlassCode exchanges a single-use emergency code for the token of a short session.
func (a *API) useBreakGlassCode(ctx context.Context, in *body[api.BreakGlassRequest]) (api.BreakGlassSession, error) {
	token, expires, readOnly, err := a.opts.Authenticator.UseBreakGlassCode(ctx, in.Body.Code, in.Body.By,
		in.Body.Reason, callerOf(ctx).address)
	return api.BreakGlassSession{Token: token, Expires: expires.UTC(), ReadOnly: readOnly}, err
}
