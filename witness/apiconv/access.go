package apiconv

import (
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/member"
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

// Who converts a stored value to [api.Who].
func Who(in access.Caller) api.Who {
	return api.Who{
		Name:  in.Name,
		Kind:  in.Kind,
		Token: in.TokenID,
		Roles: Each(in.Roles, Grant),
		For:   in.BreakGlassUser,
		Open:  in.AuthDisabled,
		Until: Time(in.ExpiresAt),
	}
}

// Certificate converts a stored value to [api.Certificate].
func Certificate(in *member.Certificate) *api.Certificate {
	if in == nil {
		return nil
	}
	return &api.Certificate{
		Serial: in.Serial,
		Kind:   in.Kind,
		Name:   in.Name,
		Key:    in.KeyFingerprint,
		Issuer: in.Issuer,
		By:     in.By,
		Left:   in.WarningDays,
		From:   Time(1000 * in.NotBefore),
		Until:  Time(1000 * in.NotAfter),
	}
}

// Entrant converts a stored value to [api.Entrant].
func Entrant(in member.PendingWitness) api.Entrant {
	return api.Entrant{
		Name:  in.Name,
		Has:   in.Credential,
		By:    in.By,
		From:  in.From,
		Until: Time(in.ExpiresAt),
	}
}

// FormerAddress converts a stored value to [api.FormerAddress].
func FormerAddress(in member.FormerAddress) api.FormerAddress {
	return api.FormerAddress{
		Witness: in.Witness,
		Peer:    in.Peer,
		Now:     in.CurrentPeer,
		Tried:   in.Reverted,
		Left:    Time(in.ChangedAt),
	}
}

// StoredGrant converts a grant from a request.
func StoredGrant(in api.Grant) access.Grant { return access.Grant(in) }
