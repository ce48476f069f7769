package synthetic

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// TCP is the driver tcp, a client that only connects. A server accepts connections before it accepts
// writes, so the result is only a lower bound of the recovery time.
type TCP struct{ *Client }

// OpenTCP returns all faults of the settings at once, and touches nothing.
func OpenTCP(env Env, spec *recovery.EndpointSpec, settings map[string]string) (*TCP, error) {
	s, err := ReadSettings(settings)
	if settings["address"] == "" && settings["port"] == "" {
		err = errors.Join(err, errors.New("it needs an address (host:port), or the port at which the cluster's name serves"))
	}
	return &TCP{New(env, spec.Cluster, s, connector{}, "connects")}, err
}

type connector struct{}

func (connector) Close() {}

func (connector) Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *Attempt) error {
	conn, err := connect(ctx)
	if err == nil {
		a.Result, _ = Confirmed, conn.Close()
	}
	return err
}

// Do does a check, and of a verify the recovery time.
func (t *TCP) Do(ctx context.Context, w recovery.Work) recovery.Outcome {
	m := MoveOf(t.Node.State(), w, t.Cluster)
	switch {
	case w.Step.Kind == recovery.StepCheck:
		return t.check(ctx, w, m)
	case !slices.Contains(w.Step.Checks, recovery.CheckLoss):
		return recovery.Outcome{OK: true, Text: "not checked: a client that only connects sees no data"}
	}
	o, err := t.Measure(ctx, m)
	if err != nil {
		return Judge(m.Execution, "not measured", []health.Finding{{Rule: RuleClient, Verdict: health.No, Text: err.Error()}})
	}
	if o.Unseen {
		return recovery.Outcome{OK: true, Text: "no outage seen in gaps of up to " + Seconds(o.RecoveryTime) + ", so nothing is measured: if " + t.Through() + " is a proxy, it answers without the service; name the service itself"}
	}
	o.Caveat = "the client only connects and writes nothing"
	return recovery.Outcome{OK: true, Text: o.Sentence(), Findings: o.Against(m.Aim.Objectives), Measured: &o.Measurement}
}
