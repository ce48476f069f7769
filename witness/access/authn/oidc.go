package authn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/witness/access"
)

// ProviderConfig describes an identity provider. It is part of a node's own
// configuration: whoever chooses it chooses who is an admin.
type ProviderConfig struct {
	Issuer       string // URL, as in the tokens
	ClientID     string // our client id, which has to be in the tokens
	ClientSecret string // of that client, for the sign-in of browsers; "" if it is a public one
	// UsernameClaim is the claim that names a person; default "email". It is used only if the provider has
	// verified it. Otherwise the subject is the name.
	UsernameClaim string
	// GroupsClaim is the claim with the groups of a person; default "groups".
	GroupsClaim string
	// GroupRoles maps groups to roles, for people who are not declared as principals.
	GroupRoles map[string][]access.Grant
}

const (
	refreshKeys = time.Hour      // after that the keys are fetched anew
	keepKeys    = 24 * time.Hour // after that they are not believed, if the provider is down
	retryKeys   = 10 * time.Second
	keyTime     = 5 * time.Second
	maxKeyBytes = 1 << 20
)

// Provider checks the tokens of an identity provider. Its keys are kept for a
// day, so that it may be down.
type Provider struct {
	cfg      ProviderConfig
	client   *http.Client
	verifier *oidc.IDTokenVerifier

	mu      sync.Mutex
	keys    []jose.JSONWebKey
	about   discovery
	fetched time.Time
	tried   time.Time
}

// algorithms are those that tokens may be signed with: none with a shared secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// NewProvider returns a provider. It asks it nothing yet. client may be nil.
func NewProvider(cfg ProviderConfig, client *http.Client) (*Provider, error) {
	if !strings.HasPrefix(cfg.Issuer, "https://") && !strings.HasPrefix(cfg.Issuer, "http://127.0.0.1") || cfg.ClientID == "" {
		return nil, errors.New("oidc: `issuer` must be an https URL, and `client_id` is required")
	}
	cfg.GroupsClaim = cmp.Or(cfg.GroupsClaim, "groups")
	if client == nil {
		// Unlike httpclient.New, this client follows redirects, which providers use for their keys.
		client = &http.Client{Timeout: keyTime, Transport: httpclient.NewTransport(httpclient.Options{KeepAlive: true})}
	}
	p := &Provider{cfg: cfg, client: client}
	names := make([]string, len(algorithms))
	for i, a := range algorithms {
		names[i] = string(a)
	}
	p.verifier = oidc.NewVerifier(cfg.Issuer, p, &oidc.Config{ClientID: cfg.ClientID, SupportedSigningAlgs: names})
	return p, nil
}

// verify returns the person behind an ID token, and when that ends.
func (p *Provider) verify(ctx context.Context, raw string) (login, time.Time, error) {
	token, claims, err := p.claims(ctx, raw)
	if err != nil {
		return login{}, time.Time{}, err
	}
	l, err := p.login(claims)
	return l, token.Expiry, err
}

func (p *Provider) claims(ctx context.Context, raw string) (token *oidc.IDToken, claims map[string]any, err error) {
	if token, err = p.verifier.Verify(ctx, raw); err == nil {
		err = token.Claims(&claims)
	}
	return token, claims, err
}

// VerifySignature implements [oidc.KeySet] with keys that are kept for a while.
func (p *Provider) VerifySignature(ctx context.Context, raw string) ([]byte, error) {
	jws, err := jose.ParseSignedCompact(raw, algorithms)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the token: %w", err)
	}
	keys, err := p.current(ctx, false)
	if err != nil {
		return nil, err
	}
	if payload, ok := verify(jws, keys); ok {
		return payload, nil
	}
	if keys, err = p.current(ctx, true); err != nil { // the provider may have a new key
		return nil, err
	}
	if payload, ok := verify(jws, keys); ok {
		return payload, nil
	}
	return nil, errors.New("the token is not signed with a key of the identity provider")
}

func verify(jws *jose.JSONWebSignature, keys []jose.JSONWebKey) ([]byte, bool) {
	if len(jws.Signatures) != 1 {
		return nil, false
	}
	id := jws.Signatures[0].Header.KeyID
	for i := range keys {
		if id != "" && keys[i].KeyID != id || keys[i].Use != "" && keys[i].Use != "sig" {
			continue
		}
		if payload, err := jws.Verify(&keys[i]); err == nil {
			return payload, true
		}
	}
	return nil, false
}

// current returns the keys of the provider. They are fetched when they are old,
// or when one is missing, and not more often than every few seconds. Nobody but
// who fetches them waits for that.
func (p *Provider) current(ctx context.Context, missing bool) ([]jose.JSONWebKey, error) {
	p.mu.Lock()
	keys, age := p.keys, time.Since(p.fetched)
	ask := (keys == nil || missing || age > refreshKeys) && time.Since(p.tried) > retryKeys
	if ask {
		p.tried = time.Now()
	}
	p.mu.Unlock()
	err := errors.New("the last attempt was only a few seconds ago. Try again shortly")
	if ask {
		var fresh []jose.JSONWebKey
		var about discovery
		if about, fresh, err = p.fetch(ctx); err == nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.about, p.keys, p.fetched = about, fresh, time.Now()
			return fresh, nil
		}
	}
	if keys == nil || age > keepKeys {
		return nil, fmt.Errorf("cannot fetch the signing keys of %s. No keys were cached in the last %s. Cause: %w", p.cfg.Issuer, keepKeys, err)
	}
	return keys, nil
}

// discovery is what a provider says of itself (OpenID Connect Discovery 1.0, section 3).
type discovery struct {
	Issuer                string   `json:"issuer"`
	JWKSURI               string   `json:"jwks_uri"`
	AuthorizationEndpoint string   `json:"authorization_endpoint"`
	TokenEndpoint         string   `json:"token_endpoint"`
	UserInfoEndpoint      string   `json:"userinfo_endpoint"`
	Scopes                []string `json:"scopes_supported"`
}

// discovery returns the one that came with the keys.
func (p *Provider) discovery(ctx context.Context) (discovery, error) {
	_, err := p.current(ctx, false)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.about, err
}

// fetch reads the discovery document, and the key set that it names.
func (p *Provider) fetch(ctx context.Context) (about discovery, _ []jose.JSONWebKey, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keyTime) // others wait for it too
	defer cancel()
	if err := p.ask(ctx, strings.TrimSuffix(p.cfg.Issuer, "/")+"/.well-known/openid-configuration", "", &about); err != nil {
		return about, nil, err
	}
	if about.Issuer != p.cfg.Issuer {
		return about, nil, fmt.Errorf("the identity provider reports its issuer as %q. Set `access.oidc.issuer` to exactly that URL", about.Issuer)
	}
	var set jose.JSONWebKeySet
	if err := p.ask(ctx, about.JWKSURI, "", &set); err != nil {
		return about, nil, err
	}
	if len(set.Keys) == 0 {
		return about, nil, errors.New("the identity provider publishes no signing keys, so its tokens cannot be verified")
	}
	return about, set.Keys, nil
}

// ask gets JSON from the provider.
func (p *Provider) ask(ctx context.Context, at, authorization string, out any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return err
	}
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	res, err := p.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body := json.NewDecoder(io.LimitReader(res.Body, maxKeyBytes))
	if res.StatusCode != http.StatusOK {
		var why struct{ Error string }
		_ = body.Decode(&why) // then it does not say why
		return fmt.Errorf("%s returned %s (%s)", at, res.Status, errorCode(why.Error))
	}
	return body.Decode(out)
}
