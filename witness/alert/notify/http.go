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

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// poster is the one sender for all that take a POST for each message.
type poster struct {
	client *webhook.Client
	url    *url.URL
	format func(*message) []webhook.Request
}

type object = map[string]any

func (o *opening) poster(u *url.URL, format func(*message) []webhook.Request) *poster {
	return &poster{&o.client, u, format}
}

func (p *poster) send(ctx context.Context, m *message) error { return p.do(ctx, p.format(m)) }

func (p *poster) do(ctx context.Context, requests []webhook.Request) error {
	for _, r := range requests {
		if _, err := p.client.Do(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// probe makes no request: any may start something.
func (p *poster) probe(ctx context.Context) error { return p.client.Probe(ctx, p.url) }

func tlsFor(c *webhook.Client, host string) *tls.Config {
	config := c.TLS.Clone()
	config.ServerName = host
	return config
}

func postJSON(to *url.URL, body any) webhook.Request {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // limits count bytes
	_ = encoder.Encode(body)     // of texts and numbers
	return webhook.Request{Method: http.MethodPost, URL: to, ContentType: "application/json", Body: out.Bytes()}
}

func openWebhook(o *opening) []target {
	var address string
	o.readLogin(options.Fields{"url": &address, "secret": &o.client.Secret})
	u := o.address("url", address)
	return []target{o.poster(u, func(m *message) []webhook.Request {
		kind, data := m.alert.NotificationType, object{"title": m.title, "text": m.body, "link": m.link, "witness": m.witness}
		if m.stage().Kind == testKind {
			kind = "test"
		} else {
			data["runbook"], data["alert"] = m.runbook, m.alert
			kind = textutil.Either(m.brief, "missed", kind)
		}
		return []webhook.Request{webhook.NewEventRequest(u, m.id, "/quorate/"+url.PathEscape(m.trio), "quorate.alert."+kind, m.key, data)}
	})}
}

// pagerDuty speaks the Events API v2. Each stage is an alert there: a second trigger with the same key pages nobody.
type pagerDuty struct {
	*poster
	routingKey string
}

func openPagerDuty(o *opening) []target {
	p, address := &pagerDuty{}, "https://events.pagerduty.com/v2/enqueue"
	o.read(options.Fields{"url": &address, "token": &p.routingKey})
	if len(p.routingKey) != 32 && !entry.IsSealed(p.routingKey) {
		o.Add("token: must be the 32-character integration key for the PagerDuty Events API v2")
	}
	p.poster = o.poster(o.address("url", address), func(m *message) (out []webhook.Request) {
		if s := m.stage(); m.alert.IsOpen() && m.lastPlace(s) && s.Notification == m.alert.Notification { // or it would not ring
			out = append(out, postJSON(p.url, p.event(m, s, "resolve")))
		}
		if !m.ends() {
			out = append(out, p.trigger(m))
		}
		if !m.alert.IsOpen() {
			out = append(out, p.each(m, "resolve")...)
		}
		return out
	})
	return []target{p}
}

// lastPlace says whether the next stage will replace one on the board. All of that place share a key: the others are forgotten.
func (m *message) lastPlace(s alert.Stage) bool {
	return !m.lone && slices.Index(m.alert.Stages, s) == alert.MaxStages-1
}

func (p *pagerDuty) event(m *message, s alert.Stage, action string) object {
	key := m.key + textutil.Either(m.lone, "", textutil.Either(m.lastPlace(s), "/last", fmt.Sprintf("/%d", s.Notification)))
	return object{"routing_key": p.routingKey, "event_action": action, "dedup_key": key}
}

func (p *pagerDuty) trigger(m *message) webhook.Request {
	s := m.stage()
	event, links := p.event(m, s, "trigger"), []object{{"href": m.link, "text": "Details"}}
	if m.runbook != "" {
		links = append(links, object{"href": m.runbook, "text": "Runbook"})
	}
	event["client"], event["client_url"], event["links"] = "Quorate", m.link, links
	event["payload"] = object{
		"summary": textutil.Truncate(m.title, 1024), "source": m.trio, "severity": s.Severity, "class": s.Kind, "component": textutil.TruncateName(m.alert.RootCause),
		"custom_details": object{"text": m.body, "witness": m.witness},
	}
	return postJSON(p.url, event)
}

// each is for all stages: one may have arrived whose answer did not, and a key that PagerDuty does not know does no harm.
func (p *pagerDuty) each(m *message, action string) (out []webhook.Request) {
	for _, s := range m.alert.Stages {
		out = append(out, postJSON(p.url, p.event(m, s, action)))
	}
	return out
}

// openChat opens a receiver whose URL is all that it takes to write there, and so is given as secret.
func openChat(format func(*message) object) func(*opening) []target {
	return func(o *opening) []target {
		var address string
		o.read(options.Fields{"secret": &address, "url": func(string) error {
			return errors.New("put the webhook URL in the `secret` setting, which is stored encrypted. Anyone who knows the URL can post messages")
		}})
		u := o.address("secret", address)
		return []target{o.poster(u, func(m *message) []webhook.Request { return []webhook.Request{postJSON(u, format(m))} })}
	}
}

var slackEscape = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// slack words a message for an incoming webhook. In plain_text nothing is markup, and no name can call a channel.
func slack(m *message) object {
	plain := func(text string, most int) object {
		return object{"type": "plain_text", "text": textutil.Truncate(slackEscape.Replace(text), most), "emoji": false}
	}
	links := "<" + slackEscape.Replace(m.link) + "|Details>"
	if m.runbook != "" {
		links += " · <" + slackEscape.Replace(m.runbook) + "|Runbook>"
	}
	return object{"text": slackEscape.Replace(m.title), "mrkdwn": false, "unfurl_links": false, "blocks": []object{
		{"type": "header", "text": plain(m.title, 150)},
		{"type": "section", "text": plain(m.body, 3000)},
		{"type": "context", "elements": []object{{"type": "mrkdwn", "text": links, "verbatim": true}}},
	}}
}

// teams words a message for a flow, as an Adaptive Card of at most 28 kB. A TextRun, unlike a TextBlock, knows no Markdown.
func teams(m *message) object {
	line := func(text, weight string) object {
		return object{"type": "RichTextBlock", "spacing": "Small", "inlines": []object{{"type": "TextRun", "text": text, "weight": weight}}}
	}
	body, actions := []object{line(m.title, "Bolder")}, []object{{"type": "Action.OpenUrl", "title": "Details", "url": m.link}}
	for text := range strings.SplitSeq(textutil.Truncate(m.body, 6000), "\n") {
		body = append(body, line(text, "Default"))
	}
	if m.runbook != "" {
		actions = append(actions, object{"type": "Action.OpenUrl", "title": "Runbook", "url": m.runbook})
	}
	return object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": object{
		"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.4", "body": body, "actions": actions,
	}}}}
}

