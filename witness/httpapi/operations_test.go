package httpapi_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/zone"
)

// attributionRecorder implements every interface through which the API can change something, and
// records the attribution of each change.
type attributionRecorder struct {
	*memapi.Backend
	httpapi.Membership // Its read-only methods are never called.
	httpapi.CertIssuer
	mu   sync.Mutex
	seen []entry.Attribution
}

func (l *attributionRecorder) recordAttribution(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = append(l.seen, *cmp.Or(entry.AttributionFromContext(ctx), &entry.Attribution{}))
}

func (l *attributionRecorder) Propose(ctx context.Context, c entry.Command) (witness.Result, error) {
	l.recordAttribution(ctx)
	return l.Backend.Propose(ctx, c)
}

func (l *attributionRecorder) ChangeMembership(
	ctx context.Context, _ membership.Change,
) (membership.ChangeEvaluation, error) {
	l.recordAttribution(ctx)
	return membership.ChangeEvaluation{}, nil
}
func (l *attributionRecorder) TransferLeadership(context.Context, string) error { return nil }

func (l *attributionRecorder) Seal(_ context.Context, cfg *witness.Config) (*witness.Config, error) {
	return cfg, nil
}

func (l *attributionRecorder) Rotate(ctx context.Context, _ string) (uint64, error) {
	l.recordAttribution(ctx)
	return 1, nil
}

func (l *attributionRecorder) Invite(
	ctx context.Context, _, _ string, _ time.Duration, _ membership.Inviter,
) (string, error) {
	l.recordAttribution(ctx)
	return "token", nil
}

func (l *attributionRecorder) Issue(
	ctx context.Context, _, _, _ string, _ time.Duration, _ string,
) (string, string, error) {
	l.recordAttribution(ctx)
	return "", "", nil
}
func (l *attributionRecorder) WriteChunk(int64, []byte) error { return nil }

func (l *attributionRecorder) Install(ctx context.Context, _ string) (string, error) {
	l.recordAttribution(ctx)
	return "1.0.0", nil
}

var (
	everybody = []string{"admin", "approver", "fencer", "half", "operator", "viewer"}
	readers   = []string{"admin", "approver", "fencer", "operator", "viewer"}
	admins    = []string{"admin"}
)

