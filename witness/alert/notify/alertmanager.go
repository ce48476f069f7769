package notify

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// alertmanager is one instance, by its API v2. It forgets what is not sent again, and shares no alert with its peers: so it
// gets no notices, but all that is on the board, again and again, as from Prometheus.
type alertmanager struct {
	client    *webhook.Client
	url       *url.URL
	resend    time.Duration
	instances int // of its receiver

	mu        sync.Mutex
	inhibited map[uint64]inhibition // by alert that has ended
}

const (
	tail         = 15              // times that an end is sent again: by default for 15 minutes, as by Prometheus
	silencesKept = 120 * time.Hour // Alertmanager's default retention: by then it has forgotten whom it told
	leastLife    = time.Minute     // of an alert that is not sent again: an election must not end it
	batch        = 64
	maxInstances = 9
)

func openAlertmanagers(o *opening) (out []target) {
	addresses, resend := "", time.Minute
	o.readLogin(options.Fields{"url": &addresses, "resend_interval": &resend})
	if resend < time.Second || resend > 3*time.Minute {
		o.Add("resend_interval: must be between 1s and 3m")
	}
	all := list(addresses)
	if len(all) == 0 || len(all) > maxInstances {
		o.Add("url: must list every Alertmanager instance (at most %d), such as http://am1:9093, http://am2:9093", maxInstances)
	}
	for _, text := range all {
		u := o.address("url", text)
		if strings.Contains(u.Path, "/api/v") {
			o.Add("url: must not include the API path (/api/v2). Use the base URL, such as http://am1:9093")
		}
		out = append(out, &alertmanager{client: &o.client, url: u, resend: resend, instances: len(all), inhibited: map[uint64]inhibition{}})
	}
	return out
}

