package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"mime"
	"net"
	"net/mail"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

var update = flag.Bool("update", false, "rewrite testdata/messages.txt")

var w1 = sender{witnessCluster: "prod", witness: "w1", apiURL: "https://w1:7443", policy: &alert.Policy{}}

const noon = 1_800_014_400_000

// raisedAlert returns a newly raised alert for a condition, with the given changes applied.
func raisedAlert(c alert.Condition, changes ...func(*alert.Alert)) *alert.Alert {
	kind := alert.KindOf(c.Kind)
	c.IfIgnored = "it goes on"
	a := &alert.Alert{
		ID:               4711,
		Notification:     1,
		NotificationType: alert.NotificationRaised,
		Stages: []alert.Stage{
			{Kind: c.Kind, Severity: kind.Severity, Site: c.Site, Notification: 1, Wall: noon},
		},
		Assessment: alert.Assessment{
			RootCause:  c.Subject,
			Severity:   kind.Severity,
			Since:      noon - 3000,
			Conditions: []alert.Condition{c},
			Clusters:   c.Affects,
		},
	}
	for _, change := range changes {
		change(a)
	}
	return a
}

func resolveAlert(a *alert.Alert) {
	a.NotificationType = alert.NotificationResolved
	a.Notification = 2
	a.ResolvedAt = noon + 90_000
}

// examples has a receiver for each driver that sends one message at a time. All of their secrets
// contain "hush".
var examples = []alert.Receiver{
	newReceiver("", alert.DriverPagerDuty, "token", strings.Repeat("hush", 8)),
	newReceiver("", alert.DriverSlack, "secret", "https://slack/hush"),
	newReceiver("", alert.DriverTeams, "secret", "https://teams/hush"),
	newReceiver("", alert.DriverNtfy, "url", "https://ntfy/ops", "token", "hush"),
	newReceiver("", alert.DriverEmail, "url", "smtp://mx", "from", "Quorate <q@example.org>", "to",
		"a@example.org, b@example.org", "user", "q", "password", "hush"),
}

// formatForAllDrivers returns the body that each driver sends for a message.
func formatForAllDrivers(t *testing.T, m *message) map[string][]byte {
	out := map[string][]byte{
		alert.DriverAlertmanager: newJSONPost(nil,
			m.alertmanagerAlerts(time.UnixMilli(noon), time.UnixMilli(noon+240_000))).Body,
	}
	for _, r := range examples {
		switch target := must.Get(openTargets(r.Driver, r.Settings, nil))(t)[0].(type) {
		case *mailer:
			var text bytes.Buffer
			must.Get(target.composeMail(m, time.UnixMilli(noon)).WriteTo(&text))(t)
			out[r.Driver] = text.Bytes()
		case *pagerDuty:
			out[r.Driver] = target.format(m)[0].Body
		case *httpTarget:
			out[r.Driver] = target.format(m)[0].Body
		}
	}
	return out
}

