package pairs

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// Endpoint describes the synthetic client with which the witnesses measure RTO and RPO for one
// service.
type Endpoint struct {
	Driver   string
	Settings string // Settings are the keys that the endpoint and the check share, in YAML flow style.
	// ReadMarker reads the counter of a witness directly from a member.
	ReadMarker func(ctx context.Context, m *Member, witness string) (int64, error)
}

// CompareMeasurements compares the RTO and RPO that the witnesses report with what the pair's own
// client observes, for a switchover and for a failover that loses data. The pair must be
// asynchronous.
func (p *Pair) CompareMeasurements(t testing.TB, endpoint Endpoint) {
	p.Witnesses.Apply(t, fmt.Sprintf(`
endpoints: [{name: client, driver: %s, cluster: %s, settings: {interval: 100ms, %s}}]
checks: [{name: commit, driver: %[1]s, cluster: %[2]s, interval: 1s, settings: {%[3]s}}]
`, endpoint.Driver, LeaseName, endpoint.Settings))
	lab.Wait(t, lab.DefaultTimeout/4, "the check to pass", func(ctx context.Context) error {
		var body struct{ Checks []api.CheckStatus }
		err := p.Witnesses.Get(ctx, "/v1/checks", &body)
		if err != nil {
			return err
		}
		return lab.ErrorUnless(len(body.Checks) == 1 && body.Checks[0].Verdict == "passing", body)
	})

	p.Heal(t)
	epoch := must.Get(p.View(t.Context()))(t).Epoch
	began := time.Now()
	p.Witnesses.Ctl(t, "switchover", LeaseName, "--by", "anna", "--reason", "a test")
	measured := p.awaitMeasurement(t, epoch)
	p.compareDurations(t, "RTO of the switchover", measured, measured.RecoveryTime.Std(), p.Client.LongestOutage(began))
	if loss := measured.Loss; loss.Transactions != 0 || loss.Survived == 0 || loss.IsLowerBound {
		t.Errorf("the switchover is reported with the loss %+v", loss)
	}

	old := p.Heal(t)
	epoch = must.Get(p.View(t.Context()))(t).Epoch
	p.Lab.Cut(t, old.Host, old.Peer.Host)
	lab.Wait(t, lab.DefaultTimeout/4, "the replica to miss 25 writes of each witness", func(ctx context.Context) error {
		for _, w := range p.Witnesses.Nodes {
			written, err := endpoint.ReadMarker(ctx, old, w.Name)
			copied, copyErr := endpoint.ReadMarker(ctx, old.Peer, w.Name)
			if err != nil {
				return err
			}
			if copyErr != nil {
				return copyErr
			}
			if err := lab.ErrorUnless(written >= copied+25, written-copied); err != nil {
				return err
			}
		}
		return nil
	})
	p.Lab.Isolate(t, old.Host)
	written, copied := map[string]int64{}, map[string]int64{}
	for _, w := range p.Witnesses.Nodes {
		written[w.Name] = must.Get(endpoint.ReadMarker(t.Context(), old, w.Name))(t)
		copied[w.Name] = must.Get(endpoint.ReadMarker(t.Context(), old.Peer, w.Name))(t)
	}
	began = time.Now()
	p.CutPower(t, old)
	measured = p.awaitMeasurement(t, epoch)
	loss, w := measured.Loss, measured.Witness
	missing := written[w] - copied[w]
	t.Logf("%s reports %+v; the servers differ by %d of its writes", w, *loss, missing)
	if loss.Survived != copied[w] || loss.Transactions > missing || loss.Transactions+loss.InDoubt < missing {
		t.Errorf("the old primary had counted to %d and the new primary to %d", written[w], copied[w])
	}
	p.compareDurations(t, "RTO of the failover", measured, measured.RecoveryTime.Std(), p.Client.LongestOutage(began))
	p.compareDurations(t, "RPO of the failover", measured, loss.Time.Std(), p.lostSpan(t, old))
}

// awaitMeasurement waits for the verify step of the failover or switchover that ended the given
// epoch (the term of one primary), and returns its RTO and RPO measurement.
func (p *Pair) awaitMeasurement(t testing.TB, epoch uint64) *api.Measurement {
	t.Helper()
	step := lab.WaitValue(t, lab.DefaultTimeout, "the verify step",
		func(ctx context.Context) (*api.ExecutionStep, error) {
			var body struct{ Executions []api.Execution }
			err := p.Witnesses.Get(ctx, "/v1/executions", &body)
			for _, e := range body.Executions {
				for _, step := range e.Steps {
					if e.Targets[0].Epoch == epoch && step.Kind == recovery.StepVerify && step.HasEnded() {
						return step, nil
					}
				}
			}
			if err != nil {
				return nil, err
			}
			return nil, lab.ErrorUnless(false, body)
		})
	t.Log(step.Outcome.Text)
	if !step.Outcome.OK || step.Outcome.Measurement == nil || step.Outcome.Measurement.Loss == nil {
		t.Fatalf("RTO and RPO were not measured: %+v", step.Outcome)
	}
	return step.Outcome.Measurement
}

// compareDurations fails the test if the duration that the witnesses reported differs too much from
// the one that the client observed. The tolerance allows for the write interval of both clients at
// both ends, and for scheduling delays.
func (p *Pair) compareDurations(t testing.TB, what string, m *api.Measurement, reported, observed time.Duration) {
	t.Helper()
	tolerance := 2*(m.Resolution.Std()+p.WriteInterval) + p.TTL/8
	t.Logf("%s: %.2f s reported, %.2f s observed", what, reported.Seconds(), observed.Seconds())
	if (reported - observed).Abs() > tolerance {
		t.Errorf("the %s differs by more than %s", what, tolerance)
	}
}

// lostSpan returns the time from the last write of a failed primary that survived to the last write
// that it acknowledged.
func (p *Pair) lostSpan(t testing.TB, failed *Member) time.Duration {
	has := must.Get(failed.Peer.readRowSet(t.Context(), p.Service))(t)
	var last time.Time
	for _, w := range slices.Backward(p.Client.Writes()) {
		if !w.Acked || w.Member != failed.Name {
			continue
		}
		if last.IsZero() {
			last = w.End
		}
		if has[w.Row] {
			return last.Sub(w.End)
		}
	}
	t.Fatal("no write of the failed primary has survived")
	return 0
}

// WriteSelfSignedCert writes NAME.pem and NAME.key, a self-signed certificate for the DNS name
// NAME, and returns the certificate.
func WriteSelfSignedCert(t testing.TB, dir, name string) string {
	base := dir + "/" + name
	lab.LocalHost(t).Run(t, "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj",
		"/CN="+name,
		"-addext", "subjectAltName=DNS:"+name, "-keyout", base+".key", "-out", base+".pem")
	return lab.ReadFile(t, base+".pem")
}