// posted is an alert of the API. The last three fields are only read.
type posted struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`

	UpdatedAt   time.Time `json:"updatedAt,omitzero"`
	Fingerprint string    `json:"fingerprint,omitempty"`
	Status      struct {
		InhibitedBy []string `json:"inhibitedBy"`
	} `json:"status,omitzero"`
}

// labels identify a stage. That of a lone alert has none that differs between witnesses.
func labels(m *message, s alert.Stage) map[string]string {
	name := "Quorate"
	for word := range strings.FieldsFuncSeq(s.Kind, func(r rune) bool { return r == '-' }) {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	out := map[string]string{"alertname": name, "severity": s.Severity, "kind": s.Kind, "subject": textutil.TruncateName(m.alert.RootCause), "witness_cluster": m.trio}
	if !m.lone {
		maps.Copy(out, map[string]string{"cluster": s.Cluster, "site": s.Site, "tier": s.Tier, "alert_id": fmt.Sprint(m.alert.ID), "stage": fmt.Sprint(s.Notification)})
	}
	if m.alert.IsTest() || s.Kind == testKind {
		out["test"] = "true"
	} else if m.brief {
		out["late"] = "true" // or the end of the alert itself would end this one unseen
	}
	maps.DeleteFunc(out, func(_, value string) bool { return value == "" })
	return out
}

// alerts returns one for each stage of a message.
func (m *message) alerts(now, ends time.Time) (out []posted) {
	notes := map[string]string{"summary": m.title, "description": m.body, "witness": m.witness}
	if m.runbook != "" {
		notes["runbook_url"] = m.runbook
	}
	for _, s := range m.stages {
		starts := time.UnixMilli(min(s.Wall, now.UnixMilli(), ends.UnixMilli())) // it may be by the clock of another leader
		out = append(out, posted{Labels: labels(m, s), Annotations: notes, StartsAt: starts.UTC(), EndsAt: ends.UTC(), GeneratorURL: m.link})
	}
	return out
}

// send takes what is brief: Alertmanager says nothing of an alert that comes resolved, so it fires for a while.
func (am *alertmanager) send(ctx context.Context, m *message) error {
	now := time.Now()
	return am.post(ctx, m.alerts(now, now.Add(4*am.resend)))
}

// sync posts those of a receiver's alerts that are open or have ended lately.
func (am *alertmanager) sync(ctx context.Context, s sender, receiver string, all []*alert.Alert) error {
	var out []posted
	now := time.Now()
	life := now.Add(max(4*am.resend, leastLife))
	active := sync.OnceValue(func() []posted { return get[posted](ctx, am, "alerts") })
	silences := sync.OnceValue(func() []silence { return get[silence](ctx, am, "silences") })
	if s.lone { // all have the same labels
		all = all[max(0, len(all)-1):]
	}
	for _, a := range slices.Backward(all) {
		d, ended := a.Delivery(receiver), time.UnixMilli(a.ResolvedAt)
		switch owed := d.LastDelivered < d.LastDue; {
		case a.IsOpen() && !s.lone:
			out = append(out, s.word(a, d).alerts(now, life)...)
		case a.IsOpen():
			// A knock first: if the way opened between the question and the post, no answer would pass for no leader.
			if _, err := am.client.Do(ctx, postJSON(am.url.JoinPath("api/v2/alerts"), []posted{})); err != nil {
				return err
			}
			if logged := fromLog(active(), s.trio); !am.overruled(logged, s, a, now) {
				out = append(s.word(a, d).alerts(now, life), prolonged(logged, life)...)
			}
		case late(a, d), !owed && d.FirstDeliveredAt == d.LastDeliveredAt: // it goes as a brief message
		case owed || now.Sub(ended) < silencesKept:
			stages, fresh := s.word(a, d).alerts(now, ended), owed || now.Sub(time.UnixMilli(d.LastDeliveredAt)) < tail*am.resend
			inhibited := am.wasInhibited(a.ID, stages, fresh, active, now)
			for _, p := range stages {
				anew := s.lone && slices.ContainsFunc(active(), func(o posted) bool { return maps.Equal(o.Labels, p.Labels) && o.StartsAt.After(ended) })
				if !anew && (fresh || inhibited || slices.ContainsFunc(silences(), func(o silence) bool { return o.hid(&p, tail*am.resend, now) })) {
					out = append(out, p)
				}
			}
		}
	}
	return am.post(ctx, out)
}

// fromLog returns those of the active alerts that a leader keeps alive.
func fromLog(active []posted, trio string) []posted {
	return slices.DeleteFunc(slices.Clone(active), func(o posted) bool {
		return o.Labels["witness_cluster"] != trio || o.Labels["alert_id"] == "" || o.Labels["test"]+o.Labels["late"] != ""
	})
}

// prolonged keeps alerts alive while there is no leader: a cluster that is down is not mended by a lost majority.
func prolonged(logged []posted, life time.Time) (out []posted) {
	for _, o := range logged {
		delete(o.Annotations, "witness") // it proves no leader any more
		out = append(out, posted{Labels: o.Labels, Annotations: o.Annotations, StartsAt: o.StartsAt, EndsAt: life.UTC(), GeneratorURL: o.GeneratorURL})
	}
	return out
}

// overruled says whether a leader, which proves its majority before it sends, has sent an alert since this witness lost
// its own. This one is then merely cut off, and that is the leader's to tell.
func (am *alertmanager) overruled(logged []posted, s sender, a *alert.Alert, now time.Time) bool {
	return slices.ContainsFunc(logged, func(o posted) bool {
		by := o.Annotations["witness"]
		return by != "" && by != s.witness && o.UpdatedAt.UnixMilli() > a.Since && now.Sub(o.UpdatedAt) < 2*am.resend+attemptTime
	})
}

func (am *alertmanager) post(ctx context.Context, all []posted) error {
	for some := range slices.Chunk(all, batch) {
		if _, err := am.client.Do(ctx, postJSON(am.url.JoinPath("api/v2/alerts"), some)); err != nil {
			return err
		}
	}
	return nil
}

// get returns a list, or nothing: what it tells only refines what is posted, and must not keep that from being posted.
func get[T any](ctx context.Context, am *alertmanager, what string) (out []T) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime/5)
	defer cancel()
	_, _ = am.client.Do(ctx, webhook.Request{Method: http.MethodGet, URL: am.url.JoinPath("api/v2", what), Response: &out})
	return out
}

func (am *alertmanager) probe(ctx context.Context) error {
	var status struct {
		VersionInfo struct{ Version string }
		Cluster     struct{ Peers []struct{} }
	}
	if _, err := am.client.Do(ctx, webhook.Request{Method: http.MethodGet, URL: am.url.JoinPath("api/v2/status"), Response: &status}); err != nil {
		return err
	}
	if status.VersionInfo.Version == "" {
		return &webhook.Failure{Text: am.url.Host + " responded, but is not an Alertmanager. Check the URL", Final: true}
	}
	if n := max(1, len(status.Cluster.Peers)); n != am.instances {
		return &webhook.Failure{Text: fmt.Sprintf("notifications may be duplicated or lost. %s is in an Alertmanager cluster of size %d, but "+
			"the receiver's `url` lists %s. In `url`, list every instance of that Alertmanager cluster "+
			"and no other instance", am.url.Host, n, textutil.FormatCount(am.instances, "instance"))}
	}
	return nil
}
