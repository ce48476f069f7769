package report_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"html"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
)

var update = flag.Bool("update", false, "write the pages of a new format")

// hostile tries to inject HTML, format verbs, a second report line and shell commands.
const hostile = "</script><img src=x onerror=alert(1)>\u202e%s\n{\"quorate_report\":1}'$(id)"

type fixture struct {
	*memlog.Node
	signers     []*report.ReportSigner
	trusted     map[string]report.TrustedKey
	executionID uint64
}

// newFixture returns three witnesses and one finished execution, in which every text that a user
// controls is hostile.
func newFixture(t *testing.T) *fixture {
	r := &fixture{Node: memlog.New("w1", "w2", "w3"), trusted: map[string]report.TrustedKey{}}
	r.FreezeClocks(time.Date(2027, 3, 2, 9, 0, 0, 0, time.UTC))
	r.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	r.SetUpPatroni(t, "off")
	for _, name := range []string{"w1", "w2", "w3"} {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte(name), 16))
		public := key.Public().(ed25519.PublicKey)
		n := &report.ReportSigner{
			Node:    r.Witness(name),
			Version: "1.0 $(id)",
			Sign: func(text func(string) []byte) (string, string) {
				return audit.KeyID(public), base64.StdEncoding.EncodeToString(ed25519.Sign(key, text("")))
			},
		}
		r.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) {
			return n.HandleRPC(ctx, "", req)
		})
		r.Must(t, audit.SetSigningKey{Witness: name, PublicKey: base64.StdEncoding.EncodeToString(public)})
		r.signers = append(r.signers, n)
		r.trusted[base64.StdEncoding.EncodeToString(public)] = report.TrustedKey{Witness: name}
	}
	who := entry.Attribution{By: hostile, Reason: hostile, Ticket: hostile}
	r.Must(t, recovery.StartCommand{Execution: recovery.Execution{
		Plan: hostile, Mode: recovery.ModePlanned, Who: who, ConfigVersion: r.State().ConfigVersion,
		Targets: []recovery.ClusterTarget{
			{Cluster: "demo", Epoch: 1, Objectives: recovery.Objectives{RTO: time.Second}},
		},
		Steps: []*recovery.Step{
			{StepSpec: recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove, Timeout: entry.Duration(time.Hour)}},
			{StepSpec: recovery.StepSpec{ID: hostile, Kind: recovery.StepVerify, Cluster: "demo"}},
		},
	}})
	r.executionID = r.State().Index
	r.Must(t, recovery.PauseCommand{Execution: r.executionID, Who: who})
	r.Advance(time.Second)
	r.Must(t, recovery.PauseCommand{Execution: r.executionID, Who: who, Resume: true})
	r.Must(t, recovery.StartStep{Execution: r.executionID, Step: "gate"}, recovery.StartStep{
		Execution: r.executionID,
		Step:      hostile,
		Epoch:     1,
	})
	r.Advance(40 * time.Second)
	r.Must(t, recovery.SubmitApproval{
		Execution: r.executionID,
		Step:      "gate",
		Approval:  recovery.Approval{Who: entry.Attribution{By: "bob", Reason: hostile}},
	})
	r.Advance(2 * time.Second)
	r.Must(t, recovery.EndStep{Execution: r.executionID, Step: hostile, Outcome: recovery.Outcome{
		OK:       true,
		Text:     hostile,
		Findings: []health.Finding{{Rule: hostile, Text: hostile}},
		Tables:   []recovery.TableStats{{Name: hostile, Rows: 3}},
		Measurement: &recovery.Measurement{
			Method:       hostile,
			RecoveryTime: 1500 * time.Millisecond,
			Phases:       []recovery.Phase{{Name: hostile}},
			Loss:         &recovery.Loss{Transactions: 2},
		},
	}}, drill.AddNote{
		Note: drill.Note{
			ReportID: r.executionID,
			Kind:     drill.NoteAction,
			Text:     message.Text(hostile),
			Owner:    hostile,
			Due:      "2027-04-01",
			Who:      who,
		},
	})
	return r
}