var ntfyTopic = regexp.MustCompile(`^[-_A-Za-z0-9]{1,64}$`)

// openNtfy takes the URL of a topic: as secret where whoever knows the topic can read it.
func openNtfy(o *opening) []target {
	var address, secret string
	o.readLogin(options.Fields{"url": &address, "secret": &secret})
	setting := textutil.Either(secret == "", "url", "secret")
	u := o.address(setting, cmp.Or(secret, address))
	topic := strings.Trim(u.Path, "/")
	if u.Host != "" && !ntfyTopic.MatchString(topic) {
		o.Add("%s: must end with a topic of up to 64 letters, digits, - and _, such as https://ntfy.example.org/ops", setting)
	}
	if address != "" && secret != "" {
		o.Add("set either url or secret, not both. Each contains the URL of the ntfy topic, but `secret` is stored encrypted")
	}
	u.Path = "/" // only there JSON is read
	return []target{o.poster(u, func(m *message) []webhook.Request {
		priority := map[string]int{alert.Info: 2, alert.Warning: 3, alert.Critical: 5}[m.alert.Severity]
		if !m.alert.IsOpen() {
			priority = min(priority, 3)
		}
		body := object{"topic": topic, "title": textutil.Truncate(m.title, 250), "message": textutil.Truncate(m.body, 3000), "priority": priority, "click": m.link}
		if m.runbook != "" {
			body["actions"] = []object{{"action": "view", "label": "Runbook", "url": m.runbook}}
		}
		return []webhook.Request{postJSON(u, body)}
	})}
}
