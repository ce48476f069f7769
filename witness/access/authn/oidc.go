package authn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/witness/access"
)

// ProviderConfig describes an OpenID Connect identity provider. It is part of each witness's local
// configuration, because control of this setting gives control over who is an admin.
type ProviderConfig struct {
	// Issuer is the issuer URL, exactly as it appears in ID tokens.
	Issuer string
	// ClientID is Quorate's client ID, which must be an audience of the ID tokens.
	ClientID string
	// ClientSecret is used for browser sign-in. It is "" for a public client.
	ClientSecret string
	// UsernameClaim is the claim that contains the user's name. The default is "email". The claim
	// is used only if the provider has verified it. Otherwise the subject is the name.
	UsernameClaim string
	// GroupsClaim is the claim that lists the user's groups. The default is "groups".
	GroupsClaim string
	// GroupRoles maps groups to roles, for users who are not configured as principals.
	GroupRoles map[string][]access.Grant
}

const (
	keyRefreshInterval = time.Hour      // Older signing keys are fetched again.
	maxKeyAge          = 24 * time.Hour // Older keys are not trusted, even if the provider is down.
	keyRetryInterval   = 10 * time.Second
	providerTimeout    = 5 * time.Second
	maxResponseBytes   = 1 << 20
)

// Provider verifies the ID tokens of an identity provider. It caches the provider's signing keys
// for up to a day, so that tokens are still accepted while the provider is down.
type Provider struct {
	cfg      ProviderConfig
	client   *http.Client
	verifier *oidc.IDTokenVerifier

	mu            sync.Mutex
	keys          []jose.JSONWebKey
	metadata      providerMetadata
	fetchedAt     time.Time
	lastAttemptAt time.Time
}

// signatureAlgorithms lists the accepted signature algorithms. None of them uses a shared secret.
var signatureAlgorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA,
}

// NewProvider returns a Provider without contacting the identity provider. If client is nil, a
// default HTTP client is used. It returns an error if the client ID is missing, or if the issuer
// is neither an https URL nor an http URL with the host 127.0.0.1.
func NewProvider(cfg ProviderConfig, client *http.Client) (*Provider, error) {
	issuer, err := url.Parse(cfg.Issuer)
	isLoopback := err == nil && issuer.Scheme == "http" && issuer.Hostname() == "127.0.0.1"
	isAllowedIssuer := strings.HasPrefix(cfg.Issuer, "https://") || isLoopback
	if !isAllowedIssuer || cfg.ClientID == "" {
		return nil, errors.New("oidc: `issuer` must be an https URL, and `client_id` is required")
	}
	cfg.GroupsClaim = cmp.Or(cfg.GroupsClaim, "groups")
	if client == nil {
		// Unlike httpclient.New, this client follows redirects, which providers use for their keys.
		client = &http.Client{
			Timeout:   providerTimeout,
			Transport: httpclient.NewTransport(httpclient.Options{KeepAlive: true}),
		}
	}
	p := &Provider{cfg: cfg, client: client}
	names := make([]string, len(signatureAlgorithms))
	for i, a := range signatureAlgorithms {
		names[i] = string(a)
	}
	p.verifier = oidc.NewVerifier(cfg.Issuer, p, &oidc.Config{ClientID: cfg.ClientID, SupportedSigningAlgs: names})
	return p, nil
}

// verifyIDToken verifies an ID token, and returns the account that it describes and its expiry
// time.
func (p *Provider) verifyIDToken(ctx context.Context, raw string) (oidcAccount, time.Time, error) {
	token, claims, err := p.parseVerifiedClaims(ctx, raw)
	if err != nil {
		return oidcAccount{}, time.Time{}, err
	}
	account, err := p.accountFromClaims(claims)
	return account, token.Expiry, err
}

// parseVerifiedClaims checks the signature, issuer, audience and expiry of an ID token, and returns
// the token and its claims.
func (p *Provider) parseVerifiedClaims(
	ctx context.Context, raw string,
) (token *oidc.IDToken, claims map[string]any, err error) {
	if token, err = p.verifier.Verify(ctx, raw); err == nil {
		err = token.Claims(&claims)
	}
	return token, claims, err
}

// VerifySignature implements [oidc.KeySet]. It returns the payload of a token that is signed with
// one of the provider's keys. It tries the cached keys first, and then fetches the keys again.
func (p *Provider) VerifySignature(ctx context.Context, raw string) ([]byte, error) {
	jws, err := jose.ParseSignedCompact(raw, signatureAlgorithms)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the token: %w", err)
	}
	keys, err := p.signingKeys(ctx, false)
	if err != nil {
		return nil, err
	}
	if payload, ok := verifyWithKeys(jws, keys); ok {
		return payload, nil
	}
	if keys, err = p.signingKeys(ctx, true); err != nil { // The provider may have a new key.
		return nil, err
	}
	if payload, ok := verifyWithKeys(jws, keys); ok {
		return payload, nil
	}
	return nil, errors.New("the token is not signed with a key of the identity provider")
}

