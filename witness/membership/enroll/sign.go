package enroll

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// JoinRequest is the request of a new witness for its certificate. The private key never leaves
// that witness.
type JoinRequest struct {
	Secret  string `json:"secret" minLength:"32" maxLength:"64" doc:"secret from the invitation"`
	Name    string `json:"name" minLength:"1" maxLength:"63" doc:"name of the new witness; it must never have been used before"`
	Address string `json:"address" minLength:"1" maxLength:"255" doc:"IP address or host name of the new witness"`
	Peer    string `json:"peer" minLength:"1" maxLength:"255" doc:"address at which the other witnesses reach the new witness, as host:port"`
	CSR     string `json:"request" maxLength:"10000" doc:"certificate signing request (PKCS#10) in PEM format"`
}

// JoinResult has the certificates, the gossip key and the addresses that a new witness needs.
type JoinResult struct {
	Cluster   string   `json:"cluster"`
	Cert      string   `json:"cert" doc:"certificate of the new witness in PEM format"`
	CA        string   `json:"ca" doc:"CA certificate in PEM format"`
	GossipKey string   `json:"gossip,omitempty" doc:"key that encrypts gossip between the witnesses"`
	Servers   []string `json:"servers" doc:"URLs of the witnesses"`
}

// Invite records an invitation that lets one new witness join within ttl, and returns its token.
// The name and the address of the new witness may be empty. Invite returns an error if there is no
// usable built-in CA, the name is invalid, or the address belongs to another witness.
func (k *CertManager) Invite(
	ctx context.Context, name, address string, ttl time.Duration, by membership.Inviter,
) (string, error) {
	ca, err := k.awaitCA(ctx)
	if err != nil {
		return "", err
	}
	if name != "" {
		if err := pki.CheckName("name", name); err != nil {
			return "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
		}
	}
	if err := k.checkAddressUnused(name, address); err != nil {
		return "", err
	}
	token, err := pki.NewJoinToken(ca.Cert, k.ServerURLs())
	if err != nil {
		return "", err
	}
	invite := membership.Invite{
		Hash: token.SecretHash(), Name: name, TTL: ttl, Witness: k.Node.Name(),
		By: by.By, Principal: by.Principal, Credential: by.Credential,
	}
	if err := k.propose(ctx, invite); err != nil {
		return "", err
	}
	return token.String(), nil
}

// Join signs the certificate of a new witness that has a valid invitation. An invalid request adds
// nothing to the Raft log, and is passed to OnJoinRejected. from is the network address of the
// client.
func (k *CertManager) Join(ctx context.Context, req JoinRequest, from string) (JoinResult, error) {
	out, err := k.signJoinRequest(ctx, req, from)
	if err == nil {
		return *out, nil
	}
	if k.OnJoinRejected != nil {
		k.OnJoinRejected(from, err)
	}
	return JoinResult{}, err
}

// signJoinRequest validates a join request, signs the certificate, and records the enrollment and
// the certificate in the Raft log. It refuses any name or address that would let the new witness
// impersonate another one.
func (k *CertManager) signJoinRequest(ctx context.Context, req JoinRequest, from string) (*JoinResult, error) {
	key, err := pki.ParseCSRPublicKey([]byte(req.CSR))
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(der)
	cmd := membership.Enroll{
		Hash:           pki.HashSecret(req.Secret),
		Name:           req.Name,
		Peer:           req.Peer,
		KeyFingerprint: hex.EncodeToString(sum[:]),
		From:           from,
	}
	before := k.Node.State()
	if err := before.CheckEnrollment(cmd); err != nil {
		return nil, err
	}
	if k.Membership.IsVoter(req.Name) {
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Rule: "join.name-taken",
			Msg:  "witness " + req.Name + " already belongs to the witness cluster",
		}
	}
	// The address becomes a name in the certificate.
	if !strings.EqualFold(req.Address, req.Name) && k.Node.State().WasWitness(req.Address) {
		return nil, &entry.Error{
			Code: entry.CodeRefused,
			Rule: "join.address",
			Msg: "the address " + req.Address + " cannot be used, because it is the name of another witness. " +
				"Use an IP address",
		}
	}
	if err := k.checkAddressUnused(req.Name, req.Address); err != nil {
		return nil, err
	}
	if err := k.checkAddressUnused(req.Name, req.Peer); err != nil {
		return nil, err
	}
	ca, gossip, err := k.loadCA()
	if err != nil {
		return nil, err
	}
	if k.Identity != nil { // The file has the current key, which changes when a witness is removed.
		gossip = cmp.Or(k.readGossipKey(), gossip)
	}
	// Sign first, so that a request that cannot be signed does not use the invitation up.
	cert, err := ca.SignWitness(req.Name, []string{req.Address}, key, k.witnessCertLifetime(), time.Now())
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if _, err := k.Node.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	// A certificate is returned only after it has been recorded, because it gives access to the
	// peer port even if the new witness never starts.
	if _, err := k.Node.Propose(ctx, newCertificateRecord(cert, before.Invitation(cmd.Hash).By)); err != nil {
		return nil, err
	}
	return &JoinResult{
		Cluster:   ca.Cluster,
		Cert:      string(pki.EncodeCert(cert.Raw)),
		CA:        string(ca.PEM()),
		GossipKey: gossip,
	}, nil
}

