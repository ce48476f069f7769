package httpapi

import (
	"strings"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/manifest"
)

// operation is one call of the API: where it is, who may make it, and what answers it.
type operation struct {
	id, summary string // as the OpenAPI document has them
	route       string // method and path
	// may is what a caller needs: for what the input is about if that is [targeted], else for everything there is.
	may  access.Permission
	part bool // may is needed for anything only: the answer leaves out what its reader may not see
	open bool // nobody needs to be known. Without may, open or probe an operation is refused to everybody
	// probe marks the checks of load balancers, which know no secrets: they are
	// open unless the node's configuration says otherwise.
	probe bool
	// free is what has no budget, like a probe: a refusal would cost as much as the answer, and shut out whom it is for.
	free bool
	// urgent are the orders that end an outage, and what the fence agent reads for them. Each has a budget of its own.
	urgent  bool
	routine bool  // it comes every few seconds, and is not worth a line in the log
	order   bool  // it makes a request, and each of its errors says what effect that has
	live    bool  // a read that is a stream, or never the same twice: it is not watchable
	waits   bool  // a read that has a wait of its own, which holds unless a change is waited for
	kept    bool  // a read whose answer is long, and follows from clusters and hosts: see API.render
	maxBody int64 // bytes of the body, where it may have more than usual
	absent  error // the answer of a witness that does not have what it takes
	serve   handler
}

// changes says whether an operation may change something.
func (op *operation) changes() bool {
	return op.may != "" && op.may != access.PermissionRead && !strings.HasPrefix(op.route, "GET ")
}

