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

// alertmanager sends alerts to one Alertmanager instance through its API v2. An Alertmanager
// forgets an alert that is not sent again, and does not share alerts with its peers. So instead of
// single notifications, it repeatedly gets all alerts, as it would from Prometheus.
type alertmanager struct {
	client         *webhook.Client
	url            *url.URL
	resendInterval time.Duration
	instances      int // instances is the number of instances that the receiver lists.

	mu        sync.Mutex
	inhibited map[uint64]inhibition // inhibited is indexed by the ID of a resolved alert.
}

const (
	// resolutionRepeats is how often a resolution is sent again. By default that takes 15 minutes,
	// as in Prometheus.
	resolutionRepeats = 15
	// silenceRetention is Alertmanager's default retention, after which it has forgotten whom it
	// notified.
	silenceRetention = 120 * time.Hour
	// minAlertLifetime is the minimum time for which an alert fires without being sent again, so
	// that a Raft election does not resolve it.
	minAlertLifetime = time.Minute
	postBatchSize    = 64
	maxInstances     = 9
)

// openAlertmanagers parses the settings of an Alertmanager receiver, and returns one target for
// each of its URLs.
func openAlertmanagers(o *receiverBuilder) (out []target) {
	addresses, resendInterval := "", time.Minute
	o.parseSettingsWithLogin(options.Fields{"url": &addresses, "resend_interval": &resendInterval})
	if resendInterval < time.Second || resendInterval > 3*time.Minute {
		o.Add("resend_interval: must be between 1s and 3m")
	}
	urls := splitList(addresses)
	if len(urls) == 0 || len(urls) > maxInstances {
		o.Add("url: must list 1 to %d URLs, separated by commas. Give one URL for each Alertmanager instance. "+
			"Example: http://am1:9093, http://am2:9093",
			maxInstances)
	}
	for _, text := range urls {
		u := o.parseURL("url", text)
		if strings.Contains(u.Path, "/api/v") {
			o.Add("url: the URL must not include the API path (/api/v2). Use the base URL, such as http://am1:9093")
		}
		out = append(out, &alertmanager{
			client:         &o.client,
			url:            u,
			resendInterval: resendInterval,
			instances:      len(urls),
			inhibited:      map[uint64]inhibition{},
		})
	}
	return out
}

