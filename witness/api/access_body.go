package api

import "time"

// AccessBody is who may do what.
type AccessBody struct {
	Meta
	Now                   time.Time       `json:"now" doc:"the time of the last Raft log entry"`
	AccessControlDisabled bool            `json:"access_control_disabled" doc:"no principal is configured, so any client on an unencrypted port has all permissions"`
	Principals            []PrincipalView `json:"principals"`
	UnenforcedClusters    []string        `json:"unenforced_clusters" doc:"clusters whose clients need no credentials on unencrypted ports, because they were running before access control was enabled"`
	BreakGlassCodes       int             `json:"break_glass_codes" doc:"the number of unused break-glass codes"`
}

// PrincipalView is a principal without anything that could be guessed from.
type PrincipalView struct {
	Name         string      `json:"name"`
	Kind         string      `json:"kind" enum:"user,service-account"`
	Owner        string      `json:"owner,omitempty" doc:"for a service account: the user who is responsible for it"`
	Roles        []Grant     `json:"roles"`
	Tokens       []TokenView `json:"tokens"`
	Certificates []string    `json:"certificates,omitempty" doc:"additional common names that identify this principal in certificates from your own CA"`
	Logins       []string    `json:"logins,omitempty" doc:"verified email addresses at the identity provider, or sub:SUBJECT"`
	Disabled     bool        `json:"disabled,omitempty"`
	Version      uint64      `json:"version" doc:"changes with every update; send it as base when you update the principal"`
	Created      time.Time   `json:"created"`
	LastUsed     time.Time   `json:"last_used,omitzero" doc:"the time of the last login, rounded down to the hour"`
	Reviewed     time.Time   `json:"reviewed,omitzero"`
	Reviewer     string      `json:"reviewer,omitempty"`
}

// TokenView is a token without its secret, which nobody has but its owner.
type TokenView struct {
	ID          string    `json:"id"`
	Roles       []Grant   `json:"roles,omitempty" doc:"restricts the token to a subset of the principal's roles"`
	Expires     time.Time `json:"expires,omitzero" doc:"absent if the token never expires"`
	By          string    `json:"by"`
	Created     time.Time `json:"created"`
	LastUsed    time.Time `json:"last_used,omitzero"`
	Description string    `json:"description,omitempty"`
}

// PrincipalRequest declares a principal as it shall be.
type PrincipalRequest struct {
	Kind         string   `json:"kind" enum:"user,service-account"`
	Owner        string   `json:"owner,omitempty" maxLength:"63"`
	Roles        []Grant  `json:"roles" maxItems:"100"`
	Certificates []string `json:"certificates,omitempty" maxItems:"20"`
	Logins       []string `json:"logins,omitempty" maxItems:"20"`
	Disabled     bool     `json:"disabled,omitempty"`
	BaseVersion  uint64   `json:"base,omitempty" doc:"the version on which this update is based; 0 for a new principal"`
	By           string   `json:"by,omitempty" maxLength:"200"`
	Reason       string   `json:"reason,omitempty" maxLength:"200"`
}

// TokenRequest asks for a token.
type TokenRequest struct {
	Roles       []Grant `json:"roles,omitempty" maxItems:"100" doc:"restricts the token to a subset of the principal's roles"`
	TTL         string  `json:"ttl,omitempty" doc:"how long the token is valid, such as 720h; by default it never expires"`
	Description string  `json:"description,omitempty" maxLength:"200" doc:"what the token is for"`
	By          string  `json:"by,omitempty" maxLength:"200"`
}

// TokenBody has a new token. It is shown once and kept nowhere.
type TokenBody struct {
	Meta
	Principal string    `json:"principal"`
	Token     string    `json:"token,omitempty" doc:"the secret token; it is shown only once"`
	Info      TokenView `json:"info"`
}

// ReasonRequest is a change that needs nothing but a reason.
type ReasonRequest struct {
	By     string `json:"by,omitempty" maxLength:"200"`
	Reason string `json:"reason" minLength:"1" maxLength:"200"`
}

// AccessReviewRequest certifies what principals may do.
type AccessReviewRequest struct {
	Principals []string `json:"principals" minItems:"1" maxItems:"10000"`
	ReasonRequest
}

// BreakGlassCodesRequest asks for new break-glass codes.
type BreakGlassCodesRequest struct {
	Count int    `json:"count" minimum:"0" maximum:"50" doc:"how many codes to create; all earlier codes become invalid"`
	By    string `json:"by,omitempty" maxLength:"200"`
}

// BreakGlassCodesBody has new break-glass codes. They are shown once and kept nowhere.
type BreakGlassCodesBody struct {
	Meta
	Codes []string `json:"codes"`
}

// BreakGlassRequest opens the door when nothing else does.
type BreakGlassRequest struct {
	Code   string `json:"code" maxLength:"200"`
	By     string `json:"by" minLength:"1" maxLength:"200" doc:"the name of the operator who uses the code"`
	Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"recorded in the audit log"`
}

// BreakGlassSession is what a code gives.
type BreakGlassSession struct {
	Token    string    `json:"token" doc:"send it in the header Authorization: Bearer"`
	Expires  time.Time `json:"expires"`
	ReadOnly bool      `json:"read_only_session" doc:"this witness has no quorum, so the token allows only reads, and only on this witness"`
}

// CallerBody says who asks.
type CallerBody struct {
	Meta
	Caller Caller `json:"who"`
}

// PrincipalBody is one principal.
type PrincipalBody struct {
	Meta
	Principal PrincipalView `json:"principal"`
}

// AuthMethods are those that can work at this witness.
type AuthMethods struct {
	Token       bool   `json:"token"`
	BreakGlass  bool   `json:"break_glass"`
	Certificate bool   `json:"certificate"`
	Provider    string `json:"provider,omitempty" doc:"the host name of the identity provider; a browser signs in there through /v1/session/provider"`
}

// SignInRequest has a token, or a break-glass code with who uses it and why.
type SignInRequest struct {
	Token  string `json:"token,omitempty" maxLength:"16384"`
	Code   string `json:"code,omitempty" maxLength:"200"`
	By     string `json:"by,omitempty" maxLength:"200" doc:"with a break-glass code: the name of the operator who uses it"`
	Reason string `json:"reason,omitempty" maxLength:"200" doc:"with a break-glass code: the reason, which is recorded in the audit log"`
}
