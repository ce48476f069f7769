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

// RPCMethod is the call by which one witness asks another for its signature.
const RPCMethod = "report.sign"

// ReportSigner has reports signed, and signs for one witness.
type ReportSigner struct {
	Node    witness.Node
	Version string
	Sign    func(text func(key string) []byte) (key, sig string) // with the audit key
}

// ask has no text in it: a witness signs nothing that it is handed.
type ask struct {
	Options Options `json:"wish"`
	SHA256  string  `json:"sha256"` // of what the one that asks has made
}

func (n *ReportSigner) make(s *witness.State, w Options) (report []byte, digest string, err error) {
	r, err := Build(s, w)
	if err == nil {
		report, err = json.Marshal(r)
	}
	return report, hexDigest(report), err
}

// HandleRPC answers [Method].
func (n *ReportSigner) HandleRPC(ctx context.Context, _ string, req []byte) ([]byte, error) {
	var a ask
	if json.Unmarshal(req, &a) != nil {
		return nil, entry.Errorf(entry.CodeInvalid, "another witness sent a malformed request to sign a report")
	}
	if err := n.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	s := n.Node.State()
	report, digest, err := n.make(s, a.Options)
	if err != nil {
		return nil, err
	}
	if digest != a.SHA256 {
		return nil, entry.Errorf(entry.CodeConflict, "this witness cannot sign the report, because its own version of the report differs. "+
			"The witnesses may run different Quorate versions")
	}
	for _, ev := range s.Events(a.Options.Head + 1) { // the state is today's, so the head has to be
		if ev.Kind == "report-note" || strings.HasPrefix(ev.Kind, "drill-") || s.Now.Sub(ev.At) > time.Minute {
			return nil, entry.Errorf(entry.CodeConflict, "cannot sign the report, because it is out of date. The audit log has newer entries than event %d. Try again", a.Options.Head)
		}
	}
	g := Signature{Version: plain(n.Version)}
	g.KeyID, g.Sig = n.Sign(func(string) []byte { return SignedMessage(g.Version, report) })
	return json.Marshal(g)
}

// Issue returns a report that every reachable witness has signed. It needs two signatures, unless there
// is only one witness. During an upgrade, only witnesses that produce the same HTML sign together.
func (n *ReportSigner) Issue(ctx context.Context, w Options) (out *Signed, err error) {
	for range 3 { // The state can change between two witnesses' reads.
		if err := n.Node.Barrier(ctx); err != nil {
			return nil, err
		}
		v := n.Node.View()
		w.Head = v.State.LastEventSeq()
		report, digest, failed := n.make(v.State, w)
		if failed != nil {
			return nil, failed
		}
		out = &Signed{Report: report}
		out.Signatures, err = n.collect(ctx, v, ask{w, digest}, report)
		if len(out.Signatures) >= max(1, min(2, len(v.Voters))) {
			return out, nil
		}
	}
	return nil, entry.Errorf(entry.CodeNoQuorum, "cannot issue the report, because fewer than two witnesses signed it. Check `witnessctl status` and try again. Cause: %v", err)
}

func (n *ReportSigner) collect(ctx context.Context, v witness.View, a ask, report []byte) ([]Signature, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	req, _ := json.Marshal(a) // texts and numbers
	names := slices.Sorted(slices.Values(v.Voters))
	all, faults := make([]Signature, len(names)), make([]error, len(names))
	var wg panics.Group
	for i, name := range names {
		wg.Go(func() {
			var g Signature
			raw, err := n.Node.Call(ctx, name, RPCMethod, req)
			if used := v.State.Signer(name).ActiveKey(); err == nil && used != nil && json.Unmarshal(raw, &g) == nil {
				g.Witness, g.PublicKey = name, used.PublicKey
			}
			if err == nil && !g.covers(report) {
				err = errors.New("its signature does not match its published audit key")
			}
			if err == nil {
				all[i] = g
			} else {
				faults[i] = fmt.Errorf("no valid signature from witness %s: %w", name, err)
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(all, func(g Signature) bool { return g.Sig == "" }), errors.Join(faults...)
}
