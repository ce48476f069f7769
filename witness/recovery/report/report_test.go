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

const hostile = "</script><img src=x onerror=alert(1)>\u202e%s\n{\"quorate_report\":1}'$(id)"

type rig struct {
	*memlog.Node
	notaries []*report.ReportSigner
	trusted  map[string]report.TrustedKey
	id       uint64
}

// newRig has three witnesses and one execution that has ended, with hostile words wherever somebody has a say.
func newRig(t *testing.T) *rig {
	r := &rig{Node: memlog.New("w1", "w2", "w3"), trusted: map[string]report.TrustedKey{}}
	r.FreezeClocks(time.Date(2027, 3, 2, 9, 0, 0, 0, time.UTC))
	r.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	r.SetUpPatroni(t, "off")
	for _, name := range []string{"w1", "w2", "w3"} {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte(name), 16))
		public := key.Public().(ed25519.PublicKey)
		n := &report.ReportSigner{Node: r.Witness(name), Version: "1.0 $(id)", Sign: func(text func(string) []byte) (string, string) {
			return audit.KeyID(public), base64.StdEncoding.EncodeToString(ed25519.Sign(key, text("")))
		}}
		r.Witness(name).SetCallHandler(func(ctx context.Context, _ string, req []byte) ([]byte, error) { return n.HandleRPC(ctx, "", req) })
		r.Must(t, audit.SetSigningKey{Node: name, PublicKey: base64.StdEncoding.EncodeToString(public)})
		r.notaries, r.trusted[base64.StdEncoding.EncodeToString(public)] = append(r.notaries, n), report.TrustedKey{Witness: name}
	}
	who := entry.Attribution{By: hostile, Reason: hostile, Ticket: hostile}
	r.Must(t, recovery.StartCommand{Execution: recovery.Execution{
		Plan: hostile, Mode: recovery.ModePlanned, Who: who, ConfigVersion: r.State().ConfigVersion,
		Targets: []recovery.ClusterTarget{{Cluster: "demo", Epoch: 1, Objectives: recovery.Objectives{RTO: time.Second}}},
		Steps:   []*recovery.Step{{StepSpec: recovery.StepSpec{ID: "gate", Kind: recovery.StepApprove, Timeout: entry.Duration(time.Hour)}}, {StepSpec: recovery.StepSpec{ID: hostile, Kind: recovery.StepVerify, Cluster: "demo"}}},
	}})
	r.id = r.State().Index
	r.Must(t, recovery.PauseCommand{Execution: r.id, Who: who})
	r.Advance(time.Second)
	r.Must(t, recovery.PauseCommand{Execution: r.id, Who: who, Resume: true})
	r.Must(t, recovery.StartStep{Execution: r.id, Step: "gate"}, recovery.StartStep{Execution: r.id, Step: hostile, Epoch: 1})
	r.Advance(40 * time.Second)
	r.Must(t, recovery.SubmitApproval{Execution: r.id, Step: "gate", Approval: recovery.Approval{Who: entry.Attribution{By: "bob", Reason: hostile}}})
	r.Advance(2 * time.Second)
	r.Must(t, recovery.EndStep{Execution: r.id, Step: hostile, Outcome: recovery.Outcome{
		OK: true, Text: hostile, Findings: []health.Finding{{Rule: hostile, Text: hostile}}, Tables: []recovery.TableStats{{Name: hostile, Rows: 3}},
		Measurement: &recovery.Measurement{Method: hostile, RecoveryTime: 1500 * time.Millisecond, Phases: []recovery.Phase{{Name: hostile}}, Loss: &recovery.Loss{Transactions: 2}},
	}}, drill.AddNote{Note: drill.Note{ReportID: r.id, Kind: drill.NoteAction, Text: message.Text(hostile), Owner: hostile, Due: "2027-04-01", Who: who}})
	return r
}

func (r *rig) issue(t *testing.T, w report.Options) (*report.Signed, []byte) {
	signed := must.Get(r.notaries[0].Issue(t.Context(), w))(t)
	return signed, must.Get(signed.HTML())(t)
}

func TestPage(t *testing.T) {
	r := newRig(t)
	signed, page := r.issue(t, report.Options{Execution: r.id})
	must.Contain(t, string(page), "<b>FAILED.</b> demo was unavailable for 1.5s, which exceeds its RTO of 1s", "Automated steps took 2.00 s, and waiting for operators took 41.00 s", "paused the execution for 1.00 s", "bmc is also a fence device of h2", ">primary</text>", "2 transactions lost", "has not been accepted yet")
	must.Equal(t, bytes.Count(page, []byte("</script>"))+bytes.Count(page, []byte("<img")), 1, "foreign text is markup")
	for name, file := range map[string][]byte{"r.html": page, "r.json": signed.JSON()} {
		must.Equal(t, report.LooksLikeReport(file[:report.SniffLen]) && len(must.Get(report.Verify(file, r.trusted))(t).SignedBy) == 3, true, name)
		must.Equal(t, must.Get(report.Verify(file, nil))(t).IsValid(), false, "without keys")
		// The line as a reader of the page sees it.
		line := html.UnescapeString(regexp.MustCompile(`(?s)<pre>(.*?)</pre>`).FindStringSubmatch(string(page))[1])
		for text, want := range map[string]string{string(file): "Verified Successfully", strings.ReplaceAll(string(file), `"lost_transactions":2`, `"lost_transactions":0`): "Failure"} {
			sh := exec.Command("sh", "-c", "F="+name+"; "+line)
			sh.Dir = filepath.Dir(must.WriteFile(t, filepath.Join(t.TempDir(), name), text))
			out, _ := sh.CombinedOutput()
			must.Contain(t, string(out), want)
		}
	}
}

