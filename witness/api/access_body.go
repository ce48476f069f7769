package api

import "time"

// AccessBody lists the principals (users and service accounts) and their roles, and shows whether
// access control is enforced.
type AccessBody struct {
	Meta
	Now time.Time `json:"now" doc:"the current time according to the witnesses, taken from their latest Raft log entry"`
	// AccessControlDisabled is true if no principal is configured, so any client on an unencrypted
	// port has all permissions.
	AccessControlDisabled bool            `json:"access_control_disabled"`
	Principals            []PrincipalView `json:"principals"`
	// UnenforcedClusters lists clusters whose clients need no credentials on unencrypted ports,
	// because they were running before access control was enabled.
	UnenforcedClusters []string `json:"unenforced_clusters"`
	BreakGlassCodes    int      `json:"break_glass_codes" doc:"the number of unused break-glass codes"`
}

// PrincipalView describes a user or a service account. It contains no secrets and no hashes of
// secrets.
type PrincipalView struct {
	Name         string      `json:"name"`
	Kind         string      `json:"kind" enum:"user,service-account"`
	Owner        string      `json:"owner,omitempty" doc:"the user who is responsible for the account, if it is a service account"`
	Roles        []Grant     `json:"roles"`
	Tokens       []TokenView `json:"tokens"`
	Certificates []string    `json:"certificates,omitempty" doc:"additional common names (CN) that identify this user or service account in client certificates from your own CA"`
	Logins       []string    `json:"logins,omitempty" doc:"the single sign-on accounts of this user, each as a verified email address or as sub:SUBJECT (the OIDC subject)"`
	// Disabled is true if the principal is blocked from using the API.
	Disabled bool      `json:"disabled,omitempty"`
	Version  uint64    `json:"version" doc:"the version of this user or service account, which changes with every update. When you send an update, put this value in the request's 'base' field"`
	Created  time.Time `json:"created"`
	LastUsed time.Time `json:"last_used,omitzero" doc:"the time of the last login, rounded down to the hour"`
	// Reviewed is the time of the last access review, and Reviewer is the user who did it.
	Reviewed time.Time `json:"reviewed,omitzero"`
	Reviewer string    `json:"reviewer,omitempty"`
}

// TokenView describes a token without its secret, which only the token's owner has.
type TokenView struct {
	ID      string    `json:"id"`
	Roles   []Grant   `json:"roles,omitempty" doc:"the roles to which the token is limited; the token never has more permissions than its user or service account"`
	Expires time.Time `json:"expires,omitzero" doc:"when the token expires; absent if it never expires"`
	// By is the user who created the token.
	By      string    `json:"by"`
	Created time.Time `json:"created"`
	// LastUsed is the time of the last login with the token, rounded down to the hour.
	LastUsed    time.Time `json:"last_used,omitzero"`
	Description string    `json:"description,omitempty"`
}

// PrincipalRequest creates or replaces a user or a service account. The fields give the complete
// desired state, and have the same meaning as in [PrincipalView].
type PrincipalRequest struct {
	Kind         string   `json:"kind" enum:"user,service-account"`
	Owner        string   `json:"owner,omitempty" maxLength:"63"`
	Roles        []Grant  `json:"roles" maxItems:"100"`
	Certificates []string `json:"certificates,omitempty" maxItems:"20"`
	Logins       []string `json:"logins,omitempty" maxItems:"20"`
	Disabled     bool     `json:"disabled,omitempty"`
	BaseVersion  uint64   `json:"base,omitempty" doc:"the current 'version' of the user or service account, as you last read it. Use 0 to create a new user or service account"`
	// By and Reason are the author of the change and the reason for it, for the audit log.
	By     string `json:"by,omitempty" maxLength:"200"`
	Reason string `json:"reason,omitempty" maxLength:"200"`
}

