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
	return op.may != "" && op.may != access.MayRead && !strings.HasPrefix(op.route, "GET ")
}

// operations is the one table of the API, by the tags of the OpenAPI document; docs/calls.md has what comes of it.
func (a *API) operations() map[string][]operation {
	o := &a.opts
	alone := lacks(o.Membership == nil, entry.CodeNotFound, "this witness stands alone: it has no membership to change")
	noUpdates := lacks(o.Updates == nil, entry.CodeNotFound, "this witness is no appliance: update its package instead, docs/upgrade.md")
	noSettings := lacks(o.Appliance == nil, entry.CodeNotFound, "this witness is no appliance: network and time are those of its operating system")
	noBackups := lacks(o.Backups == nil, entry.CodeNotFound, "this witness makes no backups")
	noIdentity := lacks(o.Identity == nil, entry.CodeNotFound, "this witness has no certificate, so it signs none")
	noChecks := lacks(o.Checker == nil, entry.CodeNotFound, "this witness makes no checks")
	noReports := lacks(o.Reports == nil, entry.CodeNotFound, "this witness signs no reports")
	noSessions := lacks(o.Sessions == nil, entry.CodeNotFound, "this witness asks nobody who they are: there is no signing in")
	return map[string][]operation{
		"witnesses": {
			{id: "status", route: "GET /v1/status", may: access.MayRead, part: true, serve: reads(a.status), summary: "The witnesses, and what needs attention"},
			{id: "overview", route: "GET /v1/overview", may: access.MayRead, part: true, serve: reads(a.overview), summary: "The first screen: what needs a person, what is under way, and the services, the worst first"},
			{id: "list-members", route: "GET /v1/members", may: access.MayRead, part: true, serve: reads(a.listMembers), summary: "The witnesses"},
			{id: "check-members", route: "GET /v1/members/check", may: access.MayRead, serve: reads(a.checkMembers), summary: "What a single failure would take from the witnesses"},
			{id: "map", route: "GET /v1/map", may: access.MayRead, part: true, serve: reads(a.getMap), summary: "Sites, hosts, power, networks and dependencies as a drawing, with the single points of failure"},
			{id: "add-member", route: "POST /v1/members", may: access.MayWitnesses, serve: answers(a.addMember), absent: alone, summary: "Take a witness in"},
			{id: "remove-member", route: "DELETE /v1/members/{name}", may: access.MayWitnesses, serve: answers(a.removeMember), absent: alone, summary: "Take a witness out for good"},
			{id: "replace-member", route: "POST /v1/members/{name}/replace", may: access.MayWitnesses, serve: answers(a.replaceMember), absent: alone, summary: "Take a witness in, and another one out"},
			{id: "update-member", route: "POST /v1/members/{name}/address", may: access.MayWitnesses, serve: answers(a.updateMember), absent: alone, summary: "Look for a witness at another address"},
			{id: "set-vote", route: "POST /v1/members/{name}/vote", may: access.MayWitnesses, serve: answers(a.setVote), absent: alone, summary: "Give a witness a vote, or take it"},
			{id: "move-leader", route: "POST /v1/leader", may: access.MayWitnesses, serve: answers(a.moveLeader), absent: alone, summary: "Let another witness lead"},
			{id: "drift", route: "GET /v1/drift", may: access.MayRead, serve: answers(a.drift), absent: lacks(o.Drift == nil, entry.CodeNotFound, "this witness stands alone: there is nothing to compare"), summary: "What is different between the witnesses"},
			{id: "hardware", route: "GET /v1/hardware", may: access.MayRead, serve: answers(a.hardware), absent: lacks(o.Hardware == nil, entry.CodeNotFound, "this witness does not look at its machine"), summary: "The machine under this witness"},
			{id: "put-update", route: "PUT /v1/update", may: access.MayWitnesses, serve: answers(a.putUpdate), absent: noUpdates, maxBody: api.UpdatePiece + 1, summary: "A piece of a new version, for a witness that is an appliance"},
			{id: "install-update", route: "POST /v1/update", may: access.MayWitnesses, serve: answers(a.installUpdate), absent: noUpdates, summary: "Check the new version that has come, and start it"},
			{id: "get-appliance", route: "GET /v1/appliance", may: access.MayRead, serve: answers(a.settings), absent: noSettings, summary: "The settings of this appliance"},
			{id: "set-appliance", route: "POST /v1/appliance", may: access.MayWitnesses, serve: answers(trial(a.changeSettings)), absent: noSettings, summary: "Try other settings on this appliance"},
			{id: "confirm-appliance", route: "POST /v1/appliance/confirm", may: access.MayWitnesses, serve: answers(trial(a.confirmSettings)), absent: noSettings, summary: "Keep the settings on trial, if the witness is well"},
			{id: "backup-status", route: "GET /v1/backup", may: access.MayRead, serve: reads(a.backupStatus), absent: noBackups, summary: "The backups that this witness keeps"},
			{id: "make-backup", route: "POST /v1/backup", may: access.MayConfigure, serve: raw(a.makeBackup), absent: noBackups, summary: "A backup of now, encrypted to the declared recipients"},
		},
		"clusters": {
			{id: "list-clusters", route: "GET /v1/clusters", may: access.MayRead, part: true, kept: true, serve: reads(a.listClusters), summary: "All clusters with their holders"},
			{id: "get-cluster", route: "GET /v1/clusters/{cluster}", may: access.MayRead, urgent: true, serve: reads(a.getCluster), summary: "One cluster"},
			{id: "cluster-overview", route: "GET /v1/clusters/{cluster}/overview", may: access.MayRead, serve: reads(a.clusterOverview), summary: "One cluster with what would happen if its holder failed now, its fence paths and its names"},
			{id: "cluster-lag", route: "GET /v1/clusters/{cluster}/lag", may: access.MayRead, serve: reads(a.clusterLag), absent: noChecks, summary: "How far its standbys were behind in the last hour"},
			{id: "explain-cluster", route: "GET /v1/clusters/{cluster}/explain", may: access.MayRead, serve: reads(a.explainCluster), summary: "Why a cluster is as it is: every rule with its inputs"},
			{id: "cluster-history", route: "GET /v1/clusters/{cluster}/history", may: access.MayRead, serve: reads(a.clusterHistory), summary: "The failovers and switchovers of a cluster with their phases"},
			{id: "get-run", route: "GET /v1/clusters/{cluster}/runs/{run}", may: access.MayRead, serve: reads(a.getRun), summary: "One failover or switchover: its phases, the rules that decided it, who did what"},
			{id: "list-runs", route: "GET /v1/runs", may: access.MayRead, part: true, serve: reads(a.listRuns), summary: "The latest failovers and switchovers of all clusters"},
			{id: "switchover", route: "POST /v1/clusters/{cluster}/switchover", may: access.MaySwitch, urgent: true, order: true, serve: raw(a.switchover), summary: "Move a cluster to another member in good order"},
			{id: "pause-cluster", route: "POST /v1/clusters/{cluster}/pause", may: access.MaySwitch, serve: answers(a.setMaintenance(true)), summary: "Put a lease cluster into maintenance mode"},
			{id: "resume-cluster", route: "POST /v1/clusters/{cluster}/resume", may: access.MaySwitch, urgent: true, serve: answers(a.setMaintenance(false)), summary: "End the maintenance mode of a lease cluster"},
			{id: "epoch-token", route: "GET /v1/clusters/{cluster}/token", may: access.MayUseKeys, live: true, serve: answers(a.epochToken), absent: lacks(o.Sign == nil, entry.CodeInvalid, "this witness signs nothing"), summary: "A signed token for the present holder, with its epoch"},
			{id: "list-tasks", route: "GET /v1/clusters/{cluster}/tasks", may: access.MayUseKeys, urgent: true, routine: true, serve: reads(a.listTasks), summary: "The running steps of plans that are for the agent on one host"},
			{id: "end-task", route: "POST /v1/clusters/{cluster}/tasks/{execution}/{step}", may: access.MayUseKeys, urgent: true, serve: answers(a.endTask), summary: "An agent says how its step has ended"},
			{id: "qnetd", route: "GET /v1/qnetd", may: access.MayRead, part: true, serve: reads(a.qnetd), summary: "The quorum device for corosync: its clients and where the votes are"},
		},
		"plans": { // each asks for its permission again, for all clusters of the plan
			{id: "list-plans", route: "GET /v1/plans", may: access.MayRead, part: true, serve: reads(a.listPlans), summary: "The declared plans, and that of each cluster"},
			{id: "get-plan", route: "GET /v1/plans/{plan}", may: access.MayRead, part: true, serve: reads(a.getPlan), summary: "One plan with its steps"},
			{id: "start-plan", route: "POST /v1/plans/{plan}/executions", may: access.MaySwitch, part: true, urgent: true, serve: raw(a.startPlan), summary: "Execute a plan, or say what that would do"},
			{id: "list-executions", route: "GET /v1/executions", may: access.MayRead, part: true, serve: reads(a.listExecutions), summary: "The executions that are kept"},
			{id: "get-execution", route: "GET /v1/executions/{execution}", may: access.MayRead, part: true, urgent: true, serve: reads(a.getExecution), summary: "One execution: its steps, what they found, what they wait for"},
			{id: "approve-execution", route: "POST /v1/executions/{execution}/approve", may: access.MayApprove, part: true, urgent: true, serve: answers(a.answerGate(false)), summary: "Agree at a gate"},
			{id: "deny-execution", route: "POST /v1/executions/{execution}/deny", may: access.MayApprove, part: true, urgent: true, serve: answers(a.answerGate(true)), summary: "Keep a gate closed"},
			{id: "pause-execution", route: "POST /v1/executions/{execution}/pause", may: access.MaySwitch, part: true, urgent: true, serve: answers(a.pauseExecution(false)), summary: "Keep further steps from beginning, for an hour at most"},
			{id: "resume-execution", route: "POST /v1/executions/{execution}/resume", may: access.MaySwitch, part: true, urgent: true, serve: answers(a.pauseExecution(true)), summary: "Let a paused execution go on"},
			{id: "abort-execution", route: "POST /v1/executions/{execution}/abort", may: access.MaySwitch, part: true, urgent: true, serve: raw(a.abortExecution), summary: "End an execution early, also without a leader"},
			{id: "start-way-back", route: "POST /v1/executions/{execution}/back", may: access.MaySwitch, part: true, urgent: true, serve: raw(a.startBack), summary: "Move the clusters of an execution back to where they were"},
		},
		"leases": {
			{id: "acquire", route: "POST /v1/leases/{lease}/acquire", may: access.MayUseKeys, urgent: true, routine: true, serve: answers(a.acquire), summary: "Begin or renew a session, and take the lease if it is vacant and the rules allow it"},
			{id: "renew", route: "POST /v1/leases/{lease}/renew", may: access.MayUseKeys, urgent: true, routine: true, serve: answers(a.renew), summary: "Renew a session, report, and hear what to do"},
			{id: "renew-all", route: "POST /v1/leases/renew", may: access.MayUseKeys, part: true, urgent: true, routine: true, serve: answers(a.renewAll), summary: "Renew or acquire many leases in one request"},
			{id: "release", route: "POST /v1/leases/{lease}/release", may: access.MayUseKeys, urgent: true, serve: answers(a.release), summary: "Give a lease up after the service has stopped"},
		},
		"load balancers": {
			{id: "cluster-role", route: "GET /v1/clusters/{cluster}/role/{role}", probe: true, serve: raw(a.anyRole), summary: roleSummary},
			{id: "member-role", route: "GET /v1/clusters/{cluster}/role/{role}/{member}", probe: true, serve: raw(a.memberRole), summary: roleSummary},
		},
		"fencing": {
			{id: "list-fences", route: "GET /v1/fences", may: access.MayRead, part: true, urgent: true, serve: reads(a.listFences), summary: "All hosts: what is fenced, by what, and why"},
			{id: "get-fence", route: "GET /v1/fences/{id}", may: access.MayRead, urgent: true, serve: reads(a.getFence), summary: "One action with its evidence, by its id or by the number of the request"},
			{id: "follow-fence", route: "GET /v1/fences/{id}/events", may: access.MayRead, urgent: true, live: true, serve: raw(a.followFence), summary: "What happens about one order or action, as server-sent events until it is over"},
			{id: "fence-history", route: "GET /v1/fences/history", may: access.MayRead, part: true, serve: reads(a.fenceHistory), summary: "Power actions of the past: who asked, why, by which rule, with what proof"},
			{id: "fence-test", route: "POST /v1/hosts/{host}/fence-test", may: access.MayTest, serve: answers(a.fenceTest), absent: lacks(o.FenceTest == nil, entry.CodeInvalid, "this witness has no fence drivers"), summary: "Ask the fence devices of a host, from this witness, whether they could power it off now; changes nothing"},
			{id: "fence", route: "POST /v1/fences", may: access.MayFence, urgent: true, order: true, serve: raw(a.fence), summary: "Power a host off or on, with proof"},
			{id: "report-sbd", route: "POST /v1/hosts/{host}/sbd", may: access.MayFence, routine: true, serve: answers(a.reportSBD), summary: "Report whether SBD is armed on a corosync node"},
			{id: "confirm-off", route: "POST /v1/hosts/{host}/confirm-off", may: access.MayConfirm, urgent: true, order: true, serve: raw(a.confirmOff), summary: "A named person confirms that a host is off"},
		},
		"requests": {
			{id: "list-requests", route: "GET /v1/requests", may: access.MayRead, part: true, urgent: true, serve: reads(a.listRequests), summary: "The orders that are kept, or the one with a key"},
			{id: "get-request", route: "GET /v1/requests/{id}", may: access.MayRead, urgent: true, waits: true, serve: answers(a.getRequest), summary: "How far a request is"},
			// Or what else its order took: see cancelInput.needs.
			{id: "cancel", route: "POST /v1/requests/{id}/cancel", may: access.MayFence, urgent: true, serve: answers(a.cancel), summary: "Take an order back, as long as no device was told"},
			{id: "approve", route: "POST /v1/requests/{id}/approve", may: access.MayApprove, urgent: true, serve: raw(a.approve), summary: "Agree to a request as a second person"},
			{id: "deny", route: "POST /v1/requests/{id}/deny", may: access.MayApprove, urgent: true, serve: raw(a.deny), summary: "Refuse a request that waits for a second person"},
		},
		"configuration": {
			{id: "get-config", route: "GET /v1/config", may: access.MayRead, serve: reads(a.getConfig), summary: "The configuration, without secrets"},
			{id: "put-config", route: "PUT /v1/config", may: access.MayConfigure, serve: answers(a.putConfig), maxBody: manifest.MaxBytes, summary: "Replace the configuration as a whole: what it does not name is taken away"},
			{id: "patch-config", route: "PATCH /v1/config", may: access.MayConfigure, serve: answers(a.patchConfig), maxBody: manifest.MaxBytes, summary: "Declare things: what is named takes the place of what has its name, everything else stays"},
			{id: "delete-config", route: "DELETE /v1/config", may: access.MayConfigure, serve: answers(a.deleteConfig), summary: "Take things away by name"},
			{id: "validate-config", route: "POST /v1/config/validate", may: access.MayRead, serve: answers(a.validate), maxBody: manifest.MaxBytes, summary: "Every fault of a configuration, and what it would change"},
			{id: "get-secrets", route: "GET /v1/secrets", may: access.MayRead, serve: reads(a.secrets), summary: "How the secrets of devices are kept; never the secrets"},
			{id: "rotate-secrets", route: "POST /v1/secrets/rotate", may: access.MayConfigure, serve: answers(a.rotateSecrets), absent: lacks(o.Secrets == nil, entry.CodeInvalid, "this witness keeps no secrets"), summary: "Seal the secrets of devices with a new data key"},
		},
		"drills": {
			{id: "list-drills", route: "GET /v1/drills", may: access.MayRead, part: true, serve: reads(a.listDrills), summary: "The drills: when each comes next, and how it ended last"},
			{id: "drill-history", route: "GET /v1/drills/history", may: access.MayRead, serve: reads(a.drillHistory), summary: "What came of drills, their trend, and what was not tested"},
			// Or what else its kind takes: see drillInput.needs.
			{id: "run-drill", route: "POST /v1/drills/{drill}/run", may: access.MaySwitch, serve: answers(a.runDrill), summary: "Begin a drill now, unless anything is wrong or the time is blocked"},
			{id: "skip-drill", route: "POST /v1/drills/{drill}/skip", may: access.MaySwitch, serve: answers(a.skipDrill), summary: "Leave the next date of a drill out"},
			{id: "get-report", route: "GET /v1/reports/{id}", may: access.MayRead, live: true, serve: raw(a.getReport), absent: noReports, summary: "The signed report of an execution; see docs/reports.md"},
			{id: "get-year-report", route: "GET /v1/annual-reports/{year}", may: access.MayRead, live: true, serve: raw(a.getYearReport), absent: noReports, summary: "The signed report of all drills of a year"},
			// To accept a result takes an approver: see noteInput.needs.
			{id: "add-note", route: "POST /v1/reports/{id}/notes", may: access.MaySwitch, serve: answers(a.addNote), summary: "Add to a report what only people know, or accept its result"},
		},
		"alerts": { // those about one ask for their permission again, for all its clusters
			{id: "list-conditions", route: "GET /v1/conditions", may: access.MayRead, part: true, serve: reads(a.listConditions), summary: "All that is wrong now, the worst first"},
			{id: "get-runbook", route: "GET /v1/runbooks/{kind}", open: true, serve: raw(runbook), summary: "What a kind of condition means, and what to do about it"},
			{id: "list-alerts", route: "GET /v1/alerts", may: access.MayRead, part: true, serve: reads(a.listAlerts), summary: "The alerts that are open, or all that are kept"},
			{id: "get-alert", route: "GET /v1/alerts/{alert}", may: access.MayRead, part: true, serve: reads(a.getAlert), summary: "One alert: what is wrong, and who was told when"},
			{id: "acknowledge-alert", route: "POST /v1/alerts/{alert}/acknowledge", may: access.MayAcknowledge, part: true, serve: answers(a.acknowledge), summary: "Say that somebody sees to an alert"},
			{id: "test-receiver", route: "POST /v1/receivers/{name}/test", may: access.MayAcknowledge, serve: answers(a.testReceiver), absent: lacks(o.Receivers == nil, entry.CodeInvalid, "this witness sends no alerts"), summary: "Send a marked test message to a receiver from each witness"},
			{id: "review-alerts", route: "GET /v1/alert-review", may: access.MayRead, serve: reads(reviewAlerts), summary: "The alerts of a month that nobody has acknowledged"},
		},
		"checks": {
			{id: "list-checks", route: "GET /v1/checks", may: access.MayRead, part: true, live: true, serve: answers(a.listChecks), absent: noChecks, summary: "The synthetic checks, with the last result of each witness"},
			{id: "list-baselines", route: "GET /v1/baselines", may: access.MayRead, part: true, live: true, serve: answers(a.listBaselines), absent: lacks(o.Baselines == nil, entry.CodeNotFound, "this witness keeps no baselines"), summary: "What is normal for each path and database, and what other TTLs would have done"},
			{id: "report-backup", route: "POST /v1/clusters/{cluster}/backups", may: access.MayUseKeys, routine: true, serve: answers(a.reportBackup), absent: noChecks, summary: "An agent tells of the newest backup of its cluster"},
		},
		"events": {
			{id: "list-events", route: "GET /v1/events", may: access.MayRead, part: true, serve: reads(a.listEvents), summary: "What happened; with follow=1 the stream of /v1/events/stream"},
			{id: "follow-events", route: "GET /v1/events/stream", may: access.MayRead, part: true, live: true, serve: raw(a.eventStream), summary: "Events as they happen, as server-sent events: id is the sequence number, data the event"},
			{id: "follow-reads", route: "GET /v1/live", may: access.MayRead, part: true, live: true, serve: raw(a.live), summary: "The answers to several reads, and each change of them, as server-sent events"},
		},
		"audit": {
			{id: "audit", route: "GET /v1/audit", may: access.MayRead, part: true, serve: reads(a.audit), summary: "How far the history is archived and signed"},
			{id: "audit-keys", route: "GET /v1/audit/keys", may: access.MayRead, part: true, serve: reads(a.auditKeys), summary: "The public keys of the witnesses, old ones too"},
			{id: "audit-export", route: "GET /v1/audit/export", may: access.MayRead, live: true, serve: raw(a.auditExport), absent: lacks(o.Audit == nil, entry.CodeInvalid, "this witness keeps no archive"), summary: "The history as a file that proves itself; see docs/audit.md"},
		},
		"dns": {
			{id: "list-zones", route: "GET /v1/dns", may: access.MayRead, part: true, serve: reads(a.listZones), summary: "The zones that the witnesses serve"},
			{id: "show-zone", route: "GET /v1/dns/{zone}", may: access.MayRead, serve: raw(a.showZone), summary: "A zone as this witness serves it, as RFC 1035 text"},
			{id: "trace-name", route: "GET /v1/trace", may: access.MayRead, serve: answers(a.trace), absent: lacks(o.Trace == nil, entry.CodeNotFound, noDNS), summary: "Why a DNS name is answered as it is, and from which log entry"},
			{id: "propagation", route: "GET /v1/propagation", may: access.MayRead, serve: answers(a.propagation), absent: lacks(o.Propagation == nil, entry.CodeNotFound, noDNS), summary: "Which resolvers fetched a new DNS answer from this witness after a change, and when"},
			{id: "list-zone-keys", route: "GET /v1/zone-keys", may: access.MayRead, part: true, serve: reads(a.zoneKeys), summary: "The keys that sign DNS zones, and how far a roll-over is"},
			{id: "order-zone-key", route: "POST /v1/zone-keys/{zone}", may: access.MayConfigure, serve: answers(a.orderZoneKey), summary: "Sign a zone, replace its key, say that the parent zone names the new one, or end it"},
			{id: "list-external-records", route: "GET /v1/external-records", may: access.MayRead, part: true, serve: reads(a.listExternal), summary: "Names that the witnesses write into zones of other name servers"},
			{id: "list-pools", route: "GET /v1/pools", may: access.MayRead, serve: reads(a.listPools), summary: "Pools of DNS targets: who is healthy, what is answered, and why"},
			{id: "order-pool", route: "POST /v1/pools/{pool}", may: access.MaySwitch, serve: answers(a.orderPool), summary: "Override the health of a target, choose it, prepare a change, or hold what is answered"},
			{id: "prepare-cluster", route: "POST /v1/clusters/{cluster}/prepare", may: access.MaySwitch, serve: answers(a.prepareCluster), summary: "Lower the TTL of a cluster's names ahead of a planned change"},
		},
		"certificates": {
			// Who becomes a witness can do everything.
			{id: "invite", route: "POST /v1/invites", may: access.MayGiveAccess, serve: answers(a.invite), absent: noIdentity, summary: "Let one new witness in, once"},
			// The invitation is what opens it.
			{id: "join", route: "POST /v1/join", open: true, serve: answers(a.join), absent: noIdentity, summary: "Become a witness, with an invitation"},
			{id: "issue-certificate", route: "POST /v1/certificates", may: access.MayGiveAccess, serve: answers(a.issueCertificate), absent: noIdentity, summary: "Sign the certificate of a client"},
			{id: "list-certificates", route: "GET /v1/certificates", may: access.MayRead, serve: reads(a.listCertificates), summary: "The certificates of witnesses and clients, and when they end"},
		},
		"access": {
			{id: "list-access", route: "GET /v1/access", may: access.MayRead, serve: reads(a.listAccess), summary: "Who may do what, and when they last came"},
			{id: "whoami", route: "GET /v1/access/me", may: access.MayRead, part: true, serve: answers(whoami), summary: "Who asks, as this witness sees it"},
			{id: "get-principal", route: "GET /v1/access/principals/{name}", may: access.MayRead, serve: reads(getPrincipal), summary: "One principal, with the ETag for a change of it"},
			{id: "set-principal", route: "PUT /v1/access/principals/{name}", may: access.MayGiveAccess, serve: answers(a.setPrincipal), summary: "Declare a principal, or change what it may do"},
			{id: "drop-principal", route: "DELETE /v1/access/principals/{name}", may: access.MayGiveAccess, serve: answers(a.dropPrincipal), summary: "Forget a principal with its tokens"},
			{id: "new-token", route: "POST /v1/access/principals/{name}/tokens", may: access.MayGiveAccess, serve: answers(a.newToken), summary: "Make a token; its secret is shown once"},
			{id: "revoke-token", route: "DELETE /v1/access/tokens/{name}", may: access.MayGiveAccess, serve: answers(a.revokeToken), summary: "Revoke a token"},
			{id: "new-break-glass-codes", route: "POST /v1/access/break-glass", may: access.MayGiveAccess, serve: answers(a.newBreakGlassCodes), summary: "Make break-glass codes, each for one use; they are shown once"},
			// The code is what opens it.
			{id: "break-glass", route: "POST /v1/access/break-glass/use", open: true, free: true, serve: answers(a.breakGlass), absent: lacks(o.Access == nil, entry.CodeInvalid, "this witness asks nobody who they are: it needs no break-glass code"), summary: "Trade a break-glass code for a short session that may do everything"},
			{id: "get-session", route: "GET /v1/session", open: true, serve: answers(a.session), summary: "Who a browser is, how it can sign in, and what it may do"},
			{id: "sign-in", route: "POST /v1/session", open: true, free: true, serve: answers(a.signIn), absent: noSessions, summary: "Trade a token or a break-glass code for the cookie of a session"},
			{id: "sign-out", route: "DELETE /v1/session", open: true, serve: answers(a.signOut), absent: noSessions, summary: "End the session of a browser for good"},
			{id: "review-access", route: "POST /v1/access/review", may: access.MayGiveAccess, serve: answers(a.reviewAccess), summary: "Certify what principals may do"},
			{id: "close-cluster", route: "POST /v1/access/close/{name}", may: access.MayGiveAccess, serve: answers(a.closeCluster), summary: "Let the programs of a cluster in only with a principal"},
		},
		"": { // not in the OpenAPI document
			{id: "healthz", route: "GET /healthz", open: true, free: true, serve: plain(healthz)},
			{id: "readyz", route: "GET /readyz", open: true, free: true, serve: plain(a.readyz)},
			{id: "problem", route: "GET /problems/{code}", open: true, free: true, serve: plain(a.explainProblem)},
			{id: "metrics", route: "GET /metrics", may: access.MayRead, serve: plain(a.metrics)},
			{id: "to-provider", route: "GET /v1/session/provider", open: true, live: true, serve: a.navigate(Sessions.ToProvider)},
			{id: "from-provider", route: "GET /v1/session/callback", open: true, live: true, serve: a.navigate(Sessions.FromProvider)},
		},
	}
}

func lacks(missing bool, code entry.Code, why string) error {
	if !missing {
		return nil
	}
	return &entry.Error{Code: code, Msg: why}
}
