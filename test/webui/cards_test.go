//go:build integration

package webui

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// cardScript returns the text of the card for a site failure. The placeholders replace fields of the
// cluster, of the incident and of the shared state.
const cardScript = `(async () => {
	const [{h, render}, {Incident}, {store}] = await Promise.all(
		['lib/preact', 'components/incident', 'core/store'].map(name => import(location.origin + '/page/' + name + '.js')))
	const failover = {id: 1, kind: 'failover', state: 'completed', from: 'a', to: 'b'}
	const cluster = {name: 'db', kind: 'patroni', primary: 'b',
		health: {status: 'unprotected', cause: 'no-candidate', reason: 'a setting is unsafe'}, %s}
	const incident = {kind: 'site-down', site: 'north', title: 'Title', clusters: [cluster], clusters_total: 1,
		services: ['shop'], alerts: [], conditions: [], %s}
	const card = document.createElement('div'), saved = {...store}
	Object.assign(store, {isDisconnected: false, meta: {node: 'w1'}, %s})
	render(h(Incident, {incident, serviceStatuses: new Map([['shop', 'unprotected']])}), card)
	Object.assign(store, saved)
	return card.textContent
})()`

// cardCases has patterns that the text of a card must and must not match.
var cardCases = map[string]struct{ cluster, incident, store, want, unwanted string }{
	"failed replica": {
		cluster:  `no_replica_left: true`,
		want:     "no replica is left.*Still running.*no manual failover",
		unwanted: "unreplicated",
	},
	"fenced primary": {
		cluster: `run: failover, evidence: 'observed-off'`,
		want:    "a was fenced.*may have been lost.*copy.*systemd.mask.*Restore the power",
	},
	"assumed stop": {
		cluster:  `run: failover, evidence: 'assumed'`,
		want:     "only assumed.*split-brain.*block client connections.*Restore the power",
		unwanted: "was fenced",
	},
	"completed Galera failover":   {cluster: `run: failover, multi_primary: true`, unwanted: "(?i)unreplicated"},
	"completed corosync failover": {cluster: `run: failover, kind: 'corosync'`, want: "may have been lost"},
	"synchronous standby": {
		cluster: `run: failover, evidence: 'sync-replication'`, want: "a cannot commit alone", unwanted: "was fenced",
	},
	"blocked failover": {
		cluster: `health: {status: 'down', reason: 'site north is unreachable. Failover status: b is too far behind'}`,
		want:    "b is too far behind",
	},
	"paused with an expired lease": {
		cluster:  `unobserved: true, health: {status: 'unprotected', cause: 'paused', reason: 'db is paused'}`,
		want:     "cannot tell whether",
		unwanted: "no manual failover",
	},
	"unlisted clusters":  {incident: `clusters_total: 11`, unwanted: "Every affected cluster"},
	"lost connection":    {store: `isDisconnected: true`, unwanted: "Still running|no manual failover"},
	"ineligible replica": {want: "a setting is unsafe", unwanted: "no replica is left"},
	"switchover": {
		cluster:  `primary: '', run: {kind: 'switchover'}, health: {status: 'failover', cause: 'electing'}`,
		unwanted: "Failure detected|Wait for the failover",
	},
	"Galera": {
		cluster:  `multi_primary: true, run: {kind: 'failover'}, health: {status: 'failover', cause: 'fencing'}`,
		unwanted: "Fencing|Promote",
	},
	"corosync": {cluster: `kind: 'corosync'`, unwanted: "has a primary|replica"},
	"lost quorum": {
		incident: `kind: 'no-quorum', site: '',
			with_failsafe: {names: ['one'], total: 1}, without_failsafe: {names: ['two'], total: 3}`,
		want: "Clusters without failsafe mode.*two and 2 more.*Clusters with failsafe mode.*one",
	},
}

// TestCardWording checks that an incident card claims only what the witness has reported, in
// situations that TestIncidents does not cause.
func TestCardWording(t *testing.T) {
	t.Parallel()
	w := startStubWitness(t)
	b := startBrowser(t, lab.LocalHost(t), profile{})
	b.open(w.URL)
	b.waitForText("Overview")
	for name, test := range cardCases {
		text := mustEval[string](b, fmt.Sprintf(cardScript, test.cluster, test.incident, test.store))
		if !regexp.MustCompile("(?s)" + test.want).MatchString(text) {
			t.Errorf("%s: %q is missing in: %s", name, test.want, text)
		}
		if test.unwanted != "" && regexp.MustCompile(test.unwanted).MatchString(text) {
			t.Errorf("%s: %q is in: %s", name, test.unwanted, text)
		}
	}

	// The permission for one cluster is not enough to power off a host that another cluster shares.
	offers := mustEval[string](b, `import(location.origin + '/page/actions/cluster.js').then(({failoverButton}) =>
		[['h1'], ['h2']].map(can_fence => !!failoverButton({
			can_fence, paths: [{host: 'h1', status: 'tested'}], forecast: {outcome: 'failover', scenarios: []},
			cluster: {name: 'db', primary: 'a', primary_host: 'h1', policy: {}, health: {}, members: []},
		})).join())`)
	must.Equal(t, offers, "true,false")
}
