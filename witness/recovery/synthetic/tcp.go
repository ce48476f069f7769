package synthetic

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
)

// TCP is the endpoint driver "tcp", a client that only connects. A server accepts connections
// before it accepts writes, so the result is only a lower bound of the recovery time.
type TCP struct{ *Client }

// OpenTCP returns the driver for an endpoint, and all validation errors of its settings at once. It
// connects to nothing.
func OpenTCP(env Env, spec *recovery.EndpointSpec, settings map[string]string) (*TCP, error) {
	s, err := ParseSettings(settings)
	if settings["address"] == "" && settings["port"] == "" {
		err = errors.Join(err, errors.New(
			"set either `address` or `port`. Use `address` to connect to a fixed HOST:PORT. "+
				"Use `port` to connect to the cluster's current primary",
		))
	}
	return &TCP{New(env, spec.Cluster, s, connector{}, "connects")}, err
}

// connector is a [Writer] that writes nothing. An attempt is confirmed if the connection opens.
type connector struct{}

func (connector) Close() {}

func (connector) Write(ctx context.Context, connect func(context.Context) (net.Conn, error), a *Attempt) error {
	conn, err := connect(ctx)
	if err == nil {
		a.Result = Confirmed
		_ = conn.Close()
	}
	return err
}

// RunStep runs a step of kind check or verify. A verify step measures only the recovery time, and
// does not fail if an objective is missed.
func (t *TCP) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	change := LastPrimaryChange(t.Node.State(), input, t.Cluster)
	switch {
	case input.Step.Kind == recovery.StepCheck:
		return t.runCheckStep(ctx, input, change)
	case !slices.Contains(input.Step.Checks, recovery.CheckLoss):
		return recovery.Outcome{
			OK:   true,
			Text: "the data was not checked, because `driver: tcp` tests only that the port is open",
		}
	}
	outage, err := t.Measure(ctx, change)
	if err != nil {
		return EvaluateFindings(change.Execution, "RTO was not measured, because too few test connections succeeded",
			[]health.Finding{
				{Rule: RuleClient, Verdict: health.No, Text: err.Error()},
			})
	}
	// No attempt failed or waited, so the recovery time is only the ordinary gap between two
	// attempts.
	if outage.Unnoticed {
		return recovery.Outcome{
			OK: true,
			Text: "RTO was not measured, because no outage was seen (longest gap between connections: " +
				FormatSeconds(outage.RecoveryTime) + "). " +
				"A proxy can hide an outage by accepting connections while the service is down. " +
				"If " + t.DescribeTarget() + " is a proxy, point the endpoint at the service itself",
		}
	}
	outage.Caveat = "`driver: tcp` tests only that the port is open, and sends no writes"
	return recovery.Outcome{
		OK:          true,
		Text:        outage.Describe(),
		Findings:    outage.CheckObjectives(change.Target.Objectives),
		Measurement: &outage.Measurement,
	}
}
