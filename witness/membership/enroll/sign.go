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

// JoinRequest is what a new witness sends. Its private key stays with it.
type JoinRequest struct {
	Secret  string `json:"secret" minLength:"32" maxLength:"64" doc:"secret from the invitation"`
	Name    string `json:"name" minLength:"1" maxLength:"63" doc:"name of the new witness; it must never have been used before"`
	Address string `json:"address" minLength:"1" maxLength:"255" doc:"IP address or host name of the new witness"`
	Peer    string `json:"peer" minLength:"1" maxLength:"255" doc:"address of the peer port, as host:port"`
	CSR     string `json:"request" maxLength:"10000" doc:"certificate signing request (PKCS#10) in PEM format"`
}

// JoinResponse makes somebody a witness.
type JoinResponse struct {
	Cluster   string   `json:"cluster"`
	Cert      string   `json:"cert" doc:"certificate of the new witness in PEM format"`
	CA        string   `json:"ca" doc:"CA certificate in PEM format"`
	GossipKey string   `json:"gossip,omitempty" doc:"key that encrypts gossip between the witnesses"`
	Servers   []string `json:"servers" doc:"URLs of the witnesses"`
}

// Invite lets one new witness in, once, and returns the token for it. Name and address may be empty.
func (k *CertManager) Invite(ctx context.Context, name, address string, ttl time.Duration, by membership.Inviter) (string, error) {
	ca, _, err := k.authority()
	if err != nil {
		return "", err
	}
	if name != "" {
		if err := pki.CheckName("name", name); err != nil {
			return "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
		}
	}
	if err := k.free(name, address); err != nil {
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

// Join signs the certificate of a new witness that has an invitation. A wrong
// one costs the log nothing. from is the address that it asks from.
func (k *CertManager) Join(ctx context.Context, j JoinRequest, from string) (JoinResponse, error) {
	out, err := k.join(ctx, j, from)
	if err == nil {
		return *out, nil
	}
	if k.OnJoinRejected != nil {
		k.OnJoinRejected(from, err)
	}
	return JoinResponse{}, err
}

func (k *CertManager) join(ctx context.Context, j JoinRequest, from string) (*JoinResponse, error) {
	key, err := pki.ParseCSRPublicKey([]byte(j.CSR))
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(der)
	cmd := membership.Enroll{Hash: pki.HashSecret(j.Secret), Name: j.Name, Peer: j.Peer, KeyFingerprint: hex.EncodeToString(sum[:]), From: from}
	before := k.Node.State()
	if err := before.CheckEnrollment(cmd); err != nil {
		return nil, err
	}
	if k.Membership.IsVoter(j.Name) {
		return nil, &entry.Error{Code: entry.CodeRefused, Rule: "join.name-taken", Msg: "witness " + j.Name + " already belongs to the witness cluster"}
	}
	if !strings.EqualFold(j.Address, j.Name) && k.Node.State().WasWitness(j.Address) { // it will be in the certificate
		return nil, &entry.Error{Code: entry.CodeRefused, Rule: "join.address", Msg: "the address " + j.Address + " cannot be used, because it is the name of another witness. Use an IP address"}
	}
	if err := cmp.Or(k.free(j.Name, j.Address), k.free(j.Name, j.Peer)); err != nil {
		return nil, err
	}
	ca, gossip, err := k.authority()
	if err != nil {
		return nil, err
	}
	if k.Identity != nil { // The file has the current key, which changes when a witness is removed.
		gossip = cmp.Or(k.gossipKey(), gossip)
	}
	// Signed first: what cannot be signed must not use the invitation up.
	cert, err := ca.SignWitness(j.Name, []string{j.Address}, key, k.witnessLife(), time.Now())
	if err != nil {
		return nil, &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	if _, err := k.Node.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	// Nobody gets a certificate that is not listed: it opens the peer port, whether its owner ever starts or not.
	if _, err := k.Node.Propose(ctx, record(cert, before.Invitation(cmd.Hash).By)); err != nil {
		return nil, err
	}
	return &JoinResponse{Cluster: ca.Cluster, Cert: string(pki.EncodeCert(cert.Raw)), CA: string(ca.PEM()), GossipKey: gossip}, nil
}

// free refuses the address of another member, also of one that is down: it may come back.
func (k *CertManager) free(name, address string) error {
	for memberName, peer := range k.Membership.Peers() {
		if memberName != name && address != "" && membership.CanonicalHost(peer) == membership.CanonicalHost(address) {
			return &entry.Error{Code: entry.CodeRefused, Rule: "join.address", Msg: fmt.Sprintf(
				"%s is already the address of witness %s. "+
					"Use another address, or first remove that witness with `witnessctl witness remove %[2]s`. "+
					"If you already have an invitation, you can use it for the next attempt", membership.CanonicalHost(peer), memberName)}
		}
	}
	return nil
}

// witnessLife is as long as this witness's own certificate is good for.
func (k *CertManager) witnessLife() time.Duration {
	if k.Identity == nil {
		return pki.WitnessCertLifetime
	}
	return pki.Lifetime(k.Identity.Current().Leaf)
}

// Issue signs the certificate of a client, or, of kind [pki.KindQdevice], that of a
// corosync cluster, and records it. Without a life it is good for as long as is usual.
func (k *CertManager) Issue(ctx context.Context, kind, name, request string, life time.Duration, by string) (cert, authority string, err error) {
	key, err := pki.ParseCSRPublicKey([]byte(request))
	if err != nil {
		return "", "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	ca, _, err := k.authority()
	if err != nil {
		return "", "", err
	}
	sign, usual := ca.SignPrincipal, pki.ClientCertLifetime
	if kind == pki.KindQdevice {
		sign, usual = ca.SignQdevice, pki.QdeviceCertLifetime
	}
	signed, err := sign(name, key, cmp.Or(life, usual), time.Now())
	if err != nil {
		return "", "", &entry.Error{Code: entry.CodeInvalid, Msg: err.Error()}
	}
	root := ca.Cert
	if kind == pki.KindQdevice {
		if root, err = ca.QdeviceRoot(time.Now()); err != nil {
			return "", "", err
		}
	}
	noted := record(signed, by)
	noted.Kind, noted.Name = kind, name
	if err := k.propose(ctx, noted); err != nil {
		return "", "", err
	}
	return string(pki.EncodeCert(signed.Raw)), string(pki.EncodeCert(root.Raw)), nil
}

// IssueQnetdCertificate returns a new certificate with which this witness is a quorum device, by the
// common name that corosync-qdevice asks for. It is not written down: every witness can
// sign another one as long as there is a majority, and without one it has no votes to give.
func (k *CertManager) IssueQnetdCertificate(name string) (*tls.Certificate, error) {
	ca, _, err := k.authority()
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

// recordFirst lists the certificates that were signed before there was a log, those of the
// first admin and witnesses. They stand in the file of the authority's key.
func (k *CertManager) recordFirst(ctx context.Context, file []byte, ca *pki.CA) error {
	certs, _ := pki.ParseCerts(file) // a key alone is fine
	for _, cert := range certs {
		c := record(cert, "witnessctl init")
		listed := func(o *membership.Certificate) bool {
			return o.Serial == c.Serial || c.Kind == pki.KindWitness && o.Kind == c.Kind && o.Name == c.Name
		}
		if cert.IsCA || c.Name == "" || cert.CheckSignatureFrom(ca.Cert) != nil || slices.ContainsFunc(k.Node.State().Certificates(), listed) {
			continue
		}
		if err := k.propose(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
