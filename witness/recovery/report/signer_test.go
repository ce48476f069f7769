package report_test

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/recovery/report"
)

// nodeWithVoter has the voters w1, w2 and one more, whose response is fixed.
type nodeWithVoter struct {
	witness.Node
	voter    string
	response []byte
}

func (n nodeWithVoter) View() witness.View {
	v := n.Node.View()
	v.Voters = []string{"w1", "w2", n.voter}
	return v
}

func (n nodeWithVoter) Call(ctx context.Context, name, method string, req []byte) ([]byte, error) {
	if name == n.voter {
		return n.response, nil
	}
	return n.Node.Call(ctx, name, method, req)
}

// TestSignatureNeedsThePublishedKey checks that the name and the public key in a witness's response
// never replace the published ones. Each response repeats the valid signature of w1.
func TestSignatureNeedsThePublishedKey(t *testing.T) {
	r := newFixture(t)
	options := report.Options{Execution: r.executionID}
	signed, _ := r.issueReport(t, options)
	repeated := must.Get(json.Marshal(signed.Signatures[0]))(t)
	malformed := slices.Concat([]byte(`{"version":1,`), repeated[1:])
	for name, node := range map[string]nodeWithVoter{
		"another key":          {voter: "w3", response: repeated},
		"a malformed response": {voter: "w3", response: malformed},
		"no published key":     {voter: "w4", response: repeated},
	} {
		node.Node = r.Witness("w1")
		signer := report.ReportSigner{Node: node}
		if got := must.Get(signer.Issue(t.Context(), options))(t).Signatures; len(got) != 2 {
			t.Errorf("%s: the report has %d signatures, want 2", name, len(got))
		}
	}
}