// Reports that were handed out must stay verifiable. Do not rewrite these files when the template changes.
func TestOldPagesVerify(t *testing.T) {
	r := newRig(t)
	for name, w := range map[string]report.Options{"execution": {Execution: r.id}, "year": {Year: 2027}} {
		if _, page := r.issue(t, w); *update {
			must.WriteFile(t, fmt.Sprintf("testdata/%d-%s.html", report.FormatVersion, name), page)
		}
		for format := range report.FormatVersion {
			file := fmt.Sprintf("testdata/%d-%s.html", format+1, name)
			must.Equal(t, must.Get(report.Verify(must.ReadFile(t, file), r.trusted))(t).Error, "", file)
		}
	}
}

func TestEveryChangeIsFound(t *testing.T) {
	r := newRig(t)
	signed, page := r.issue(t, report.Options{Execution: r.id})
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

func TestWitnessesSignOnlyTheirOwn(t *testing.T) {
	r := newRig(t)
	r.Witness("w3").SetIsolated(true)
	signed, _ := r.issue(t, report.Options{Execution: r.id})
	must.Equal(t, len(signed.Signatures), 2)

	other := newRig(t)
	other.Must(t, drill.AddNote{Note: drill.Note{ReportID: r.id, Kind: drill.NoteAccepted, Text: message.Text("fine"), Who: entry.Attribution{By: "eve"}}})
	r.notaries[1].Node = other.Witness("w2")
	_, err := r.notaries[0].Issue(t.Context(), report.Options{Execution: r.id})
	must.Equal(t, entry.ErrorCode(err), entry.CodeNoQuorum, err)
	must.Contain(t, err.Error(), "w2: this witness cannot sign the report, because its own version of the report differs")
}

func TestNotTested(t *testing.T) {
	demo := []string{"demo"}
	must.Equal(t, strings.Join(report.NotTested(newRig(t).State(), []*drill.Result{
		{Kind: drill.KindSwitchover, Clusters: demo, Outcome: drill.Aborted},
		{Kind: drill.KindFenceTest, Clusters: demo, Outcome: drill.Passed},
		{Kind: drill.KindRestore, Clusters: []string{"other"}, Outcome: drill.Passed},
		{Kind: drill.KindWitnessLoss, Outcome: drill.Missed},
		{Kind: drill.KindAlert, Clusters: demo, Outcome: drill.Passed},
	}), "; "), "cluster demo: switchover (ran, but never passed), restore; witness cluster: witness-loss")
}

func TestStrangersAndRetiredKeys(t *testing.T) {
	r := newRig(t)
	signed, page := r.issue(t, report.Options{Execution: r.id})
	third := signed.Signatures[2].PublicKey
	r.trusted[third] = report.TrustedKey{Witness: "w3", RetiredIndex: r.id}
	must.Equal(t, must.Get(report.Verify(page, r.trusted))(t).IsValid(), false, "a retired key")
	delete(r.trusted, third)
	must.Equal(t, must.Get(report.Verify(page, r.trusted))(t).IsValid(), false, "a stranger")
	signed.Signatures[2].Witness = "The board has approved"
	must.Contain(t, must.Get(report.Verify(signed.JSON(), r.trusted))(t).Error, "not a valid witness name")
}

func TestNoReportIsDatedBack(t *testing.T) {
	r := newRig(t)
	w := report.Options{Year: 2027, Head: r.State().LastEventSeq() - 1}
	digest := sha256.Sum256(must.Get(json.Marshal(must.Get(report.Build(r.State(), w))(t)))(t))
	_, err := r.notaries[0].HandleRPC(t.Context(), "", must.Get(json.Marshal(map[string]any{"wish": w, "sha256": fmt.Sprintf("%x", digest)}))(t))
	must.Contain(t, fmt.Sprint(err), "audit log has newer entries than event")
}

// A report from a version with other wording must verify, so verification must not render the page again.
func TestReportWithOtherWordingVerifies(t *testing.T) {
	r := newRig(t)
	signed, page := r.issue(t, report.Options{Execution: r.id})
	body, _, _ := bytes.Cut(page, []byte("<pre>"))
	reworded := bytes.Replace(body, []byte("Timeline"), []byte("Steps"), 1)
	hash := func(data []byte) []byte { return fmt.Appendf(nil, "%x", sha256.Sum256(data)) }
	signed.Report = bytes.Replace(signed.Report, hash(body), hash(reworded), 1)
	for i := range signed.Signatures {
		g := &signed.Signatures[i]
		_, g.Sig = r.notaries[i].Sign(func(string) []byte { return report.SignedMessage(g.Version, signed.Report) })
	}
	current := must.Get(signed.HTML())(t)
	must.Equal(t, must.Get(report.Verify(current, r.trusted))(t).IsValid(), false, "the current wording")
	must.Equal(t, must.Get(report.Verify(bytes.Replace(current, body, reworded, 1), r.trusted))(t).IsValid(), true)
}
