package entry

// Credential records how a principal was authenticated. Work that waits keeps the credential of its
// author, so that the permission can be checked again when the work starts. It contains no secret.
type Credential struct {
	// Token is the ID of the token that was presented, if any.
	Token string `json:"token,omitempty" doc:"ID of the token that was presented"`
	// Roles are the roles of a user who is known only to the identity provider. The roles of a
	// configured principal are always read from the current state.
	Roles []string `json:"roles,omitempty" doc:"the roles that the user received through claims from the identity provider"`
	// AccessControlDisabled reports that no principal was configured, so that every caller had
	// every permission.
	AccessControlDisabled bool `json:"open,omitempty" doc:"true if the request needed no credential, because access control was off when the request was made"`
}

// The permissions that waiting work can require. Package access defines all permissions.
const (
	PermissionSwitchover = "switchover"
	PermissionFence      = "fence"
	PermissionConfirmOff = "confirm-off"
	PermissionApprove    = "approve"
	PermissionAccess     = "access"
)

// RequiredPermission is a permission that is required for one cluster or host, or for everything if
// both are empty. It extends to every cluster that an action on this target affects.
type RequiredPermission struct {
	Permission string
	Cluster    string
	Host       string
	// Requester is the member on whose behalf a client requests a power action.
	Requester string
}
