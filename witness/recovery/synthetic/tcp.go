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
	s, err := ParseSettings(settings)
	if settings["address"] == "" && settings["port"] == "" {
		err = errors.Join(err, errors.New("set either `address` for a fixed HOST:PORT, or `port` to connect to the cluster's current primary"))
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

// RunStep does a check, and of a verify the recovery time.
func (t *TCP) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	m := LastPrimaryChange(t.Node.State(), w, t.Cluster)
	switch {
	case w.Step.Kind == recovery.StepCheck:
		return t.check(ctx, w, m)
	case !slices.Contains(w.Step.Checks, recovery.CheckLoss):
		return recovery.Outcome{OK: true, Text: "the data was not checked, because a tcp endpoint only opens connections"}
	}
	o, err := t.Measure(ctx, m)
	if err != nil {
		return EvaluateFindings(m.Execution, "RTO was not measured", []health.Finding{{Rule: RuleClient, Verdict: health.No, Text: err.Error()}})
	}
	if o.Unnoticed {
		return recovery.Outcome{OK: true, Text: "RTO was not measured, because no outage was seen (longest gap between connections: " + FormatSeconds(o.RecoveryTime) + "). " +
			"A proxy can hide an outage by accepting connections while the service is down. " +
			"If " + t.DescribeTarget() + " is a proxy, point the endpoint at the service itself"}
	}
	o.Caveat = "a tcp endpoint only opens connections and does not test writes"
	return recovery.Outcome{OK: true, Text: o.Describe(), Findings: o.CheckObjectives(m.Target.Objectives), Measurement: &o.Measurement}
}