// calls has a sample request for every operation, and the principals of newSecuredDemo that may
// send it.
var calls = map[string]struct {
	path, body string
	pass       []string // pass is nil if no authentication is needed.
}{
	"healthz":             {"/healthz", "", nil},
	"readyz":              {"/readyz", "", nil},
	"metrics":             {"/metrics", "", nil}, // The test uses no TLS.
	"status":              {"/v1/status", "", everybody},
	"list-witnesses":      {"/v1/witnesses", "", everybody},
	"drift":               {"/v1/drift", "", readers},
	"hardware":            {"/v1/hardware", "", readers},
	"put-update":          {"/v1/update", "x", admins},
	"get-appliance":       {"/v1/appliance", "", readers},
	"set-appliance":       {"/v1/appliance", `{"settings":{}}`, admins},
	"confirm-appliance":   {"/v1/appliance/confirm", `{"id":"x"}`, admins},
	"install-update":      {"/v1/update", "", admins},
	"add-witness":         {"/v1/witnesses", `{"name":"w4","peer":"x:1"}`, admins},
	"remove-witness":      {"/v1/witnesses/w4", "", admins},
	"backup-status":       {"/v1/backup", "", readers},
	"create-backup":       {"/v1/backup", "", admins},
	"replace-witness":     {"/v1/witnesses/w4/replace", `{"name":"w5","peer":"x:1"}`, admins},
	"set-vote":            {"/v1/witnesses/w4/vote", `{"vote":true}`, admins},
	"set-witness-address": {"/v1/witnesses/w4/address", `{"peer":"10.0.0.4:7400"}`, admins},
	"check-witnesses":     {"/v1/witnesses/check", "", readers},
	"topology":            {"/v1/topology", "", everybody},
	"move-leader":         {"/v1/leader", `{"to":"w2"}`, admins},
	"list-clusters":       {"/v1/clusters", "", everybody},
	"get-cluster":         {"/v1/clusters/demo", "", readers},
	"cluster-overview":    {"/v1/clusters/demo/overview", "", readers},
	"cluster-lag":         {"/v1/clusters/demo/lag", "", readers},
	"cluster-drift":       {"/v1/clusters/demo/drift", "", readers},
	"cluster-slots":       {"/v1/clusters/demo/slots", "", readers},
	"list-member-drift":   {"/v1/member-drift", "", everybody},
	"replication-traffic": {"/v1/replication-traffic", "", everybody},
	"report-member":       {"/v1/clusters/demo/member-config", `{"host":"db1","digest":"d"}`, admins},
	"explain-cluster":     {"/v1/clusters/demo/explain", "", readers},
	"cluster-history":     {"/v1/clusters/demo/history", "", readers},
	"get-run":             {"/v1/clusters/demo/runs/99999", "", readers},
	"list-runs":           {"/v1/runs", "", everybody},
	"switchover":          {"/v1/clusters/demo/switchover", `{"reason":"r"}`, []string{"admin", "operator"}},
	"prepare-cluster": {
		"/v1/clusters/demo/prepare",
		`{"state":"prepare","reason":"r"}`,
		[]string{"admin", "operator"},
	},
	"pause-cluster":   {"/v1/clusters/demo/pause", `{"reason":"r"}`, []string{"admin", "operator"}},
	"resume-cluster":  {"/v1/clusters/demo/resume", `{"reason":"r"}`, []string{"admin", "operator"}},
	"list-plans":      {"/v1/plans", "", everybody},
	"get-plan":        {"/v1/plans/demo", "", readers},
	"start-plan":      {"/v1/plans/demo/executions", `{"reason":"r"}`, []string{"admin", "operator"}},
	"list-executions": {"/v1/executions", "", everybody},
	"get-execution":   {"/v1/executions/99999", "", readers},
	"approve-execution": {
		"/v1/executions/99999/approve",
		`{"reason":"r","step":"gate"}`,
		[]string{"admin", "approver"},
	},
	"deny-execution": {
		"/v1/executions/99999/deny",
		`{"reason":"r","step":"gate"}`,
		[]string{"admin", "approver"},
	},
	"pause-execution":       {"/v1/executions/99999/pause", `{"reason":"r"}`, []string{"admin", "operator"}},
	"resume-execution":      {"/v1/executions/99999/resume", `{"reason":"r"}`, []string{"admin", "operator"}},
	"abort-execution":       {"/v1/executions/99999/abort", `{"reason":"r"}`, []string{"admin", "operator"}},
	"start-failback":        {"/v1/executions/99999/failback", `{"reason":"r"}`, []string{"admin", "operator"}},
	"cluster-role":          {"/v1/clusters/demo/role/primary", "", nil},
	"member-role":           {"/v1/clusters/demo/role/primary/pg1", "", nil},
	"list-fences":           {"/v1/fences", "", everybody},
	"get-fence":             {"/v1/fences/99999", "", readers},
	"follow-fence":          {"/v1/fences/99999/events", "", readers},
	"fence-history":         {"/v1/fences/history", "", everybody},
	"fence-test":            {"/v1/hosts/db1/fence-test", "", []string{"admin", "fencer", "operator"}},
	"fence":                 {"/v1/fences", `{"op":"off","host":"db3","reason":"r"}`, []string{"admin", "fencer"}},
	"report-sbd":            {"/v1/hosts/db1/sbd", `{}`, []string{"admin", "fencer"}},
	"confirm-off":           {"/v1/hosts/db2/confirm-off", `{"reason":"r"}`, []string{"admin", "fencer"}},
	"get-request":           {"/v1/requests/99999", "", readers},
	"list-requests":         {"/v1/requests", "", everybody},
	"cancel":                {"/v1/requests/99999/cancel", `{"reason":"r"}`, []string{"admin", "fencer"}},
	"problem":               {"/problems/refused", "", nil},
	"get-principal":         {"/v1/access/principals/viewer", "", readers},
	"approve":               {"/v1/requests/99999/approve", `{"reason":"r"}`, []string{"admin", "approver"}},
	"deny":                  {"/v1/requests/99999/deny", `{"reason":"r"}`, []string{"admin", "approver"}},
	"get-config":            {"/v1/config", "", readers},
	"put-config":            {"/v1/config?confirm=demo", "sites: [{name: new}]", admins},
	"patch-config":          {"/v1/config", "sites: [{name: new}]", admins},
	"delete-config":         {"/v1/config?name=cluster/demo&confirm=demo", "", admins},
	"validate-config":       {"/v1/config/validate", "sites: []", readers},
	"search-vms":            {"/v1/vm-search", `{"driver":"none","settings":[]}`, admins},
	"list-changes":          {"/v1/changes", "", readers},
	"get-change":            {"/v1/changes/99999", "", readers},
	"approve-change":        {"/v1/changes/99999/approve", `{"reason":"r"}`, []string{"admin", "approver"}},
	"reject-change":         {"/v1/changes/99999/reject", `{"reason":"r"}`, []string{"admin", "approver"}},
	"review-change":         {"/v1/changes/99999/review", `{"reason":"r"}`, []string{"admin", "approver"}},
	"get-secrets":           {"/v1/secrets", "", readers},
	"rotate-secrets":        {"/v1/secrets/rotate", `{"reason":"r"}`, admins},
	"list-events":           {"/v1/events", "", everybody},
	"follow-reads":          {"/v1/live?read=/v1/status", "", everybody},
	"follow-events":         {"/v1/events/stream", "", everybody},
	"audit":                 {"/v1/audit", "", everybody},
	"audit-keys":            {"/v1/audit/keys", "", everybody},
	"audit-export":          {"/v1/audit/export", "", readers},
	"acquire":               {"/v1/leases/demo/acquire", leaseCall, admins},
	"renew-all":             {"/v1/leases/renew", `{"calls":[{"lease":"demo",` + leaseCall[1:] + `]}`, admins},
	"renew":                 {"/v1/leases/demo/renew", leaseCall, admins},
	"release":               {"/v1/leases/demo/release", leaseCall, admins},
	"epoch-token":           {"/v1/clusters/demo/token?member=pg1&nonce=0123456789abcdef", "", admins},
	"list-tasks":            {"/v1/clusters/demo/tasks?host=db1", "", admins},
	"end-task":              {"/v1/clusters/demo/tasks/1/move", `{"host":"db1","text":"t"}`, admins},
	"list-zones":            {"/v1/dns", "", everybody},
	"show-zone":             {"/v1/dns/example.org", "", readers},
	"list-zone-keys":        {"/v1/zone-keys", "", everybody},
	"update-zone-key":       {"/v1/zone-keys/db.example.org", `{}`, admins},
	"propagation":           {"/v1/propagation", "", readers},
	"list-external-records": {"/v1/external-records", "", everybody},
	"list-baselines":        {"/v1/baselines", "", everybody},
	"list-checks":           {"/v1/checks", "", everybody},
	"get-routing":           {"/v1/routing", "", everybody},
	"check-routing":         {"/v1/routing/check", `{}`, everybody},
	"cluster-backups":       {"/v1/clusters/demo/backups", "", readers},
	"list-host-hardware":    {"/v1/hardware-health", "", everybody},
	"get-host-hardware":     {"/v1/hosts/db1/hardware", "", readers},
	"list-contracts":        {"/v1/contracts", "", readers},
	"report-backup":         {"/v1/clusters/demo/backups", `{"host":"db1"}`, admins},
	"report-storage":        {"/v1/checks/files/reports", `{"host":"db1","driver":"ceph","state":"unknown"}`, admins},
	"list-risks":            {"/v1/risks", "", everybody},
	"list-risk-history":     {"/v1/risks/history", "", readers},
	"list-services":         {"/v1/services", "", everybody},
	"get-service":           {"/v1/services/shop", "", everybody},
	"list-components":       {"/v1/whatif/components", "", everybody},
	"whatif":                {"/v1/whatif?lose=witness:w1", "", everybody},
	"list-drills":           {"/v1/drills", "", everybody},
	"overview":              {"/v1/overview", "", everybody},
	"list-incidents":        {"/v1/incidents", "", everybody},
	"replication-map":       {"/v1/replication-map", "", everybody},
	"round-trip-history":    {"/v1/round-trips", "", readers},
	"get-availability":      {"/v1/availability", "", everybody},
	"list-conditions":       {"/v1/conditions", "", everybody},
	"get-runbook":           {"/v1/runbooks/failover", "", nil},
	"list-alerts":           {"/v1/alerts", "", everybody},
	"get-alert":             {"/v1/alerts/99999", "", readers},
	"acknowledge-alert":     {"/v1/alerts/99999/acknowledge", `{}`, []string{"admin", "operator", "approver"}},
	"test-receiver":         {"/v1/receivers/pager/test", "", []string{"admin", "operator", "approver"}},
	"review-alerts":         {"/v1/alert-review", "", readers},
	"drill-history":         {"/v1/drills/history", "", readers},
	"run-drill":             {"/v1/drills/check/run", `{"reason":"r"}`, []string{"admin", "operator"}},
	"skip-drill":            {"/v1/drills/check/skip", `{"reason":"r"}`, []string{"admin", "operator"}},
	"get-report":            {"/v1/reports/1", "", readers},
	"list-service-reports":  {"/v1/service-reports", "", readers},
	"get-service-report":    {"/v1/service-reports/2027-03", "", readers},
	"get-year-report":       {"/v1/annual-reports/2027", "", readers},
	"add-note": {
		"/v1/reports/1/notes",
		`{"kind":"observation","text":"r"}`,
		[]string{"admin", "operator"},
	},
	"get-service-runbook":      {"/v1/services/shop/runbook", "", everybody},
	"download-service-runbook": {"/v1/services/shop/runbook/document", "", everybody},
	"sign-off-runbook": {
		"/v1/services/shop/runbook/sign-off",
		`{"revision":"0","reason":"r"}`,
		[]string{"admin", "approver"},
	},
	"list-pools":    {"/v1/pools", "", readers},
	"override-pool": {"/v1/pools/web", `{"state":"clear","reason":"r"}`, []string{"admin", "operator"}},
	"trace-name":    {"/v1/trace?name=a.test", "", readers},
	"qnetd":         {"/v1/qnetd", "", everybody},
	"list-access":   {"/v1/access", "", readers},
	"invite":        {"/v1/invites", `{}`, admins},
	"join": {
		"/v1/join",
		`{"secret":"00000000000000000000000000000000","name":"w9","address":"a","peer":"a:1","request":""}`,
		nil,
	},
	"issue-certificate":        {"/v1/certificates", `{"name":"admin","request":""}`, admins},
	"list-certificates":        {"/v1/certificates", "", readers},
	"whoami":                   {"/v1/access/me", "", everybody},
	"set-principal":            {"/v1/access/principals/eve", `{"kind":"user","roles":[{"role":"viewer"}]}`, admins},
	"delete-principal":         {"/v1/access/principals/half", "", admins},
	"create-token":             {"/v1/access/principals/viewer/tokens", `{}`, admins},
	"revoke-token":             {"/v1/access/tokens/none", "", admins},
	"create-break-glass-codes": {"/v1/access/break-glass", `{"count":1}`, admins},
	"break-glass":              {"/v1/access/break-glass/use", `{"code":"x","by":"anna","reason":"r"}`, nil},
	"get-session":              {"/v1/session", "", nil},
	"sign-in":                  {"/v1/session", `{"token":"x"}`, nil},
	"to-provider":              {"/v1/session/provider", "", nil},
	"from-provider":            {"/v1/session/callback", "", nil},
	"sign-out":                 {"/v1/session", "", nil},
	"review-access":            {"/v1/access/review", `{"principals":["viewer"],"reason":"r"}`, admins},
	"enforce-access":           {"/v1/access/enforce/none", `{"reason":"r"}`, admins},
}

