package metrics

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
)

func TestConditionsAreBounded(t *testing.T) {
	var all []alert.Condition
	for i := range 2 * maxConditions {
		all = append(all, alert.Condition{Kind: alert.UntestedDevice, Subject: fmt.Sprint(i), Severity: alert.Info})
	}
	backup := alert.Condition{Kind: alert.WitnessBackupStale, Subject: "witness-backup-stale", Severity: alert.Warning}
	reg := prometheus.NewRegistry()
	reg.MustRegister(NewConditionCollector(func() []alert.Condition { return append(all, backup, backup) }))
	families := must.Get(reg.Gather())(t)
	must.Equal(t, len(families[0].Metric), maxConditions)
	must.Contain(t, families[0].String(), `"witness-backup-stale"`)
	must.Equal(t, families[1].Metric[0].Gauge.GetValue()+families[1].Metric[1].Gauge.GetValue(), 2*maxConditions+2)
}
