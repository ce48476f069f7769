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

// updateCertificateAddress reissues the certificate of this witness after the witness has moved to
// another address, and the Raft configuration has that address. The new address replaces the former
// ones, and the private key stays the same.
func (k *CertManager) updateCertificateAddress(context.Context) error {
	s := k.Node.State()
	name := k.Node.Name()
	peer := s.MovedPeerAddress(name)
	if k.Identity == nil || s.CA() == nil {
		return nil
	}
	if peer == "" || peer != k.Membership.Peers()[name] {
		return nil
	}
	leaf := k.Identity.Current().Leaf
	host := membership.CanonicalHost(peer)
	if leaf.VerifyHostname(host) == nil {
		return nil
	}
	ca, _, err := k.loadCA()
	if err != nil {
		return err
	}
	if leaf.CheckSignatureFrom(ca.Cert) != nil {
		return nil // The certificate is from the user's own CA.
	}
	// The address becomes a name in the certificate. With the name of another witness, this witness
	// could impersonate that one.
	if !strings.EqualFold(host, name) && s.WasWitness(host) {
		return fmt.Errorf("the peer address of witness %[2]s uses the host name %[1]s, which is also another "+
			"witness's name. Quorate will not add that name to the certificate, because %[2]s could then impersonate "+
			"witness %[1]s. Change the peer address to an IP address",
			host, name)
	}
	addresses := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		addresses = append(addresses, ip.String())
	}
	for _, former := range s.FormerAddresses(nil) {
		if former.Witness == name {
			addresses = slices.DeleteFunc(addresses, func(a string) bool { return former.MatchesHost(a) })
		}
	}
	cert, err := ca.SignWitness(name, append(addresses, host), leaf.PublicKey, pki.Lifetime(leaf), time.Now())
	if err == nil {
		err = pki.ReplaceFile(k.Identity.Files().Cert, pki.EncodeCert(cert.Raw), 0o644)
	}
	if err != nil {
		return fmt.Errorf("cannot add the address %s to this witness's certificate. "+
			"Clients that connect to that address cannot verify the certificate. Cause: %w",
			host, err)
	}
	k.Log.Info("added the new address to the certificate of this witness", "address", host)
	return nil
}