// TokenRequest creates a token for a principal.
type TokenRequest struct {
	Roles       []Grant `json:"roles,omitempty" maxItems:"100" doc:"the roles to which the token is limited; the token never has more permissions than its user or service account"`
	TTL         string  `json:"ttl,omitempty" doc:"how long the token is valid, such as 720h; by default it never expires"`
	Description string  `json:"description,omitempty" maxLength:"200" doc:"what the token is for"`
	// By is the author of the request, for the audit log.
	By string `json:"by,omitempty" maxLength:"200"`
}

// TokenBody is the response to a [TokenRequest]. The witnesses store only a hash of the token, so
// the secret cannot be retrieved again.
type TokenBody struct {
	Meta
	Principal string    `json:"principal"`
	Token     string    `json:"token,omitempty" doc:"the secret token; it is shown only once"`
	Info      TokenView `json:"info"`
}

// ReasonRequest is the body of a change that needs only an author and a reason for the audit log.
type ReasonRequest struct {
	By     string `json:"by,omitempty" maxLength:"200"`
	Reason string `json:"reason" minLength:"1" maxLength:"200"`
}

// AccessReviewRequest records that the roles of the named principals have been reviewed.
type AccessReviewRequest struct {
	Principals []string `json:"principals" minItems:"1" maxItems:"10000"`
	ReasonRequest
}

// BreakGlassCodesRequest replaces the break-glass codes, which are one-time codes for emergency
// access.
type BreakGlassCodesRequest struct {
	Count int `json:"count" minimum:"0" maximum:"50" doc:"how many break-glass codes to create; all earlier codes become invalid"`
	// By is the author of the request, for the audit log.
	By string `json:"by,omitempty" maxLength:"200"`
}

// BreakGlassCodesBody contains new break-glass codes. The codes are not stored, so they cannot be
// retrieved again.
type BreakGlassCodesBody struct {
	Meta
	Codes []string `json:"codes"`
}

// BreakGlassRequest exchanges a break-glass code for an emergency session, for use when no other
// authentication method works.
type BreakGlassRequest struct {
	Code   string `json:"code" maxLength:"200"`
	By     string `json:"by" minLength:"1" maxLength:"200" doc:"the name of the operator who uses the break-glass code"`
	Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"the reason for the request, which is recorded in the audit log"`
}

// BreakGlassSession is the emergency session that a valid [BreakGlassRequest] opens.
type BreakGlassSession struct {
	Token string `json:"token" doc:"the token to send with later requests, in the header Authorization: Bearer TOKEN"`
	// Expires is when the session ends.
	Expires  time.Time `json:"expires"`
	ReadOnly bool      `json:"read_only_session" doc:"true if this witness had no quorum when it issued the token. Such a token is read-only and valid only on this witness"`
}

// CallerBody contains the identity of the client that sent the request.
type CallerBody struct {
	Meta
	Caller Caller `json:"who"`
}

// PrincipalBody is a response that contains one user or service account.
type PrincipalBody struct {
	Meta
	Principal PrincipalView `json:"principal"`
}

// AuthMethods reports which sign-in methods are available on this witness.
type AuthMethods struct {
	Token       bool   `json:"token"`
	BreakGlass  bool   `json:"break_glass"`
	Certificate bool   `json:"certificate"`
	Provider    string `json:"provider,omitempty" doc:"the host name of the identity provider for single sign-on. To sign in, a browser opens /v1/session/provider"`
}

// SignInRequest starts a browser session. It contains either a token, or a break-glass code with
// the operator's name and a reason.
type SignInRequest struct {
	Token  string `json:"token,omitempty" maxLength:"16384"`
	Code   string `json:"code,omitempty" maxLength:"200"`
	By     string `json:"by,omitempty" maxLength:"200" doc:"your name, if you sign in with a break-glass code"`
	Reason string `json:"reason,omitempty" maxLength:"200" doc:"your reason for signing in with a break-glass code, which is recorded in the audit log"`
}
