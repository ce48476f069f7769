package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// httpTarget is the target for all drivers that send each message as HTTP POST requests.
type httpTarget struct {
	client *webhook.Client
	url    *url.URL
	// format builds the requests for a message.
	format func(*message) []webhook.Request
}

type jsonObject = map[string]any

func (o *receiverBuilder) newHTTPTarget(u *url.URL, format func(*message) []webhook.Request) *httpTarget {
	return &httpTarget{&o.client, u, format}
}

func (p *httpTarget) send(ctx context.Context, m *message) error {
	return p.sendRequests(ctx, p.format(m))
}

// sendRequests sends the requests in order, and stops at the first error.
func (p *httpTarget) sendRequests(ctx context.Context, requests []webhook.Request) error {
	for _, r := range requests {
		if _, err := p.client.Do(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// probe tests the connection without making an HTTP request, because any request could trigger an
// action at the receiver.
func (p *httpTarget) probe(ctx context.Context) error { return p.client.Probe(ctx, p.url) }

// tlsConfigFor returns a copy of the client's TLS configuration for the given server name.
func tlsConfigFor(c *webhook.Client, host string) *tls.Config {
	config := c.TLS.Clone()
	config.ServerName = host
	return config
}

// newJSONPost returns a POST request with body encoded as JSON.
func newJSONPost(to *url.URL, body any) webhook.Request {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // HTML escapes would waste space, and the receivers limit the size in bytes.
	_ = encoder.Encode(body)     // The body holds only strings and numbers, so encoding cannot fail.
	return webhook.Request{Method: http.MethodPost, URL: to, ContentType: "application/json", Body: out.Bytes()}
}

// openWebhook parses the settings of a webhook receiver. Its target sends each message as a
// CloudEvent of the type "quorate.alert." plus the notification type. That last part is "test" for
// a test message, and "missed" for an alert that was resolved before the receiver got any
// notification.
func openWebhook(o *receiverBuilder) []target {
	var address string
	o.parseSettingsWithLogin(options.Fields{"url": &address, "secret": &o.client.Secret})
	u := o.parseURL("url", address)
	return []target{o.newHTTPTarget(u, func(m *message) []webhook.Request {
		kind := m.alert.NotificationType
		data := jsonObject{"title": m.title, "text": m.body, "link": m.link, "witness": m.witness}
		if m.currentStage().Kind == testKind {
			kind = "test"
		} else {
			data["runbook"] = m.runbook
			data["alert"] = m.alert
			if m.isOneShot {
				kind = "missed"
			}
		}
		return []webhook.Request{
			webhook.NewEventRequest(u, m.id, "/quorate/"+url.PathEscape(m.witnessCluster), "quorate.alert."+kind, m.key,
				data),
		}
	})}
}

// pagerDuty is a target that uses the PagerDuty Events API v2. Each stage (an entry of an alert's
// severity history) is a separate PagerDuty alert, because a second trigger with the same key pages
// no one.
type pagerDuty struct {
	*httpTarget
	routingKey string
}

// openPagerDuty parses the settings of a PagerDuty receiver. For an open alert, its target triggers
// the current stage. For a resolved alert, it resolves all stages, after a trigger if the receiver
// never got one.
func openPagerDuty(o *receiverBuilder) []target {
	p, address := &pagerDuty{}, "https://events.pagerduty.com/v2/enqueue"
	o.parseSettings(options.Fields{"url": &address, "token": &p.routingKey})
	if len(p.routingKey) != 32 && !entry.IsSealed(p.routingKey) {
		o.Add("token: the token must have 32 characters. Use the integration key for the PagerDuty Events API v2")
	}
	p.httpTarget = o.newHTTPTarget(o.parseURL("url", address), func(m *message) (out []webhook.Request) {
		// A new stage in the last slot reuses the key of the stage that it replaced. That key must
		// be resolved first, or the trigger would page no one.
		s := m.currentStage()
		isNewStage := s.Notification == m.alert.Notification
		if m.alert.IsOpen() && m.isInLastStageSlot(s) && isNewStage {
			out = append(out, newJSONPost(p.url, p.newEvent(m, s, "resolve")))
		}
		if !m.isResolution() {
			out = append(out, p.triggerRequest(m))
		}
		if !m.alert.IsOpen() {
			out = append(out, p.requestsForAllStages(m, "resolve")...)
		}
		return out
	})
	return []target{p}
}

// isInLastStageSlot reports whether s is in the last slot of a replicated alert's severity history,
// where the next stage will replace it. All stages in that slot share one key, because the replaced
// ones are forgotten and could not be resolved.
func (m *message) isInLastStageSlot(s alert.Stage) bool {
	return !m.isLocal && slices.Index(m.alert.Stages, s) == alert.MaxStages-1
}

// newEvent returns a PagerDuty event with the given action, and with the deduplication key of one
// stage.
func (p *pagerDuty) newEvent(m *message, s alert.Stage, action string) jsonObject {
	key := m.key
	switch {
	case m.isLocal:
		// A local no-quorum alert has the same key on every witness, whatever its stage.
	case m.isInLastStageSlot(s):
		key += "/last"
	default:
		key += fmt.Sprintf("/%d", s.Notification)
	}
	return jsonObject{"routing_key": p.routingKey, "event_action": action, "dedup_key": key}
}

// triggerRequest returns the request that pages for the current stage of a message.
func (p *pagerDuty) triggerRequest(m *message) webhook.Request {
	s := m.currentStage()
	event, links := p.newEvent(m, s, "trigger"), []jsonObject{{"href": m.link, "text": "Details"}}
	if m.runbook != "" {
		links = append(links, jsonObject{"href": m.runbook, "text": "Runbook"})
	}
	event["client"] = "Quorate"
	event["client_url"] = m.link
	event["links"] = links
	event["payload"] = jsonObject{
		"summary":        textutil.Truncate(m.title, 1024),
		"source":         m.witnessCluster,
		"severity":       s.Severity,
		"class":          s.Kind,
		"component":      textutil.TruncateName(m.alert.RootCause),
		"custom_details": jsonObject{"text": m.body, "witness": m.witness},
	}
	return newJSONPost(p.url, event)
}

// requestsForAllStages returns a request with the given action for every stage of the alert. A
// trigger may have arrived although its response was lost, and a key that PagerDuty does not know
// does no harm.
func (p *pagerDuty) requestsForAllStages(m *message, action string) (out []webhook.Request) {
	for _, s := range m.alert.Stages {
		out = append(out, newJSONPost(p.url, p.newEvent(m, s, action)))
	}
	return out
}

// openChat returns the constructor for a chat driver that builds its JSON body with format. Anyone
// who knows the webhook URL can post to the chat, so the URL must be in the setting "secret".
func openChat(format func(*message) jsonObject) func(*receiverBuilder) []target {
	return func(o *receiverBuilder) []target {
		var address string
		o.parseSettings(options.Fields{"secret": &address, "url": func(string) error {
			return errors.New("this setting is not allowed, because anyone who knows the webhook URL can post " +
				"messages. Put the URL in the `secret` setting, which is stored encrypted")
		}})
		u := o.parseURL("secret", address)
		return []target{
			o.newHTTPTarget(u, func(m *message) []webhook.Request {
				return []webhook.Request{newJSONPost(u, format(m))}
			}),
		}
	}
}

var slackEscape = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// formatSlack formats a message for a Slack incoming webhook. It uses plain_text blocks, so that no
// name is treated as markup or can mention a channel.
func formatSlack(m *message) jsonObject {
	plain := func(text string, limit int) jsonObject {
		return jsonObject{
			"type":  "plain_text",
			"text":  textutil.Truncate(slackEscape.Replace(text), limit),
			"emoji": false,
		}
	}
	links := "<" + slackEscape.Replace(m.link) + "|Details>"
	if m.runbook != "" {
		links += " · <" + slackEscape.Replace(m.runbook) + "|Runbook>"
	}
	return jsonObject{
		"text":         slackEscape.Replace(m.title),
		"mrkdwn":       false,
		"unfurl_links": false,
		"blocks": []jsonObject{
			{"type": "header", "text": plain(m.title, 150)},
			{"type": "section", "text": plain(m.body, 3000)},
			{"type": "context", "elements": []jsonObject{{"type": "mrkdwn", "text": links, "verbatim": true}}},
		},
	}
}

// formatTeams formats a message for a Teams flow, as an Adaptive Card of at most 28 kB. It uses
// TextRun elements, which unlike TextBlock do not interpret Markdown.
func formatTeams(m *message) jsonObject {
	line := func(text, weight string) jsonObject {
		return jsonObject{
			"type":    "RichTextBlock",
			"spacing": "Small",
			"inlines": []jsonObject{{"type": "TextRun", "text": text, "weight": weight}},
		}
	}
	body, actions := []jsonObject{line(m.title, "Bolder")}, []jsonObject{
		{"type": "Action.OpenUrl", "title": "Details", "url": m.link},
	}
	for text := range strings.SplitSeq(textutil.Truncate(m.body, 6000), "\n") {
		body = append(body, line(text, "Default"))
	}
	if m.runbook != "" {
		actions = append(actions, jsonObject{"type": "Action.OpenUrl", "title": "Runbook", "url": m.runbook})
	}
	return jsonObject{
		"type": "message",
		"attachments": []jsonObject{{"contentType": "application/vnd.microsoft.card.adaptive", "content": jsonObject{
			"$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
			"type":    "AdaptiveCard",
			"version": "1.4",
			"body":    body,
			"actions": actions,
		}}},
	}
}

var ntfyTopic = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[-_A-Za-z0-9]{1,64}$`)
})

// openNtfy parses the settings of an ntfy receiver. The URL of the topic is in the setting "url",
// or in "secret" if anyone who knows the topic can read it.
func openNtfy(o *receiverBuilder) []target {
	var address, secret string
	o.parseSettingsWithLogin(options.Fields{"url": &address, "secret": &secret})
	setting := "url"
	if secret != "" {
		setting = "secret"
	}
	u := o.parseURL(setting, cmp.Or(secret, address))
	topic := strings.Trim(u.Path, "/")
	if u.Host != "" && !ntfyTopic().MatchString(topic) {
		o.Add("%s: the URL must end with the ntfy topic, as in https://ntfy.example.org/ops. A topic consists of up "+
			"to 64 letters, digits, '-' and '_'",
			setting)
	}
	if address != "" && secret != "" {
		o.Add("set either `url` or `secret`, not both. " +
			"Both settings accept the URL of the ntfy topic, but only `secret` is stored encrypted")
	}
	u.Path = "/" // The server accepts JSON only at its root path.
	return []target{o.newHTTPTarget(u, func(m *message) []webhook.Request {
		priority := map[string]int{alert.Info: 2, alert.Warning: 3, alert.Critical: 5}[m.alert.Severity]
		if !m.alert.IsOpen() {
			priority = min(priority, 3)
		}
		body := jsonObject{
			"topic":    topic,
			"title":    textutil.Truncate(m.title, 250),
			"message":  textutil.Truncate(m.body, 3000),
			"priority": priority,
			"click":    m.link,
		}
		if m.runbook != "" {
			body["actions"] = []jsonObject{{"action": "view", "label": "Runbook", "url": m.runbook}}
		}
		return []webhook.Request{newJSONPost(u, body)}
	})}
}
