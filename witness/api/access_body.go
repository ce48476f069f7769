package api

import "time"

// AccessBody is who may do what.
type AccessBody struct {
	Meta
	Now        time.Time       `json:"now" doc:"the time of the last log entry"`
	Open       bool            `json:"open" doc:"nobody is declared: on a port in clear everybody may do everything"`
	Principals []PrincipalView `json:"principals"`
	OpenFor    []string        `json:"open_clusters" doc:"clusters whose programs need no principal on ports in clear, since they ran before the first one was declared"`
	Glass      int             `json:"break_glass_codes" doc:"that were not used yet"`
}

// PrincipalView is a principal without anything that could be guessed from.
type PrincipalView struct {
	Name         string      `json:"name"`
	Kind         string      `json:"kind" enum:"person,program"`
	Owner        string      `json:"owner,omitempty" doc:"the person who answers for a program"`
	Roles        []Grant     `json:"roles"`
	Tokens       []TokenView `json:"tokens"`
	Certificates []string    `json:"certificates,omitempty" doc:"common names by your own CA, beside the name itself"`
	Logins       []string    `json:"logins,omitempty" doc:"verified e-mail addresses at the identity provider, or sub:SUBJECT"`
	Disabled     bool        `json:"disabled,omitempty"`
	Version      uint64      `json:"version" doc:"changes with every change; give it back as base"`
	Made         time.Time   `json:"made"`
	Used         time.Time   `json:"used,omitzero" doc:"the hour of the last login"`
	Reviewed     time.Time   `json:"reviewed,omitzero"`
	Reviewer     string      `json:"reviewer,omitempty"`
}

// TokenView is a token without its secret, which nobody has but its owner.
type TokenView struct {
	ID      string    `json:"id"`
	Roles   []Grant   `json:"roles,omitempty" doc:"narrows what the principal may do"`
	Expires time.Time `json:"expires,omitzero" doc:"absent if it never expires"`
	By      string    `json:"by"`
	Made    time.Time `json:"made"`
	Used    time.Time `json:"used,omitzero"`
	Text    string    `json:"text,omitempty"`
}

// PrincipalOrder declares a principal as it shall be.
type PrincipalOrder struct {
	Kind         string   `json:"kind" enum:"person,program"`
	Owner        string   `json:"owner,omitempty" maxLength:"63"`
	Roles        []Grant  `json:"roles" maxItems:"100"`
	Certificates []string `json:"certificates,omitempty" maxItems:"20"`
	Logins       []string `json:"logins,omitempty" maxItems:"20"`
	Disabled     bool     `json:"disabled,omitempty"`
	Base         uint64   `json:"base,omitempty" doc:"version that this one is based on; 0 for a new principal"`
	By           string   `json:"by,omitempty" maxLength:"200"`
	Reason       string   `json:"reason,omitempty" maxLength:"200"`
}

// TokenOrder asks for a token.
type TokenOrder struct {
	Roles []Grant `json:"roles,omitempty" maxItems:"100" doc:"narrows what the principal may do"`
	TTL   string  `json:"ttl,omitempty" doc:"how long it is good, such as 720h; without it for ever"`
	Text  string  `json:"text,omitempty" maxLength:"200" doc:"what it is for"`
	By    string  `json:"by,omitempty" maxLength:"200"`
}

// TokenBody has a new token. It is shown once and kept nowhere.
type TokenBody struct {
	Meta
	Principal string    `json:"principal"`
	Token     string    `json:"token,omitempty" doc:"the secret: it is shown once"`
	Info      TokenView `json:"info"`
}

// ReasonOrder is a change that needs nothing but a reason.
type ReasonOrder struct {
	By     string `json:"by,omitempty" maxLength:"200"`
	Reason string `json:"reason" minLength:"1" maxLength:"200"`
}

// ReviewOrder certifies what principals may do.
type ReviewOrder struct {
	Principals []string `json:"principals" minItems:"1" maxItems:"10000"`
	ReasonOrder
}

// BreakGlassCodesOrder asks for new break-glass codes.
type BreakGlassCodesOrder struct {
	Count int    `json:"count" minimum:"0" maximum:"50" doc:"all earlier codes are void"`
	By    string `json:"by,omitempty" maxLength:"200"`
}

// BreakGlassCodesBody has new break-glass codes. They are shown once and kept nowhere.
type BreakGlassCodesBody struct {
	Meta
	Codes []string `json:"codes"`
}

// BreakGlassOrder opens the door when nothing else does.
type BreakGlassOrder struct {
	Code   string `json:"code" maxLength:"200"`
	By     string `json:"by" minLength:"1" maxLength:"200" doc:"the person"`
	Reason string `json:"reason" minLength:"1" maxLength:"200" doc:"why, for the record"`
}

// BreakGlassSession is what a code gives.
type BreakGlassSession struct {
	Token    string    `json:"token" doc:"for the header Authorization: Bearer"`
	Expires  time.Time `json:"expires"`
	ReadOnly bool      `json:"read_only_session" doc:"this witness has no quorum: the token is good for reading, here alone"`
}

// WhoBody says who asks.
type WhoBody struct {
	Meta
	Who Who `json:"who"`
}

// PrincipalBody is one principal.
type PrincipalBody struct {
	Meta
	Principal PrincipalView `json:"principal"`
}

// SignInWays are those that can work at this witness.
type SignInWays struct {
	Token       bool   `json:"token"`
	BreakGlass  bool   `json:"break_glass"`
	Certificate bool   `json:"certificate"`
	Provider    string `json:"provider,omitempty" doc:"host of the identity provider; a browser goes there by /v1/session/provider"`
}

// SignInOrder has a token, or a break-glass code with who uses it and why.
type SignInOrder struct {
	Token  string `json:"token,omitempty" maxLength:"16384"`
	Code   string `json:"code,omitempty" maxLength:"200"`
	By     string `json:"by,omitempty" maxLength:"200" doc:"the person"`
	Reason string `json:"reason,omitempty" maxLength:"200" doc:"why, for the record"`
}