// verifyWithKeys returns the payload of jws if it has exactly one signature, and one of the signing
// keys verifies that signature.
func verifyWithKeys(jws *jose.JSONWebSignature, keys []jose.JSONWebKey) ([]byte, bool) {
	if len(jws.Signatures) != 1 {
		return nil, false
	}
	id := jws.Signatures[0].Header.KeyID
	for i := range keys {
		hasOtherID := id != "" && keys[i].KeyID != id
		isForSigning := keys[i].Use == "" || keys[i].Use == "sig"
		if hasOtherID || !isForSigning {
			continue
		}
		if payload, err := jws.Verify(&keys[i]); err == nil {
			return payload, true
		}
	}
	return nil, false
}

// signingKeys returns the provider's signing keys. It fetches them if the cache is empty or old, or
// if isKeyMissing is true, but at most once per keyRetryInterval. Only the caller that fetches
// waits for the provider. Without fresh keys, it returns cached keys up to maxKeyAge, or an error.
func (p *Provider) signingKeys(ctx context.Context, isKeyMissing bool) ([]jose.JSONWebKey, error) {
	p.mu.Lock()
	keys, age := p.keys, time.Since(p.fetchedAt)
	needsRefresh := keys == nil || isKeyMissing || age > keyRefreshInterval
	shouldFetch := needsRefresh && time.Since(p.lastAttemptAt) > keyRetryInterval
	if shouldFetch {
		p.lastAttemptAt = time.Now()
	}
	p.mu.Unlock()
	err := errors.New("the last request to the identity provider failed or is still running. " +
		"Try again in a few seconds")
	if shouldFetch {
		var fresh []jose.JSONWebKey
		var metadata providerMetadata
		if metadata, fresh, err = p.fetchMetadataAndKeys(ctx); err == nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.metadata = metadata
			p.keys = fresh
			p.fetchedAt = time.Now()
			return fresh, nil
		}
	}
	if keys == nil || age > maxKeyAge {
		return nil, fmt.Errorf("cannot fetch the signing keys of %s: %w", p.cfg.Issuer, err)
	}
	return keys, nil
}

// providerMetadata is the provider's discovery document (OpenID Connect Discovery 1.0, section 3).
type providerMetadata struct {
	Issuer                string   `json:"issuer"`
	JWKSURI               string   `json:"jwks_uri"`
	AuthorizationEndpoint string   `json:"authorization_endpoint"`
	TokenEndpoint         string   `json:"token_endpoint"`
	UserInfoEndpoint      string   `json:"userinfo_endpoint"`
	Scopes                []string `json:"scopes_supported"`
}

// loadMetadata returns the discovery document that was fetched together with the signing keys. It
// refreshes both if necessary.
func (p *Provider) loadMetadata(ctx context.Context) (providerMetadata, error) {
	_, err := p.signingKeys(ctx, false)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.metadata, err
}

// fetchMetadataAndKeys downloads the discovery document, and the key set that the document names.
func (p *Provider) fetchMetadataAndKeys(ctx context.Context) (metadata providerMetadata, _ []jose.JSONWebKey, _ error) {
	// Other requests need the result too, so the fetch continues if this request is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), providerTimeout)
	defer cancel()
	discoveryURL := strings.TrimSuffix(p.cfg.Issuer, "/") + "/.well-known/openid-configuration"
	if err := p.getJSON(ctx, discoveryURL, "", &metadata); err != nil {
		return metadata, nil, err
	}
	if metadata.Issuer != p.cfg.Issuer {
		return metadata, nil, fmt.Errorf("the identity provider reports its issuer as %q. "+
			"Set `access.oidc.issuer` to exactly that URL. Even a trailing slash must match", metadata.Issuer)
	}
	var set jose.JSONWebKeySet
	if err := p.getJSON(ctx, metadata.JWKSURI, "", &set); err != nil {
		return metadata, nil, err
	}
	if len(set.Keys) == 0 {
		return metadata, nil, errors.New(
			"the identity provider returned an empty key list. " +
				"Check that it is configured to sign tokens with a published key",
		)
	}
	return metadata, set.Keys, nil
}

// getJSON sends a GET request to an endpoint of the provider, and decodes the JSON response into
// out. The argument authorization is the value of the Authorization header, or "" for none.
func (p *Provider) getJSON(ctx context.Context, endpoint, authorization string, out any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, nil)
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
	body := json.NewDecoder(io.LimitReader(res.Body, maxResponseBytes))
	if res.StatusCode != http.StatusOK {
		var reason struct{ Error string }
		_ = body.Decode(&reason) // The error code in the body is optional.
		return fmt.Errorf("%s returned %s (%s)", endpoint, res.Status, sanitizeErrorCode(reason.Error))
	}
	return body.Decode(out)
}