// apiAlert is an alert in the Alertmanager API. The last three fields are only read, never posted.
type apiAlert struct {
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

// stageLabels returns the labels that identify one stage (an entry of the severity history) of an
// alert. A local alert, which a witness without a quorum sends by itself, has no label that differs
// between witnesses.
func stageLabels(m *message, s alert.Stage) map[string]string {
	name := "Quorate"
	for word := range strings.FieldsFuncSeq(s.Kind, func(r rune) bool { return r == '-' }) {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	out := map[string]string{
		"alertname":       name,
		"severity":        s.Severity,
		"kind":            s.Kind,
		"subject":         textutil.TruncateName(m.alert.RootCause),
		"witness_cluster": m.witnessCluster,
	}
	if !m.isLocal {
		maps.Copy(out, map[string]string{
			"cluster":  s.Cluster,
			"site":     s.Site,
			"tier":     s.Tier,
			"alert_id": fmt.Sprint(m.alert.ID),
			"stage":    fmt.Sprint(s.Notification),
		})
	}
	if m.alert.IsTest() || s.Kind == testKind {
		out["test"] = "true"
	} else if m.isOneShot {
		// Without this label, the resolution of the alert itself would resolve this one unseen.
		out["late"] = "true"
	}
	maps.DeleteFunc(out, func(_, value string) bool { return value == "" })
	return out
}

// alertmanagerAlerts returns one Alertmanager alert for each stage of the message. The alerts fire
// until ends.
func (m *message) alertmanagerAlerts(now, ends time.Time) (out []apiAlert) {
	annotations := map[string]string{"summary": m.title, "description": m.body, "witness": m.witness}
	if m.runbook != "" {
		annotations["runbook_url"] = m.runbook
	}
	for _, s := range m.stages {
		// The time of the stage may come from the clock of another leader, so it is capped.
		starts := time.UnixMilli(min(s.Wall, now.UnixMilli(), ends.UnixMilli()))
		labels := stageLabels(m, s)
		out = append(out, apiAlert{
			Labels:       labels,
			Annotations:  annotations,
			StartsAt:     starts.UTC(),
			EndsAt:       ends.UTC(),
			GeneratorURL: m.link,
		})
	}
	return out
}

// send posts a one-shot message, for which no resolution will follow. Alertmanager notifies no one
// of an alert that arrives already resolved, so the message fires for four resend intervals.
func (am *alertmanager) send(ctx context.Context, m *message) error {
	now := time.Now()
	return am.postAlerts(ctx, m.alertmanagerAlerts(now, now.Add(4*am.resendInterval)))
}

// syncAlerts posts all alerts of a receiver that are open or were resolved recently. all holds the
// receiver's alerts, oldest first. If s.isLocal is true, they are the no-quorum alerts that this
// witness keeps in memory, and not those in the Raft log.
//
// Alertmanager drops a resolution that arrives during a silence or an inhibition. A resolution is
// therefore repeated for a while, and for longer if it may have been muted.
func (am *alertmanager) syncAlerts(
	ctx context.Context, s sender, receiver string, all []*alert.Alert, confirmQuorum func(context.Context) bool,
) error {
	var out []apiAlert
	now := time.Now()
	expiresAt := now.Add(max(4*am.resendInterval, minAlertLifetime))
	active := sync.OnceValue(func() []apiAlert { return getList[apiAlert](ctx, am, "alerts") })
	silences := sync.OnceValue(func() []silence { return getList[silence](ctx, am, "silences") })
	if s.isLocal { // All local no-quorum alerts have the same labels, so only the newest is sent.
		all = all[max(0, len(all)-1):]
	}
	for _, a := range slices.Backward(all) {
		d := a.Delivery(receiver)
		resolvedAt := time.UnixMilli(a.ResolvedAt)
		// The notifications of an alert are numbered. One is pending if the last number that the
		// receiver accepted is lower than the last one that it is due to get.
		switch isPending := d.LastDelivered < d.LastDue; {
		case a.IsOpen() && !s.isLocal:
			out = append(out, s.buildMessage(a, d).alertmanagerAlerts(now, expiresAt)...)
		case a.IsOpen():
			// This witness has no quorum. Test the connection with an empty post first. Otherwise
			// the query for the active alerts could fail just before the route comes back, and the
			// missing response would be mistaken for the absence of a leader.
			if _, err := am.client.Do(ctx, newJSONPost(am.url.JoinPath("api/v2/alerts"), []apiAlert{})); err != nil {
				return err
			}
			replicated := filterReplicated(active(), s.witnessCluster)
			if am.hasLeaderPostedSince(replicated, s, a, now) {
				continue
			}
			// The alert stays open for a while after the quorum has returned. If another witness has
			// already resolved it in Alertmanager, repeating it would page the operators again.
			noQuorumAlerts := s.buildMessage(a, d).alertmanagerAlerts(now, expiresAt)
			if !isPending && !containsAnyAlert(active(), noQuorumAlerts) && confirmQuorum(ctx) {
				continue
			}
			out = append(noQuorumAlerts, extendAlerts(replicated, expiresAt)...)
		case isResolvedUndelivered(a, d), !isPending && d.FirstDeliveredAt == d.LastDeliveredAt:
			// The alert was resolved before the receiver got any notification. It is, or was, sent
			// as a single one-shot message instead; see send.
		case isPending || now.Sub(resolvedAt) < silenceRetention:
			repeatTime := resolutionRepeats * am.resendInterval
			stages := s.buildMessage(a, d).alertmanagerAlerts(now, resolvedAt)
			fresh := isPending || now.Sub(time.UnixMilli(d.LastDeliveredAt)) < repeatTime
			inhibited := am.wasInhibited(a.ID, stages, fresh, active, now)
			for _, stage := range stages {
				// Do not resolve a later no-quorum alert that fires with the same labels.
				firesAgain := func(other apiAlert) bool {
					return maps.Equal(other.Labels, stage.Labels) && other.StartsAt.After(resolvedAt)
				}
				if s.isLocal && slices.ContainsFunc(active(), firesAgain) {
					continue
				}
				mutesStage := func(candidate silence) bool {
					return candidate.mayHaveMutedResolution(&stage, repeatTime, now)
				}
				if fresh || inhibited || slices.ContainsFunc(silences(), mutesStage) {
					out = append(out, stage)
				}
			}
		}
	}
	return am.postAlerts(ctx, out)
}

// containsAnyAlert reports whether an alert in active has the same labels as an alert in wanted.
func containsAnyAlert(active, wanted []apiAlert) bool {
	return slices.ContainsFunc(active, func(a apiAlert) bool {
		return slices.ContainsFunc(wanted, func(w apiAlert) bool { return maps.Equal(a.Labels, w.Labels) })
	})
}

// filterReplicated returns the active alerts that the Raft leader of the named witness cluster
// keeps firing. It leaves out local, test and one-shot alerts.
func filterReplicated(active []apiAlert, witnessCluster string) []apiAlert {
	return slices.DeleteFunc(slices.Clone(active), func(o apiAlert) bool {
		isOneShot := o.Labels["test"] != "" || o.Labels["late"] != ""
		return o.Labels["witness_cluster"] != witnessCluster || o.Labels["alert_id"] == "" || isOneShot
	})
}

// extendAlerts returns the leader's alerts with a new expiry time, to keep them firing while there
// is no leader. Otherwise a lost quorum would resolve the alert for a cluster that is still down.
func extendAlerts(replicated []apiAlert, expiresAt time.Time) (out []apiAlert) {
	for _, o := range replicated {
		// Without this annotation, the alert no longer counts as proof that a leader exists.
		delete(o.Annotations, "witness")
		out = append(out, apiAlert{
			Labels:       o.Labels,
			Annotations:  o.Annotations,
			StartsAt:     o.StartsAt,
			EndsAt:       expiresAt.UTC(),
			GeneratorURL: o.GeneratorURL,
		})
	}
	return out
}

// hasLeaderPostedSince reports whether another witness has posted an alert recently, and after this
// witness lost quorum, which is when the local alert a began. A leader confirms its quorum before
// it posts. This witness is then merely isolated, and reporting that is up to the leader.
func (am *alertmanager) hasLeaderPostedSince(replicated []apiAlert, s sender, a *alert.Alert, now time.Time) bool {
	return slices.ContainsFunc(replicated, func(o apiAlert) bool {
		postedBy := o.Annotations["witness"]
		isFromOtherWitness := postedBy != "" && postedBy != s.witness
		isRecent := now.Sub(o.UpdatedAt) < 2*am.resendInterval+attemptTimeout
		return isFromOtherWitness && o.UpdatedAt.UnixMilli() > a.Since && isRecent
	})
}

// postAlerts posts the alerts in batches, and stops at the first error.
func (am *alertmanager) postAlerts(ctx context.Context, all []apiAlert) error {
	for batch := range slices.Chunk(all, postBatchSize) {
		if _, err := am.client.Do(ctx, newJSONPost(am.url.JoinPath("api/v2/alerts"), batch)); err != nil {
			return err
		}
	}
	return nil
}

// getList fetches a list from the Alertmanager API, and ignores errors. The list only refines what
// is posted, so a failure must not prevent the post.
func getList[T any](ctx context.Context, am *alertmanager, resource string) (out []T) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout/5)
	defer cancel()
	_, _ = am.client.Do(ctx, webhook.Request{
		Method:   http.MethodGet,
		URL:      am.url.JoinPath("api/v2", resource),
		Response: &out,
	})
	return out
}

// probe checks that the URL is an Alertmanager, and that the receiver lists as many instances as
// that Alertmanager's cluster has.
func (am *alertmanager) probe(ctx context.Context) error {
	var status struct {
		VersionInfo struct{ Version string }
		Cluster     struct{ Peers []struct{} }
	}
	request := webhook.Request{Method: http.MethodGet, URL: am.url.JoinPath("api/v2/status"), Response: &status}
	if _, err := am.client.Do(ctx, request); err != nil {
		return err
	}
	if status.VersionInfo.Version == "" {
		return &webhook.Failure{
			Text:  am.url.Host + " responded, but is not an Alertmanager. Check the URL",
			Final: true,
		}
	}
	if n := max(1, len(status.Cluster.Peers)); n != am.instances {
		return &webhook.Failure{
			Text: fmt.Sprintf("`url` lists %s, but the cluster of %s has %d. Notifications may be duplicated or "+
				"lost. In `url`, list every instance of that cluster, and no others",
				textutil.FormatCount(am.instances, "Alertmanager instance"), am.url.Host, n),
		}
	}
	return nil
}
