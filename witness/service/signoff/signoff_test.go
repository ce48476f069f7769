package signoff_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/signoff"
)

// configureServices replaces the services with the given number of services, named from s0.
func configureServices(l *memlog.Log, count int) {
	cfg := l.Config()
	cfg.Services = nil
	for i := range count {
		spec := service.Spec{Name: fmt.Sprint("s", i), DependsOn: []service.Component{"cluster:crm"}}
		cfg.Services = append(cfg.Services, spec)
	}
	l.MustApply(witness.Configure{Config: cfg})
}

// newSign returns a sign-off whose content has exactly the given size.
func newSign(name string, size int) signoff.Sign {
	settings := map[string]string{"owner": ""}
	content := signoff.Content{Subjects: []signoff.Subject{{Name: "service:" + name, Settings: settings}}}
	settings["owner"] = strings.Repeat("x", size-content.Size())
	who := entry.Attribution{By: "anna", Reason: "reviewed"}
	return signoff.Sign{Service: name, Revision: "r1", Who: who, Content: content}
}

func TestSignOffLastsAsLongAsItsService(t *testing.T) {
	l := memlog.NewTwoSites(t)
	l.ExpectRejected(newSign("s0", 100), "does not exist")
	configureServices(l, 2)
	l.ExpectRejected(signoff.Sign{Service: "s0", Who: entry.Attribution{By: "anna"}}, "--reason")
	l.MustApply(newSign("s0", 100), newSign("s1", 100))
	l.ExpectEvent("runbook-signed-off", "anna signed off the runbook of service s1")

	l.Restart()
	l.MustApply(l.RestoreCommand("w1"))
	must.Equal(t, l.State().Incarnation, 1)
	record := l.State().SignOffs.Latest("s1")
	must.Equal(t, record.Who.By, "anna")
	must.Equal(t, record.Content.Size(), 100)

	configureServices(l, 1)
	configureServices(l, 2)
	must.Equal(t, l.State().SignOffs.Latest("s1"), nil)
	must.Equal(t, l.State().SignOffs.Latest("s0").Revision, "r1")
}

func TestContentIsBounded(t *testing.T) {
	const fitting = signoff.MaxTotalBytes / signoff.MaxContentBytes
	l := memlog.NewTwoSites(t)
	configureServices(l, fitting+1)
	signAndMeasure := func(number, size int) int {
		name := fmt.Sprint("s", number)
		l.MustApply(newSign(name, size))
		return l.State().SignOffs.Latest(name).Content.Size()
	}
	must.Equal(t, signAndMeasure(0, signoff.MaxContentBytes+1), 0)
	for i := range fitting {
		must.Equal(t, signAndMeasure(i, signoff.MaxContentBytes), signoff.MaxContentBytes)
	}
	must.Equal(t, signAndMeasure(fitting, 100), 0)
	must.Equal(t, signAndMeasure(0, 100), 100, "a record that is replaced frees its space")
}