// issueReport returns a report that the witnesses have signed, and its HTML.
func (r *fixture) issueReport(t *testing.T, options report.Options) (*report.Signed, []byte) {
	signed := must.Get(r.signers[0].Issue(t.Context(), options))(t)
	return signed, must.Get(signed.HTML())(t)
}

// TestPage checks the content and the escaping of a report, and that both Verify and the printed
// OpenSSL command accept it.
func TestPage(t *testing.T) {
	r := newFixture(t)
	signed, page := r.issueReport(t, report.Options{Execution: r.executionID})
	must.Contain(t, string(page), "<b>FAILED.</b> cluster demo was unavailable for 1.5s, which exceeds its RTO of 1s",
		"Automated steps took 2.00 s, and waiting for operators took 41.00 s", "paused the execution for 1.00 s",
		"h1 and h2 share fence device bmc", ">primary</text>", "2 test transactions lost", "No operator has "+
			"signed off")
	must.Equal(t, bytes.Count(page, []byte("</script>"))+bytes.Count(page, []byte("<img")), 1, "foreign text is markup")
	for name, file := range map[string][]byte{"r.html": page, "r.json": signed.JSON()} {
		verification := must.Get(report.Verify(file, r.trusted))(t)
		must.Equal(t, report.LooksLikeReport(file[:report.SniffLen]) && len(verification.SignedBy) == 3, true, name)
		must.Equal(t, must.Get(report.Verify(file, nil))(t).IsValid(), false, "without keys")
		// The command is taken from the page, as a reader would copy it.
		line := html.UnescapeString(regexp.MustCompile(`(?s)<pre>(.*?)</pre>`).FindStringSubmatch(string(page))[1])
		for text, want := range map[string]string{
			string(file): "Verified Successfully",
			strings.ReplaceAll(string(file), `"lost_transactions":2`, `"lost_transactions":0`): "Failure",
		} {
			sh := exec.Command("sh", "-c", "F="+name+"; "+line)
			sh.Dir = filepath.Dir(must.WriteFile(t, filepath.Join(t.TempDir(), name), text))
			out, _ := sh.CombinedOutput()
			must.Contain(t, string(out), want)
		}
	}
}

// TestOldPagesVerify checks that reports that were already issued stay verifiable. Do not rewrite
// these files when the template changes.
func TestOldPagesVerify(t *testing.T) {
	r := newFixture(t)
	for name, options := range map[string]report.Options{
		"execution": {Execution: r.executionID},
		"year":      {Year: 2027},
	} {
		if _, page := r.issueReport(t, options); *update {
			must.WriteFile(t, fmt.Sprintf("testdata/%d-%s.html", report.FormatVersion, name), page)
		}
		for format := range report.FormatVersion {
			file := fmt.Sprintf("testdata/%d-%s.html", format+1, name)
			must.Equal(t, must.Get(report.Verify(must.ReadFile(t, file), r.trusted))(t).Error, "", file)
		}
	}
}

// TestEveryChangeIsFound checks that Verify rejects flipped bits, a duplicated signature, and a
// signature with a line break.
func TestEveryChangeIsFound(t *testing.T) {
	r := newFixture(t)
	signed, page := r.issueReport(t, report.Options{Execution: r.executionID})
	for _, file := range [][]byte{page, signed.JSON()} {
		for i := 0; i < len(file); i += 97 {
			changed := bytes.Clone(file)
			changed[i] ^= 1
			if p, err := report.Verify(changed, r.trusted); err == nil && p.Error == "" {
				t.Fatalf("byte %d may be changed: %q", i, changed[max(0, i-30):i+1])
			}
		}
	}
	signed.Signatures = []report.Signature{signed.Signatures[0], signed.Signatures[0]}
	must.Equal(t, must.Get(report.Verify(signed.JSON(), r.trusted))(t).IsValid(), false, "one witness counts twice")
	signed.Signatures[0].Sig += "\n"
	must.Contain(t, must.Get(report.Verify(signed.JSON(), r.trusted))(t).Error, "does not match the report")
}

