package report

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
)

// RPCMethod is the call with which one witness asks another to sign a report.
const RPCMethod = "report.sign"

// ReportSigner collects the signatures of all witnesses for a report, and signs reports for the
// local witness.
type ReportSigner struct {
	Node    witness.Node
	Version string
	// Sign signs with the witness's audit key. It calls text with the ID of the key to get the
	// message, and returns the ID and the signature.
	Sign func(text func(key string) []byte) (key, sig string)
}

// signRequest asks a witness to sign a report. It does not contain the report, because a witness
// signs only what it has built from its own state.
type signRequest struct {
	Options Options `json:"wish"`
	SHA256  string  `json:"sha256"` // SHA256 is the digest of the report that the requester has built.
}

// buildJSON builds a report from the state, and returns its JSON and the hexadecimal SHA-256 of
// that JSON.
func (n *ReportSigner) buildJSON(s *witness.State, options Options) (report []byte, digest string, err error) {
	r, err := Build(s, options)
	if err == nil {
		report, err = json.Marshal(r)
	}
	return report, hexDigest(report), err
}

// HandleRPC answers [RPCMethod]. It builds the requested report from this witness's current state,
// and returns a Signature as JSON. It refuses to sign if its report differs from the requester's,
// or if the report is out of date.
func (n *ReportSigner) HandleRPC(ctx context.Context, _ string, req []byte) ([]byte, error) {
	var request signRequest
	if json.Unmarshal(req, &request) != nil {
		return nil, entry.Errorf(entry.CodeInvalid, "the signing request was malformed. "+
			"Check that all witnesses run the same Quorate version")
	}
	if err := n.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	state := n.Node.State()
	report, digest, err := n.buildJSON(state, request.Options)
	if err != nil {
		return nil, err
	}
	if digest != request.SHA256 {
		return nil, entry.Errorf(entry.CodeConflict,
			"the witnesses generated different reports. Check that all witnesses run the same Quorate version")
	}
	// The report shows the current state, so its audit log head must be current too. Otherwise the
	// requester could backdate the report.
	for _, ev := range state.Events(request.Options.Head + 1) {
		affectsReports := ev.Kind == "report-note" || strings.HasPrefix(ev.Kind, "drill-")
		if affectsReports || state.Now.Sub(ev.At) > time.Minute {
			return nil, entry.Errorf(entry.CodeConflict,
				"the report is out of date, because it omits the audit events after event %d",
				request.Options.Head)
		}
	}
	signature := Signature{Version: sanitizeVersion(n.Version)}
	signature.KeyID, signature.Sig = n.Sign(func(string) []byte { return SignedMessage(signature.Version, report) })
	return json.Marshal(signature)
}

// Issue returns a report that every reachable witness has signed. It needs two signatures, unless
// there is only one witness. During an upgrade, only witnesses that produce the same HTML sign
// together.
func (n *ReportSigner) Issue(ctx context.Context, options Options) (out *Signed, err error) {
	for range 3 { // The state can change between two witnesses' reads.
		if err := n.Node.Barrier(ctx); err != nil {
			return nil, err
		}
		v := n.Node.View()
		options.Head = v.State.LastEventSeq()
		report, digest, buildErr := n.buildJSON(v.State, options)
		if buildErr != nil {
			return nil, buildErr
		}
		out = &Signed{Report: report}
		out.Signatures, err = n.collectSignatures(ctx, v, signRequest{options, digest}, report)
		if len(out.Signatures) >= max(1, min(2, len(v.Voters))) {
			return out, nil
		}
	}
	return nil, entry.Errorf(entry.CodeNoQuorum, "cannot issue the report, because fewer than two witnesses signed "+
		"it. Check `witnessctl status` and try again. %v", err)
}

// collectSignatures asks all voting witnesses in parallel to sign a report. It returns the
// signatures that verify against the witnesses' published audit keys, ordered by name, and the
// errors of the other witnesses.
func (n *ReportSigner) collectSignatures(
	ctx context.Context, v witness.View, request signRequest, report []byte,
) ([]Signature, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	req, _ := json.Marshal(request) // Strings and numbers always encode.
	names := slices.Sorted(slices.Values(v.Voters))
	signatures, errs := make([]Signature, len(names)), make([]error, len(names))
	var wg panics.Group
	for i, name := range names {
		wg.Go(func() {
			var signature Signature
			raw, err := n.Node.Call(ctx, name, RPCMethod, req)
			activeKey := v.State.Signer(name).ActiveKey()
			if err == nil && activeKey != nil {
				err = json.Unmarshal(raw, &signature)
				signature.Witness, signature.PublicKey = name, activeKey.PublicKey
			}
			if err == nil && !signature.isValidFor(report) {
				err = errors.New("the signature does not match the public key that is registered for that witness")
			}
			if errs[i] = err; err == nil {
				signatures[i] = signature
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(signatures, func(signature Signature) bool {
		return signature.Sig == ""
	}), joinSigningErrors(names, errs)
}

// joinSigningErrors combines the errors of the named witnesses into one line, and lists witnesses
// with the same error together. It returns nil if all errors are nil.
func joinSigningErrors(names []string, errs []error) error {
	witnesses := map[string][]string{}
	for i, err := range errs {
		if err != nil {
			witnesses[err.Error()] = append(witnesses[err.Error()], names[i])
		}
	}
	if len(witnesses) == 0 {
		return nil
	}
	var texts []string
	for cause, failed := range witnesses {
		texts = append(texts, fmt.Sprintf("No valid signature from %s: %s", strings.Join(failed, ", "), cause))
	}
	slices.Sort(texts)
	return errors.New(strings.Join(texts, ". "))
}