const leaseCall = `{"member":"pg1","session":"0123456789","report":{}}`

// Each operation of the OpenAPI document admits exactly the expected roles. An operation that is
// missing from calls fails the test.
func TestEveryOperation(t *testing.T) {
	d, _ := newSecuredDemo(t)
	described := d.documentedOperations()
	var cancel func()
	d.ctx, cancel = context.WithCancel(t.Context())
	cancel() // Streams end at once, and nothing is changed.
	for route, id := range described {
		tc, known := calls[id]
		if !known {
			t.Errorf("%s (%s): add the operation and its permitted callers to the calls table", route, id)
			continue
		}
		for _, name := range append([]string{""}, everybody...) {
			res, body := d.doRequest(route[0], tc.path, tc.body, "Who", name)
			passed := res.StatusCode != http.StatusForbidden && res.StatusCode != http.StatusUnauthorized
			if want := tc.pass == nil || slices.Contains(tc.pass, name); passed != want {
				t.Errorf("%s as %q: %d %s", id, name, res.StatusCode, body)
			}
			if name == "" && tc.pass != nil && res.StatusCode != http.StatusUnauthorized {
				t.Errorf("%s without a name: %d", id, res.StatusCode)
			}
		}
	}
}

// Every operation except a GET records the principal, the named person, the reason and the ticket.
// The table lists the exceptions and their reasons.
func TestEveryChangeRecordsItsAuthor(t *testing.T) {
	reads := map[string]string{
		"validate-config":   "it only looks",
		"fence-test":        "it only looks",
		"search-vms":        "it changes nothing",
		"check-routing":     "it changes nothing",
		"test-receiver":     "it changes nothing",
		"epoch-token":       "it signs what is so",
		"acquire":           "the member is who",
		"renew-all":         "the member is who",
		"renew":             "the member is who",
		"release":           "the member is who",
		"report-sbd":        "the node is who",
		"end-task":          "the agent is who",
		"report-backup":     "it is not in the log",
		"report-storage":    "it is not in the log",
		"report-member":     "it is not in the log",
		"run-drill":         "it takes a world in which nothing is wrong; who is in the entry, as for start-plan",
		"create-backup":     "it only returns a copy to the caller",
		"confirm-appliance": "set-appliance is what counts",
		"put-update":        "install-update is what counts",
		"join":              "the join token records who invited the witness",
		"sign-in":           "it is not in the log",
		"sign-out":          "the session is who",
		"break-glass":       "who and why are required, and there is no principal yet",
	}
	d, authenticator := newSecuredDemo(t)
	l := &attributionRecorder{Backend: d.mem}
	d.rebuildAPI(httpapi.Options{
		Backend:       l,
		Authenticator: authenticator,
		Membership:    l,
		Secrets:       l,
		CertIssuer:    l,
		Updater:       l,
		Appliance:     &fakeAppliance{},
		NewZoneKey: func(name string, _ bool) (zone.AddZoneKey, error) {
			return zone.AddZoneKey{Key: zone.ZoneKey{Zone: name, ID: "1"}}, nil
		},
	})
	want := entry.Attribution{Principal: "admin", By: "Jörg Ann Lee", Reason: "kernel } update", Ticket: "CHG-4711"}
	for route, id := range d.documentedOperations() {
		tc, known := calls[id]
		// TestEveryOperation reports the unknown operations.
		if !known || route[0] == "GET" || reads[id] != "" {
			continue
		}
		fresh, _ := newSecuredDemo(t)
		l.Backend, l.seen = fresh.mem, nil
		if id == "cancel" { // A cancellation is proposed only for an existing request.
			order, _ := fresh.doRequest("POST", "/v1/fences", rebootBody, "Who", "admin")
			tc.path = order.Header.Get("Location") + "/cancel"
		}
		// Create an execution that has moved the cluster away from pg2.
		if strings.HasPrefix(tc.path, "/v1/executions/99999") {
			earlier := recovery.Execution{
				Mode:          recovery.ModePlanned,
				Who:           want,
				ConfigVersion: l.State().ConfigVersion,
				Targets:       []recovery.ClusterTarget{{Cluster: "demo", From: "pg2", Epoch: 1}},
			}
			fresh.mem.Do(t, recovery.StartCommand{Execution: earlier})
			tc.path = strings.Replace(tc.path, "99999", fmt.Sprint(l.State().Index), 1)
		}
		if id == "sign-off-runbook" {
			fresh.expectStatus(http.StatusOK, "PATCH", "/v1/config",
				"services: [{name: shop, depends_on: [cluster:demo]}]", "Who", "admin")
			tc.body = fresh.signOffBody("admin")
		}
		if id == "acknowledge-alert" {
			fresh.mem.Do(t, alert.Revision{
				NotificationType: alert.NotificationRaised,
				Assessment:       alert.Assessment{Severity: alert.Warning, Conditions: make([]alert.Condition, 1)},
			})
			tc.path = strings.Replace(tc.path, "99999", fmt.Sprint(l.State().Index), 1)
		}
		last := l.State().LastEventSeq()
		res, raw := d.doRequest(route[0], tc.path, tc.body, "Who", "admin",
			api.HeaderBy, want.By, api.HeaderReason, want.Reason, api.HeaderTicket, want.Ticket)
		if len(l.seen) == 0 || l.seen[0] != want {
			t.Errorf("%s is in the name of %+v: %d %s", id, l.seen, res.StatusCode, raw)
		}
		for _, ev := range l.State().Events(last + 1) {
			if ev.Attribution == nil || *ev.Attribution != want {
				t.Errorf("%s: the event %q is in the name of %+v", id, ev.Text(), ev.Attribution)
			}
		}
	}
}

// The file docs/reference/http-api.md must list every path, and every error code with its status.
func TestDocumentation(t *testing.T) {
	text := string(must.ReadFile(t, "../../docs/reference/http-api.md"))
	for route := range newDemo(t).documentedOperations() {
		if entry := route[0] + " " + route[1]; !strings.Contains(text, "`"+entry+"`") &&
			!strings.Contains(text, "`"+entry+"?") {
			t.Errorf("docs/reference/http-api.md does not list %s", entry)
		}
	}
	for _, code := range []entry.Code{
		entry.CodeInvalid, entry.CodeNotFound, entry.CodeConflict, entry.CodeRefused, entry.CodeLeaderKeyProtected,
		entry.CodeNoQuorum,
		entry.CodeUnconfirmed, entry.CodeInDoubt, entry.CodeExhausted, entry.CodeInternal,
	} {
		assertContains(t, text, fmt.Sprintf("| `%s` | %d |", code, httpapi.StatusForCode(code)))
	}
}
