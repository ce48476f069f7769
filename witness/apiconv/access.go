package apiconv

import (
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/membership"
)

// Grant converts a stored value to [api.Grant].
func Grant(in access.Grant) api.Grant {
	return api.Grant{
		Role:    in.Role,
		Cluster: in.Cluster,
		Site:    in.Site,
		Tier:    in.Tier,
		As:      in.As,
		Member:  in.Member,
	}
}

// Caller converts an authenticated caller to [api.Caller].
func Caller(in access.Caller) api.Caller {
	return api.Caller{
		Name:                  in.Name,
		Kind:                  in.Kind,
		TokenID:               in.TokenID,
		Roles:                 Slice(in.Roles, Grant),
		BreakGlassUser:        in.BreakGlassUser,
		AccessControlDisabled: in.AuthDisabled,
		ExpiresAt:             Time(in.ExpiresAt),
	}
}

// Certificate converts a stored value to [api.Certificate]. The stored validity period is in Unix
// seconds.
func Certificate(in *membership.Certificate) *api.Certificate {
	if in == nil {
		return nil
	}
	return &api.Certificate{
		Serial:         in.Serial,
		Kind:           in.Kind,
		Name:           in.Name,
		KeyFingerprint: in.KeyFingerprint,
		Issuer:         in.Issuer,
		By:             in.By,
		WarningDays:    in.WarningDays,
		NotBefore:      Time(1000 * in.NotBefore),
		NotAfter:       Time(1000 * in.NotAfter),
	}
}

// PendingWitness converts a stored value to [api.PendingWitness].
func PendingWitness(in membership.PendingWitness) api.PendingWitness {
	return api.PendingWitness{
		Name:       in.Name,
		Credential: in.Credential,
		By:         in.By,
		From:       in.From,
		ExpiresAt:  Time(in.ExpiresAt),
	}
}

// FormerAddress converts a stored value to [api.FormerAddress].
func FormerAddress(in membership.FormerAddress) api.FormerAddress {
	return api.FormerAddress{
		Witness:     in.Witness,
		Peer:        in.Peer,
		CurrentPeer: in.CurrentPeer,
		Reverted:    in.Reverted,
		ChangedAt:   Time(in.ChangedAt),
	}
}

// StoredGrant converts a role grant from an API request to the type that the replicated state
// stores.
func StoredGrant(in api.Grant) access.Grant { return access.Grant(in) }