func TestMessageText(t *testing.T) {
	site := alert.NewCondition(alert.SiteDown, "north", "site north is lost: nothing there answers")
	site.Site, site.Affects = "north", []string{"mail", "shop"}
	site.NextSteps = []api.Remedy{
		{Text: "once you have seen that it is off:", Command: "witnessctl fence confirm-off db1"},
	}
	shop := alert.NewCondition(alert.Failover, "shop", "pg1 is lost, pg2 takes over")
	shop.Cluster = "shop"
	first, told := alert.Delivery{LastDue: 1}, alert.Delivery{LastDue: 2, LastDelivered: 1}
	lone, linked := w1, w1
	lone.isLocal = true
	linked.policy = &alert.Policy{ExternalURL: "https://witness/", RunbookURL: "https://wiki/{kind}.html"}
	lost := w1.buildMessage(raisedAlert(site, func(a *alert.Alert) { a.Conditions = append(a.Conditions, shop) }),
		first)
	var got bytes.Buffer
	for _, m := range []*message{
		lost,
		w1.buildMessage(raisedAlert(site, resolveAlert), told),
		w1.buildMessage(raisedAlert(shop, resolveAlert), first),
		linked.buildMessage(raisedAlert(shop, func(a *alert.Alert) {
			a.Flapping = true
			a.Ack = &alert.Ack{Who: entry.Attribution{By: "anna"}, Wall: noon, Notification: 1}
		}), first),
		w1.buildMessage(raisedAlert(shop, func(a *alert.Alert) {
			a.RootCause, a.Clusters = "many/failover", []string{"mail", "shop"}
		}), first),
		w1.buildMessage(
			raisedAlert(alert.NewCondition(alert.AlertDrill, "pager", "drill pager asks for an acknowledgement")),
			first,
		),
		lone.buildMessage(raisedAlert(noQuorum[0]), first),
		w1.buildDigest([]*alert.Alert{
			raisedAlert(shop, resolveAlert),
			raisedAlert(site, resolveAlert, func(a *alert.Alert) { a.ID = 4800 }),
		}),
		w1.buildTestMessage(&alert.Receiver{Name: "pager"}, time.UnixMilli(noon)),
	} {
		fmt.Fprintf(&got, "== %s\n%s\n%s\n%s\n\n", m.id, m.title, m.body, m.linkLines())
	}
	all := formatForAllDrivers(t, lost)
	for _, driver := range alert.Drivers {
		if all[driver] != nil {
			fmt.Fprintf(&got, "== %s\n%s\n", driver, bytes.ReplaceAll(all[driver], []byte("\r"), nil))
		}
	}
	if *update {
		must.WriteFile(t, "testdata/messages.txt", got.Bytes())
	}
	must.Equal(t, got.String(), string(must.ReadFile(t, "testdata/messages.txt")),
		"run with -update to rewrite the file")
}

// hostileMessage returns a message of maximum length, whose names attempt to inject markup and
// headers.
func hostileMessage(filler string) *message {
	text := "<!channel> [a](http://evil) =?utf-8?q?x?= \r\nBcc: x@evil\r\n.\r\n\x1b[2J\xff" +
		strings.Repeat(filler, 2000)
	c := alert.NewCondition(alert.ClusterDown, text, "%s", text)
	c.NextSteps = slices.Repeat([]api.Remedy{{Text: text}}, 20)
	return w1.buildMessage(raisedAlert(c, func(a *alert.Alert) { a.Conditions = slices.Repeat(a.Conditions, 10) }),
		alert.Delivery{LastDue: 1})
}

// The limits are those that the services document.
func TestHostileNamesStayTextWithinLimits(t *testing.T) {
	for _, filler := range []string{"&", `"`, "🔥"} {
		all := formatForAllDrivers(t, hostileMessage(filler))
		var body struct {
			Payload        struct{ Summary string }
			Title, Message string
			Blocks         []struct{ Text struct{ Text string } }
		}
		for _, driver := range []string{alert.DriverPagerDuty, alert.DriverSlack, alert.DriverNtfy} {
			must.NoError(t, json.Unmarshal(all[driver], &body))
		}
		for text, most := range map[*string]int{
			&body.Payload.Summary:               1024,
			&body.Title:                         1000,
			&body.Message:                       4096,
			&body.Blocks[0].Text.Text:           150,
			&body.Blocks[1].Text.Text:           3000,
			new(string(all[alert.DriverTeams])): 28_000,
			new(string(all[alert.DriverNtfy])):  8192,
		} {
			must.Equal(t, *text != "" && len(*text) <= most, true, len(*text), most)
		}
		must.Equal(t, bytes.Contains(all[alert.DriverSlack], []byte("<!")), false)
		must.Equal(t, bytes.Contains(all[alert.DriverTeams], []byte(`"TextBlock"`)), false)
		must.Contain(t, body.Blocks[1].Text.Text, "alert ack 4711")

		header := must.Get(mail.ReadMessage(bytes.NewReader(all[alert.DriverEmail])))(t).Header
		must.Equal(t, len(header), 11)
		must.Contain(t, must.Get(new(mime.WordDecoder).DecodeHeader(header.Get("Subject")))(t), "utf-8?q?x?=")
		for line := range bytes.Lines(all[alert.DriverEmail]) {
			must.Equal(t, len(line) <= 1000, true, "RFC 5322, 2.1.1")
		}
	}
}