// operations is the one table of the API, by the tags of the OpenAPI document;
// docs/reference/permissions.md has what comes of it.
func (a *API) operations() map[string][]operation {
	o := &a.opts
	alone := lacks(o.Membership == nil, entry.CodeNotFound, "this is a standalone witness, so witnesses cannot be added, changed or removed")
	noUpdates := lacks(o.Updater == nil, entry.CodeNotFound, "this witness is not an appliance. Upgrade its package instead (see docs/guides/maintenance.md)")
	noSettings := lacks(o.Appliance == nil, entry.CodeNotFound, "this witness is not an appliance. Configure the network and the time in its operating system")
	noBackups := lacks(o.Backups == nil, entry.CodeNotFound, "backups are not available on this witness")
	noIdentity := lacks(o.CertIssuer == nil, entry.CodeNotFound, "this witness cannot issue certificates or invitations, because it has no certificate itself. "+
		"See docs/guides/certificates.md")
	noChecks := lacks(o.Checker == nil, entry.CodeNotFound, "health checks are not available on this witness")
	noReports := lacks(o.SignedReport == nil, entry.CodeNotFound, "signed reports are not available on this witness")
	noSessions := lacks(o.Sessions == nil, entry.CodeNotFound, "sign-in is not available, because this witness does not authenticate clients")
	return map[string][]operation{
		"witnesses": {
			{id: "status", route: "GET /v1/status", may: access.PermissionRead, part: true, serve: reads(a.status), summary: "Get the status of the witnesses and the current problems"},
			{id: "overview", route: "GET /v1/overview", may: access.PermissionRead, part: true, serve: reads(a.overview), summary: "Get the overview: required actions, running operations and the health of all services"},
			{id: "list-witnesses", route: "GET /v1/witnesses", may: access.PermissionRead, part: true, serve: reads(a.listMembers), summary: "List the witnesses"},
			{id: "check-witnesses", route: "GET /v1/witnesses/check", may: access.PermissionRead, serve: reads(a.checkMembers), summary: "Check the witness placement for single points of failure"},
			{id: "topology", route: "GET /v1/topology", may: access.PermissionRead, part: true, serve: reads(a.getMap), summary: "Get the topology of sites, hosts, power and networks, with single points of failure"},
			{id: "add-witness", route: "POST /v1/witnesses", may: access.PermissionWitnesses, serve: answers(a.addMember), absent: alone, summary: "Add a witness"},
			{id: "remove-witness", route: "DELETE /v1/witnesses/{name}", may: access.PermissionWitnesses, serve: answers(a.removeMember), absent: alone, summary: "Remove a witness permanently"},
			{id: "replace-witness", route: "POST /v1/witnesses/{name}/replace", may: access.PermissionWitnesses, serve: answers(a.replaceMember), absent: alone, summary: "Replace a witness with a new witness"},
			{id: "set-witness-address", route: "POST /v1/witnesses/{name}/address", may: access.PermissionWitnesses, serve: answers(a.updateMember), absent: alone, summary: "Change the peer address of a witness"},
			{id: "set-vote", route: "POST /v1/witnesses/{name}/vote", may: access.PermissionWitnesses, serve: answers(a.setVote), absent: alone, summary: "Make a witness voting or non-voting"},
			{id: "move-leader", route: "POST /v1/leader", may: access.PermissionWitnesses, serve: answers(a.moveLeader), absent: alone, summary: "Transfer the Raft leadership to another witness"},
			{id: "drift", route: "GET /v1/drift", may: access.PermissionRead, serve: answers(a.drift), absent: lacks(o.Drift == nil, entry.CodeNotFound, "this is a standalone witness, so there are no other witnesses to compare"), summary: "List the configuration drift between the witnesses"},
			{id: "hardware", route: "GET /v1/hardware", may: access.PermissionRead, serve: answers(a.hardware), absent: lacks(o.Hardware == nil, entry.CodeNotFound, "hardware monitoring is not available on this witness"), summary: "Get the hardware status of this witness"},
			{id: "put-update", route: "PUT /v1/update", may: access.PermissionWitnesses, serve: answers(a.putUpdate), absent: noUpdates, maxBody: api.UpdateChunkSize + 1, summary: "Upload a chunk of an appliance update"},
			{id: "install-update", route: "POST /v1/update", may: access.PermissionWitnesses, serve: answers(a.installUpdate), absent: noUpdates, summary: "Verify and install the uploaded appliance update"},
			{id: "get-appliance", route: "GET /v1/appliance", may: access.PermissionRead, serve: answers(a.settings), absent: noSettings, summary: "Get the settings of this appliance"},
			{id: "set-appliance", route: "POST /v1/appliance", may: access.PermissionWitnesses, serve: answers(trial(a.changeSettings)), absent: noSettings, summary: "Apply new appliance settings, which are reverted unless they are confirmed"},
			{id: "confirm-appliance", route: "POST /v1/appliance/confirm", may: access.PermissionWitnesses, serve: answers(trial(a.confirmSettings)), absent: noSettings, summary: "Make new appliance settings permanent, provided that the witness is healthy"},
			{id: "backup-status", route: "GET /v1/backup", may: access.PermissionRead, serve: reads(a.backupStatus), absent: noBackups, summary: "Get the status of the backups on this witness"},
			{id: "create-backup", route: "POST /v1/backup", may: access.PermissionConfigure, serve: raw(a.makeBackup), absent: noBackups, summary: "Create a backup of the witness cluster, encrypted with the configured public keys"},
		},
		"clusters": {
			{id: "list-clusters", route: "GET /v1/clusters", may: access.PermissionRead, part: true, kept: true, serve: reads(a.listClusters), summary: "List the clusters and their primaries"},
			{id: "get-cluster", route: "GET /v1/clusters/{cluster}", may: access.PermissionRead, urgent: true, serve: reads(a.getCluster), summary: "Get a cluster"},
			{id: "cluster-overview", route: "GET /v1/clusters/{cluster}/overview", may: access.PermissionRead, serve: reads(a.clusterOverview), summary: "Get a cluster with its failover forecast, fence devices and DNS names"},
			{id: "cluster-lag", route: "GET /v1/clusters/{cluster}/lag", may: access.PermissionRead, serve: reads(a.clusterLag), absent: noChecks, summary: "Get the replication lag of a cluster in the last hour"},
			{id: "explain-cluster", route: "GET /v1/clusters/{cluster}/explain", may: access.PermissionRead, serve: reads(a.explainCluster), summary: "Explain the state of a cluster, with the result of every failover rule"},
			{id: "cluster-history", route: "GET /v1/clusters/{cluster}/history", may: access.PermissionRead, serve: reads(a.clusterHistory), summary: "List the failovers and switchovers of a cluster, with their phases"},
			{id: "get-run", route: "GET /v1/clusters/{cluster}/runs/{run}", may: access.PermissionRead, serve: reads(a.getRun), summary: "Get a failover or switchover, with its phases, rules and events"},
			{id: "list-runs", route: "GET /v1/runs", may: access.PermissionRead, part: true, serve: reads(a.listRuns), summary: "List the latest failovers and switchovers of all clusters"},
			{id: "switchover", route: "POST /v1/clusters/{cluster}/switchover", may: access.PermissionSwitchover, urgent: true, order: true, serve: raw(a.switchover), summary: "Switch a cluster over to another member"},
			{id: "pause-cluster", route: "POST /v1/clusters/{cluster}/pause", may: access.PermissionSwitchover, serve: answers(a.setMaintenance(true)), summary: "Put a lease cluster into maintenance mode"},
			{id: "resume-cluster", route: "POST /v1/clusters/{cluster}/resume", may: access.PermissionSwitchover, urgent: true, serve: answers(a.setMaintenance(false)), summary: "Take a lease cluster out of maintenance mode"},
			{id: "epoch-token", route: "GET /v1/clusters/{cluster}/token", may: access.PermissionKeys, live: true, serve: answers(a.epochToken), absent: lacks(o.Sign == nil, entry.CodeInvalid, "this witness cannot sign epoch tokens"), summary: "Get a signed token that names the current primary and its epoch"},
			{id: "list-tasks", route: "GET /v1/clusters/{cluster}/tasks", may: access.PermissionKeys, urgent: true, routine: true, serve: reads(a.listTasks), summary: "List the recovery plan steps that the agent on a host must run now"},
			{id: "end-task", route: "POST /v1/clusters/{cluster}/tasks/{execution}/{step}", may: access.PermissionKeys, urgent: true, serve: answers(a.endTask), summary: "Report the result of a plan step from an agent"},
			{id: "qnetd", route: "GET /v1/qnetd", may: access.PermissionRead, part: true, serve: reads(a.qnetd), summary: "Get the clients and votes of the corosync quorum device"},
		},
		"plans": { // each asks for its permission again, for all clusters of the plan
			{id: "list-plans", route: "GET /v1/plans", may: access.PermissionRead, part: true, serve: reads(a.listPlans), summary: "List the recovery plans, including the plan that Quorate generates for each cluster"},
			{id: "get-plan", route: "GET /v1/plans/{plan}", may: access.PermissionRead, part: true, serve: reads(a.getPlan), summary: "Get a recovery plan with its steps"},
			{id: "start-plan", route: "POST /v1/plans/{plan}/executions", may: access.PermissionSwitchover, part: true, urgent: true, serve: raw(a.startPlan), summary: "Run a recovery plan, or preview it with a dry run"},
			{id: "list-executions", route: "GET /v1/executions", may: access.PermissionRead, part: true, serve: reads(a.listExecutions), summary: "List the plan executions"},
			{id: "get-execution", route: "GET /v1/executions/{execution}", may: access.PermissionRead, part: true, urgent: true, serve: reads(a.getExecution), summary: "Get a plan execution with the status of its steps"},
			{id: "approve-execution", route: "POST /v1/executions/{execution}/approve", may: access.PermissionApprove, part: true, urgent: true, serve: answers(a.answerGate(false)), summary: "Approve an approval step of an execution"},
			{id: "deny-execution", route: "POST /v1/executions/{execution}/deny", may: access.PermissionApprove, part: true, urgent: true, serve: answers(a.answerGate(true)), summary: "Deny an approval step of an execution"},
			{id: "pause-execution", route: "POST /v1/executions/{execution}/pause", may: access.PermissionSwitchover, part: true, urgent: true, serve: answers(a.pauseExecution(false)), summary: "Pause an execution for up to one hour"},
			{id: "resume-execution", route: "POST /v1/executions/{execution}/resume", may: access.PermissionSwitchover, part: true, urgent: true, serve: answers(a.pauseExecution(true)), summary: "Resume a paused execution"},
			{id: "abort-execution", route: "POST /v1/executions/{execution}/abort", may: access.PermissionSwitchover, part: true, urgent: true, serve: raw(a.abortExecution), summary: "Abort an execution, even without a quorum"},
			{id: "start-failback", route: "POST /v1/executions/{execution}/failback", may: access.PermissionSwitchover, part: true, urgent: true, serve: raw(a.startBack), summary: "Fail back after a plan execution, returning each cluster to its previous primary"},
		},
		"leases": {
			{id: "acquire", route: "POST /v1/leases/{lease}/acquire", may: access.PermissionKeys, urgent: true, routine: true, serve: answers(a.acquire), summary: "Start or renew a member's session, and acquire the lease if it is available"},
			{id: "renew", route: "POST /v1/leases/{lease}/renew", may: access.PermissionKeys, urgent: true, routine: true, serve: answers(a.renew), summary: "Renew a member's session, report its status, and get its next action"},
			{id: "renew-all", route: "POST /v1/leases/renew", may: access.PermissionKeys, part: true, urgent: true, routine: true, serve: answers(a.renewAll), summary: "Renew or acquire many leases in one request"},
			{id: "release", route: "POST /v1/leases/{lease}/release", may: access.PermissionKeys, urgent: true, serve: answers(a.release), summary: "Release a lease after the service has stopped"},
		},
		"load balancers": {
			{id: "cluster-role", route: "GET /v1/clusters/{cluster}/role/{role}", probe: true, serve: raw(a.anyRole), summary: roleSummary},
			{id: "member-role", route: "GET /v1/clusters/{cluster}/role/{role}/{member}", probe: true, serve: raw(a.memberRole), summary: roleSummary},
		},
		"fencing": {
			{id: "list-fences", route: "GET /v1/fences", may: access.PermissionRead, part: true, urgent: true, serve: reads(a.listFences), summary: "List the hosts with their fencing status"},
			{id: "get-fence", route: "GET /v1/fences/{id}", may: access.PermissionRead, urgent: true, serve: reads(a.getFence), summary: "Get a power-off or power-on with its device readings, by action ID or request ID"},
			{id: "follow-fence", route: "GET /v1/fences/{id}/events", may: access.PermissionRead, urgent: true, live: true, serve: raw(a.followFence), summary: "Stream the events of a request or power action until it finishes (server-sent events)"},
			{id: "fence-history", route: "GET /v1/fences/history", may: access.PermissionRead, part: true, serve: reads(a.fenceHistory), summary: "List past power-offs and power-ons with their requester, reason and result"},
			{id: "fence-test", route: "POST /v1/hosts/{host}/fence-test", may: access.PermissionFenceTest, serve: answers(a.fenceTest), absent: lacks(o.TestHostFencing == nil, entry.CodeInvalid, "fence drivers are not available on this witness"), summary: "Test the fence devices of a host from this witness, without changing its power state"},
			{id: "fence", route: "POST /v1/fences", may: access.PermissionFence, urgent: true, order: true, serve: raw(a.fence), summary: "Power a host off or on, and verify the result"},
			{id: "report-sbd", route: "POST /v1/hosts/{host}/sbd", may: access.PermissionFence, routine: true, serve: answers(a.reportSBD), summary: "Report whether SBD is armed on a corosync node"},
			{id: "confirm-off", route: "POST /v1/hosts/{host}/confirm-off", may: access.PermissionConfirmOff, urgent: true, order: true, serve: raw(a.confirmOff), summary: "Confirm as an operator that a host is off"},
		},
		"requests": {
			{id: "list-requests", route: "GET /v1/requests", may: access.PermissionRead, part: true, urgent: true, serve: reads(a.listRequests), summary: "List the fencing and switchover requests, or find one by its idempotency key"},
			{id: "get-request", route: "GET /v1/requests/{id}", may: access.PermissionRead, urgent: true, waits: true, serve: answers(a.getRequest), summary: "Get the status of a fencing or switchover request"},
			// Or what else its order took: see cancelInput.needs.
			{id: "cancel", route: "POST /v1/requests/{id}/cancel", may: access.PermissionFence, urgent: true, serve: answers(a.cancel), summary: "Cancel a request that has not started yet"},
			{id: "approve", route: "POST /v1/requests/{id}/approve", may: access.PermissionApprove, urgent: true, serve: raw(a.approve), summary: "Approve another user's fencing or switchover request"},
			{id: "deny", route: "POST /v1/requests/{id}/deny", may: access.PermissionApprove, urgent: true, serve: raw(a.deny), summary: "Deny a request that is waiting for approval"},
		},
		"configuration": {
			{id: "get-config", route: "GET /v1/config", may: access.PermissionRead, serve: reads(a.getConfig), summary: "Get the configuration, with secrets masked"},
			{id: "put-config", route: "PUT /v1/config", may: access.PermissionConfigure, serve: answers(a.putConfig), maxBody: manifest.MaxBytes, summary: "Replace the entire configuration, and remove all objects that it omits"},
			{id: "patch-config", route: "PATCH /v1/config", may: access.PermissionConfigure, serve: answers(a.patchConfig), maxBody: manifest.MaxBytes, summary: "Create or update configuration objects, and keep all other objects"},
			{id: "delete-config", route: "DELETE /v1/config", may: access.PermissionConfigure, serve: answers(a.deleteConfig), summary: "Remove configuration objects by name"},
			{id: "validate-config", route: "POST /v1/config/validate", may: access.PermissionRead, serve: answers(a.validate), maxBody: manifest.MaxBytes, summary: "Validate a configuration, and list its errors or changes"},
			{id: "get-secrets", route: "GET /v1/secrets", may: access.PermissionRead, serve: reads(a.secrets), summary: "Get the encryption status of the stored secrets"},
			{id: "rotate-secrets", route: "POST /v1/secrets/rotate", may: access.PermissionConfigure, serve: answers(a.rotateSecrets), absent: lacks(o.Secrets == nil, entry.CodeInvalid, "secret encryption is not available on this witness"), summary: "Re-encrypt the stored secrets with a new key"},
		},
		"drills": {
			{id: "list-drills", route: "GET /v1/drills", may: access.PermissionRead, part: true, serve: reads(a.listDrills), summary: "List the drills with their next run and last result"},
			{id: "drill-history", route: "GET /v1/drills/history", may: access.PermissionRead, serve: reads(a.drillHistory), summary: "Get the results and trends of drills, and what was not tested"},
			// Or what else its kind takes: see drillInput.needs.
			{id: "run-drill", route: "POST /v1/drills/{drill}/run", may: access.PermissionSwitchover, serve: answers(a.runDrill), summary: "Start a drill now, unless a current problem or a blackout window blocks it"},
			{id: "skip-drill", route: "POST /v1/drills/{drill}/skip", may: access.PermissionSwitchover, serve: answers(a.skipDrill), summary: "Skip the next scheduled run of a drill"},
			{id: "get-report", route: "GET /v1/reports/{id}", may: access.PermissionRead, live: true, serve: raw(a.getReport), absent: noReports, summary: "Get the signed report of a plan execution or drill"},
			{id: "get-year-report", route: "GET /v1/annual-reports/{year}", may: access.PermissionRead, live: true, serve: raw(a.getYearReport), absent: noReports, summary: "Get the signed report of all drills in a year"},
			// To accept a result takes an approver: see noteInput.needs.
			{id: "add-note", route: "POST /v1/reports/{id}/notes", may: access.PermissionSwitchover, serve: answers(a.addNote), summary: "Add a note to a report, or sign off on the reported result"},
		},
		"alerts": { // those about one ask for their permission again, for all its clusters
			{id: "list-conditions", route: "GET /v1/conditions", may: access.PermissionRead, part: true, serve: reads(a.listConditions), summary: "List the current problems, the most severe first"},
			{id: "get-runbook", route: "GET /v1/runbooks/{kind}", open: true, serve: raw(runbook), summary: "Get the runbook for a kind of alert"},
			{id: "list-alerts", route: "GET /v1/alerts", may: access.PermissionRead, part: true, serve: reads(a.listAlerts), summary: "List the open alerts, or all stored alerts"},
			{id: "get-alert", route: "GET /v1/alerts/{alert}", may: access.PermissionRead, part: true, serve: reads(a.getAlert), summary: "Get an alert with its notification history"},
			{id: "acknowledge-alert", route: "POST /v1/alerts/{alert}/acknowledge", may: access.PermissionAcknowledge, part: true, serve: answers(a.acknowledge), summary: "Acknowledge an alert and stop its escalation"},
			{id: "test-receiver", route: "POST /v1/receivers/{name}/test", may: access.PermissionAcknowledge, serve: answers(a.testReceiver), absent: lacks(o.Receivers == nil, entry.CodeInvalid, "alert notifications are not available on this witness"), summary: "Send a test notification to a receiver from each witness"},
			{id: "review-alerts", route: "GET /v1/alert-review", may: access.PermissionRead, serve: reads(reviewAlerts), summary: "List the unacknowledged alerts of a month"},
		},
		"checks": {
			{id: "list-checks", route: "GET /v1/checks", may: access.PermissionRead, part: true, live: true, serve: answers(a.listChecks), absent: noChecks, summary: "List the health checks with the latest result from each witness"},
			{id: "list-baselines", route: "GET /v1/baselines", may: access.PermissionRead, part: true, live: true, serve: answers(a.listBaselines), absent: lacks(o.Baselines == nil, entry.CodeNotFound, "baselines are not available on this witness"), summary: "List the normal values (baselines) measured for network paths and databases"},
			{id: "report-backup", route: "POST /v1/clusters/{cluster}/backups", may: access.PermissionKeys, routine: true, serve: answers(a.reportBackup), absent: noChecks, summary: "Report the latest database backup of a cluster from an agent"},
		},
		"events": {
			{id: "list-events", route: "GET /v1/events", may: access.PermissionRead, part: true, serve: reads(a.listEvents), summary: "List the events, or stream them with follow=1"},
			{id: "follow-events", route: "GET /v1/events/stream", may: access.PermissionRead, part: true, live: true, serve: raw(a.eventStream), summary: "Stream events as server-sent events, with the sequence number as the event ID"},
			{id: "follow-reads", route: "GET /v1/live", may: access.PermissionRead, part: true, live: true, serve: raw(a.live), summary: "Stream the responses of several GET requests whenever they change (server-sent events)"},
		},
		"audit": {
			{id: "audit", route: "GET /v1/audit", may: access.PermissionRead, part: true, serve: reads(a.audit), summary: "Get the archiving and signing status of the audit log"},
			{id: "audit-keys", route: "GET /v1/audit/keys", may: access.PermissionRead, part: true, serve: reads(a.auditKeys), summary: "List the current and former public signing keys of the witnesses"},
			{id: "audit-export", route: "GET /v1/audit/export", may: access.PermissionRead, live: true, serve: raw(a.auditExport), absent: lacks(o.Audit == nil, entry.CodeInvalid, "the audit archive is not available on this witness"), summary: "Export the audit log as a signed, verifiable file"},
		},
		"dns": {
			{id: "list-zones", route: "GET /v1/dns", may: access.PermissionRead, part: true, serve: reads(a.listZones), summary: "List the DNS zones that the witnesses serve"},
			{id: "show-zone", route: "GET /v1/dns/{zone}", may: access.PermissionRead, serve: raw(a.showZone), summary: "Get a DNS zone as this witness serves it, in RFC 1035 format"},
			{id: "trace-name", route: "GET /v1/trace", may: access.PermissionRead, serve: answers(a.trace), absent: lacks(o.TraceDNS == nil, entry.CodeNotFound, noDNS), summary: "Explain the DNS response for a name"},
			{id: "propagation", route: "GET /v1/propagation", may: access.PermissionRead, serve: answers(a.propagation), absent: lacks(o.DNSPropagation == nil, entry.CodeNotFound, noDNS), summary: "List the DNS resolvers that have fetched a changed record from this witness, and when"},
			{id: "list-zone-keys", route: "GET /v1/zone-keys", may: access.PermissionRead, part: true, serve: reads(a.zoneKeys), summary: "List the DNSSEC keys and the status of their rollovers"},
			{id: "update-zone-key", route: "POST /v1/zone-keys/{zone}", may: access.PermissionConfigure, serve: answers(a.orderZoneKey), summary: "Enable or disable DNSSEC for a zone, roll over its key, or confirm its DS record"},
			{id: "list-external-records", route: "GET /v1/external-records", may: access.PermissionRead, part: true, serve: reads(a.listExternal), summary: "List the records that the witnesses manage at external DNS providers"},
			{id: "list-pools", route: "GET /v1/pools", may: access.PermissionRead, serve: reads(a.listPools), summary: "List the DNS pools with the health of their targets and their current responses"},
			{id: "override-pool", route: "POST /v1/pools/{pool}", may: access.PermissionSwitchover, serve: answers(a.orderPool), summary: "Override a DNS pool: set a target's health, select a target, lower the TTL or freeze the response"},
			{id: "prepare-cluster", route: "POST /v1/clusters/{cluster}/prepare", may: access.PermissionSwitchover, serve: answers(a.prepareCluster), summary: "Lower the DNS TTL of a cluster before a planned change"},
		},
		"certificates": {
			// Who becomes a witness can do everything.
			{id: "invite", route: "POST /v1/invites", may: access.PermissionAccess, serve: answers(a.invite), absent: noIdentity, summary: "Create a single-use invitation for a new witness"},
			// The invitation is what opens it.
			{id: "join", route: "POST /v1/join", open: true, serve: answers(a.join), absent: noIdentity, summary: "Join the witness cluster with an invitation"},
			{id: "issue-certificate", route: "POST /v1/certificates", may: access.PermissionAccess, serve: answers(a.issueCertificate), absent: noIdentity, summary: "Issue a client certificate"},
			{id: "list-certificates", route: "GET /v1/certificates", may: access.PermissionRead, serve: reads(a.listCertificates), summary: "List the witness and client certificates with their expiry dates"},
		},
		"access": {
			{id: "list-access", route: "GET /v1/access", may: access.PermissionRead, serve: reads(a.listAccess), summary: "List the principals with their roles and last use"},
			{id: "whoami", route: "GET /v1/access/me", may: access.PermissionRead, part: true, serve: answers(whoami), summary: "Get the identity of the caller"},
			{id: "get-principal", route: "GET /v1/access/principals/{name}", may: access.PermissionRead, serve: reads(getPrincipal), summary: "Get a principal (a user or service account) with its roles"},
			{id: "set-principal", route: "PUT /v1/access/principals/{name}", may: access.PermissionAccess, serve: answers(a.setPrincipal), summary: "Create or update a principal"},
			{id: "delete-principal", route: "DELETE /v1/access/principals/{name}", may: access.PermissionAccess, serve: answers(a.dropPrincipal), summary: "Delete a principal and its tokens"},
			{id: "create-token", route: "POST /v1/access/principals/{name}/tokens", may: access.PermissionAccess, serve: answers(a.newToken), summary: "Create a token, whose secret is returned only once"},
			{id: "revoke-token", route: "DELETE /v1/access/tokens/{name}", may: access.PermissionAccess, serve: answers(a.revokeToken), summary: "Revoke a token"},
			{id: "create-break-glass-codes", route: "POST /v1/access/break-glass", may: access.PermissionAccess, serve: answers(a.newBreakGlassCodes), summary: "Create single-use break-glass codes, which are returned only once"},
			// The code is what opens it.
			{id: "break-glass", route: "POST /v1/access/break-glass/use", open: true, free: true, serve: answers(a.breakGlass), absent: lacks(o.Authenticator == nil, entry.CodeInvalid, "a break-glass code is not needed, because this witness does not authenticate clients"), summary: "Exchange a break-glass code for a short admin session"},
			{id: "get-session", route: "GET /v1/session", open: true, serve: answers(a.session), summary: "Get the identity, sign-in methods and permissions of a browser session"},
			{id: "sign-in", route: "POST /v1/session", open: true, free: true, serve: answers(a.signIn), absent: noSessions, summary: "Exchange a token or a break-glass code for a session cookie"},
			{id: "sign-out", route: "DELETE /v1/session", open: true, serve: answers(a.signOut), absent: noSessions, summary: "End a browser session"},
			{id: "review-access", route: "POST /v1/access/review", may: access.PermissionAccess, serve: answers(a.reviewAccess), summary: "Record that the roles of some principals were reviewed"},
			{id: "enforce-access", route: "POST /v1/access/enforce/{name}", may: access.PermissionAccess, serve: answers(a.closeCluster), summary: "Require authentication from the clients of a cluster"},
		},
		"": { // not in the OpenAPI document
			{id: "healthz", route: "GET /healthz", open: true, free: true, serve: plain(healthz)},
			{id: "readyz", route: "GET /readyz", open: true, free: true, serve: plain(a.readyz)},
			{id: "problem", route: "GET /problems/{code}", open: true, free: true, serve: plain(a.explainProblem)},
			{id: "metrics", route: "GET /metrics", may: access.PermissionRead, serve: plain(a.metrics)},
			{id: "to-provider", route: "GET /v1/session/provider", open: true, live: true, serve: a.navigate(SessionManager.StartOIDCSignIn)},
			{id: "from-provider", route: "GET /v1/session/callback", open: true, live: true, serve: a.navigate(SessionManager.FinishOIDCSignIn)},
		},
	}
}

func lacks(missing bool, code entry.Code, why string) error {
	if !missing {
		return nil
	}
	return &entry.Error{Code: code, Msg: why}
}
