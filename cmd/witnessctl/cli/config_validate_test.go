package cli

import (
	"context"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/httpapi"
)

// reachableReceivers simulates alert receivers that accept every connection.
type reachableReceivers struct{ fakeReceivers }

func (reachableReceivers) Probe(context.Context, *alert.Receiver) (errs, doubts []string) {
	return nil, nil
}

func TestOnlineValidationReportsTheTestOfReceivers(t *testing.T) {
	const command = "config validate --online -f - < " +
		`receivers: [{name: mail, driver: email, settings: {url: "smtp://mx", from: q@a.org, to: o@a.org}}]`
	for want, receivers := range map[string]httpapi.ReceiverTester{
		"1 of 1 alert receiver passed the connection test": reachableReceivers{},
		"0 of 1 alert receiver passed the connection test": fakeReceivers{},
		"No alert receiver was tested.":                    nil,
	} {
		fx := newFixture(t, func(_ *fixture, o *httpapi.Options) { o.Receivers = receivers })
		must.Contain(t, fx.runCommand(command), want)
	}
}