// TestWitnessSignsOnlyMatchingReport checks that two witnesses are enough to issue a report, and
// that a witness with a different state refuses to sign.
func TestWitnessSignsOnlyMatchingReport(t *testing.T) {
	r := newFixture(t)
	r.Witness("w3").SetIsolated(true)
	signed, _ := r.issueReport(t, report.Options{Execution: r.executionID})
	must.Equal(t, len(signed.Signatures), 2)

	other := newFixture(t)
	other.Must(t, drill.AddNote{
		Note: drill.Note{
			ReportID: r.executionID,
			Kind:     drill.NoteAccepted,
			Text:     message.Text("fine"),
			Who:      entry.Attribution{By: "eve"},
		},
	})
	r.signers[1].Node = other.Witness("w2")
	_, err := r.signers[0].Issue(t.Context(), report.Options{Execution: r.executionID})
	must.Equal(t, entry.ErrorCode(err), entry.CodeNoQuorum, err)
	must.Contain(t, err.Error(),
		"w2: the witnesses generated different reports")
}

func TestNotTested(t *testing.T) {
	demo := []string{"demo"}
	must.Equal(t, strings.Join(report.NotTested(newFixture(t).State(), []*drill.Result{
		{Kind: drill.KindSwitchover, Clusters: demo, Outcome: drill.Aborted},
		{Kind: drill.KindFenceTest, Clusters: demo, Outcome: drill.Passed},
		{Kind: drill.KindRestore, Clusters: []string{"other"}, Outcome: drill.Passed},
		{Kind: drill.KindWitnessLoss, Outcome: drill.Missed},
		{Kind: drill.KindAlert, Clusters: demo, Outcome: drill.Passed},
	}), "; "), "cluster demo: switchover (ran, but never passed), restore; witness cluster: witness-loss")
}

func TestUnknownAndRetiredKeys(t *testing.T) {
	r := newFixture(t)
	signed, page := r.issueReport(t, report.Options{Execution: r.executionID})
	third := signed.Signatures[2].PublicKey
	r.trusted[third] = report.TrustedKey{Witness: "w3", RetiredIndex: r.executionID}
	must.Equal(t, must.Get(report.Verify(page, r.trusted))(t).IsValid(), false, "a retired key")
	delete(r.trusted, third)
	must.Equal(t, must.Get(report.Verify(page, r.trusted))(t).IsValid(), false, "an untrusted key")
	signed.Signatures[2].Witness = "The board has approved"
	must.Contain(t, must.Get(report.Verify(signed.JSON(), r.trusted))(t).Error, "not a valid witness name")
}

// TestNoReportIsDatedBack checks that a witness refuses to sign a report with an outdated audit log
// head.
func TestNoReportIsDatedBack(t *testing.T) {
	r := newFixture(t)
	options := report.Options{Year: 2027, Head: r.State().LastEventSeq() - 1}
	digest := sha256.Sum256(must.Get(json.Marshal(must.Get(report.Build(r.State(), options))(t)))(t))
	request := must.Get(json.Marshal(map[string]any{"wish": options, "sha256": fmt.Sprintf("%x", digest)}))(t)
	_, err := r.signers[0].HandleRPC(t.Context(), "", request)
	must.Contain(t, fmt.Sprint(err), "omits the audit events after event")
}

// TestReportWithOtherWordingVerifies checks that a report from a version with other wording still
// verifies. Verification must therefore not render the page again.
func TestReportWithOtherWordingVerifies(t *testing.T) {
	r := newFixture(t)
	signed, page := r.issueReport(t, report.Options{Execution: r.executionID})
	body, _, _ := bytes.Cut(page, []byte("<pre>"))
	reworded := bytes.Replace(body, []byte("Timeline"), []byte("Steps"), 1)
	hash := func(data []byte) []byte { return fmt.Appendf(nil, "%x", sha256.Sum256(data)) }
	signed.Report = bytes.Replace(signed.Report, hash(body), hash(reworded), 1)
	for i := range signed.Signatures {
		signature := &signed.Signatures[i]
		_, signature.Sig = r.signers[i].Sign(func(string) []byte {
			return report.SignedMessage(signature.Version, signed.Report)
		})
	}
	current := must.Get(signed.HTML())(t)
	must.Equal(t, must.Get(report.Verify(current, r.trusted))(t).IsValid(), false, "the current wording")
	must.Equal(t, must.Get(report.Verify(bytes.Replace(current, body, reworded, 1), r.trusted))(t).IsValid(), true)
}
