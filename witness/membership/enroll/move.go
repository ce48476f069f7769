package enroll

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/membership"
)

// follow puts the new address of this witness into its certificate, in place of those that it
// has left, once the others have taken it there. The key stays.
func (k *CertManager) follow(context.Context) error {
	s, name := k.Node.State(), k.Node.Name()
	peer := s.MovedPeerAddress(name)
	if k.Identity == nil || s.CA() == nil || peer == "" || peer != k.Membership.Peers()[name] {
		return nil
	}
	leaf, host := k.Identity.Current().Leaf, membership.CanonicalHost(peer)
	if leaf.VerifyHostname(host) == nil {
		return nil
	}
	ca, _, err := k.authority()
	if err != nil || leaf.CheckSignatureFrom(ca.Cert) != nil { // it is the user's own
		return err
	}
	if !strings.EqualFold(host, name) && s.WasWitness(host) {
		return fmt.Errorf("cannot add %s to this witness's certificate, because it is the name of another witness. "+
			"Use an IP address as the peer address", host)
	}
	addresses := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		addresses = append(addresses, ip.String())
	}
	for _, f := range s.FormerAddresses(nil) {
		addresses = slices.DeleteFunc(addresses, func(a string) bool { return f.Witness == name && f.MatchesHost(a) })
	}
	cert, err := ca.SignWitness(name, append(addresses, host), leaf.PublicKey, pki.Lifetime(leaf), time.Now())
	if err == nil {
		err = pki.ReplaceFile(k.Identity.Files().Cert, pki.EncodeCert(cert.Raw), 0o644)
	}
	if err != nil {
		return fmt.Errorf("clients cannot verify this witness at %s. Adding that address to its certificate failed: %w", host, err)
	}
	k.Log.Info("added the new address to the certificate of this witness", "address", host)
	return nil
}