// checkAddressUnused returns an error if the address belongs to a witness other than the named one.
// This includes a witness that is down, because it may come back. An empty address is accepted.
func (k *CertManager) checkAddressUnused(name, address string) error {
	for memberName, peer := range k.Membership.Peers() {
		if memberName != name && address != "" && membership.CanonicalHost(peer) == membership.CanonicalHost(address) {
			return &entry.Error{Code: entry.CodeRefused, Rule: "join.address", Msg: fmt.Sprintf(
				"%s is already the address of witness %s. Use another address, or first remove that witness with "+
					"`witnessctl witness remove %[2]s`. You do not need a new invitation to try again",
				membership.CanonicalHost(peer), memberName)}
		}
	}
	return nil
}

// witnessCertLifetime returns the lifetime for the certificate of a new witness, which is the same
// as that of this witness's own certificate.
func (k *CertManager) witnessCertLifetime() time.Duration {
	if k.Identity == nil {
		return pki.WitnessCertLifetime
	}
	return pki.Lifetime(k.Identity.Current().Leaf)
}

// Issue signs and records a certificate for a PEM-encoded signing request. The certificate is for a
// client, or for a corosync cluster if kind is [pki.KindQdevice]. A lifetime of zero selects the
// default of that kind. Issue returns the certificate, and the CA certificate to trust, in PEM
// format.
func (k *CertManager) Issue(
	ctx context.Context, kind, name, request string, lifetime time.Duration, by string,
) (cert, caCert string, err error) {
	key, err := pki.ParseCSRPublicKey([]byte(request))
	if err != nil {
		return "", "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	ca, err := k.awaitCA(ctx)
	if err != nil {
		return "", "", err
	}
	sign := ca.SignPrincipal
	defaultLifetime := pki.ClientCertLifetime
	if kind == pki.KindQdevice {
		sign = ca.SignQdevice
		defaultLifetime = pki.QdeviceCertLifetime
	}
	signed, err := sign(name, key, cmp.Or(lifetime, defaultLifetime), time.Now())
	if err != nil {
		return "", "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	root := ca.Cert
	// The NSS library of corosync-qdevice rejects the CA's name constraints, so it gets a root
	// certificate with the same name and key but without those constraints.
	if kind == pki.KindQdevice {
		if root, err = ca.QdeviceRoot(time.Now()); err != nil {
			return "", "", err
		}
	}
	record := newCertificateRecord(signed, by)
	record.Kind = kind
	record.Name = name
	if err := k.propose(ctx, record); err != nil {
		return "", "", err
	}
	return string(pki.EncodeCert(signed.Raw)), string(pki.EncodeCert(root.Raw)), nil
}

// IssueQnetdCertificate returns a new certificate with which this witness serves as a corosync
// quorum device. name is the common name that corosync-qdevice expects.
//
// The certificate is not stored. Every witness can sign another one while there is a quorum, and
// without a quorum a witness has no votes to give.
func (k *CertManager) IssueQnetdCertificate(name string) (*tls.Certificate, error) {
	ca, _, err := k.loadCA()
	if err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := ca.SignQnetd(name, key.Public(), time.Now())
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, nil
}

// recordInitialCertificates records the certificates that `witnessctl init` signed before there was
// a Raft log, which are those of the first admin and the first witnesses. file is the content of
// the CA key file, which also holds those certificates.
func (k *CertManager) recordInitialCertificates(ctx context.Context, file []byte, ca *pki.CA) error {
	certs, _ := pki.ParseCerts(file) // A file with only a key is valid.
	for _, cert := range certs {
		c := newCertificateRecord(cert, "witnessctl init")
		if cert.IsCA || c.Name == "" || cert.CheckSignatureFrom(ca.Cert) != nil {
			continue
		}
		isRecorded := func(other *membership.Certificate) bool {
			isSameWitness := c.Kind == pki.KindWitness && other.Kind == c.Kind && other.Name == c.Name
			return other.Serial == c.Serial || isSameWitness
		}
		if slices.ContainsFunc(k.Node.State().Certificates(), isRecorded) {
			continue
		}
		if err := k.propose(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