func TestEchoedRequestLeaksNoSecret(t *testing.T) {
	echo := func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(far, far) }()
		return near, nil
	}
	slack := must.Get(openTargets(alert.DriverSlack, map[string]string{"secret": "http://slack/hush"}, echo))(t)[0]
	err := slack.send(t.Context(), w1.buildTestMessage(&alert.Receiver{}, time.Now()))
	must.Equal(t, err == nil || strings.Contains(err.Error(), "hush"), false, err)
}

func TestAllSettingErrorsAreReported(t *testing.T) {
	for _, c := range []struct {
		faults int
		alert.Receiver
	}{
		{
			4,
			newReceiver("", alert.DriverAlertmanager, "url", "am1:9093,http://am2/api/v2", "resend_interval", "1h",
				"password", "hush"),
		},
		{1, newReceiver("", alert.DriverAlertmanager)},
		{2, newReceiver("", alert.DriverPagerDuty, "token", "hush", "url", "https://me:hush@pd")},
		{2, newReceiver("", alert.DriverSlack, "url", "https://slack/hush")},
		{1, newReceiver("", alert.DriverTeams, "secret", "hush")},
		{0, newReceiver("", alert.DriverTeams, "secret", "***", "ca_file", "/only/on/witnesses")},
		{0, newReceiver("", alert.DriverNtfy, "secret", entry.SealedPrefix+"1:x")},
		{2, newReceiver("", alert.DriverNtfy, "url", "https://ntfy/ops", "secret", "https://ntfy/hush/x")},
		{3, newReceiver("", alert.DriverWebhook, "token", "hush\n", "colour", "red")},
		{
			5,
			newReceiver("", alert.DriverEmail, "url", "mx:25", "ehlo", "a b",
				"user", "q", "password", "hush", "plaintext", "true"),
		},
	} {
		text := ""
		if err := ValidateReceiver(&c.Receiver, "***"); err != nil {
			text = err.Error()
		}
		if strings.Count(text, c.Driver+": ") != c.faults || strings.Contains(text, "hush") {
			t.Errorf("%v: %s", c.Receiver, text)
		}
	}
	must.Equal(t, len(drivers), len(alert.Drivers))
}

func TestSentStageIsKeptIfItsDeliveryIsRecordedLate(t *testing.T) {
	var b alert.State
	v := alert.Assessment{
		RootCause:  "cluster/shop",
		Severity:   alert.Warning,
		Conditions: []alert.Condition{slowCondition("shop")},
	}
	_, _ = b.ApplyRevision(
		alert.Revision{Assessment: v, NotificationType: alert.NotificationRaised, Receivers: []string{"a"}},
		alert.Timestamp{Index: 1, Wall: 1},
	)
	_, _ = b.ApplyRevision(alert.Revision{
		ID:               1,
		Version:          1,
		Assessment:       v,
		NotificationType: alert.NotificationWorsened,
		Receivers:        []string{"a"},
	}, alert.Timestamp{Index: 2, Wall: 2})
	a, _ := b.RecordDelivery(alert.Delivered{Alert: 1, Notification: 1, Receiver: "a"}, 3)
	must.Equal(t, len(stagesFor(a, a.Delivery("a"))), 2)
}

// A successful failover needs no action, but the host that it left powered off does.
func TestNextStepsComeFromTheWorstConditionWithSteps(t *testing.T) {
	left := alert.NewCondition(alert.Unprotected, "shop", "db1 is off")
	left.NextSteps = []api.Remedy{{Command: "witnessctl fence on db1"}}
	a := raisedAlert(alert.NewCondition(alert.Failover, "shop", "pg2 has taken over"), func(a *alert.Alert) {
		a.Conditions = append(a.Conditions, left)
	})
	must.Contain(t, w1.buildMessage(a, alert.Delivery{}).body, "db1 is off\nAction: $ witnessctl fence on db1")
	resolveAlert(a)
	must.Equal(t, strings.Contains(w1.buildMessage(a, alert.Delivery{}).body, "Action:"), false)
}

func TestDrillAlertTitleOmitsTheDrillNumber(t *testing.T) {
	m := w1.buildMessage(raisedAlert(alert.NewCondition(alert.AlertDrill, "230", "nothing is wrong")), alert.Delivery{})
	must.Equal(t, m.title, "[TEST, critical] test alert from a drill, nothing is wrong (prod)")
}
