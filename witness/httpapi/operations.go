package httpapi

import (
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/manifest"
)

// operation describes one endpoint of the API: its route, its access rules and its handler. An
// operation that sets none of permission, public and probe is refused to every caller.
type operation struct {
	id, summary string // id and summary appear in the OpenAPI document.
	route       string // route has the form "METHOD /path".
	// permission is what a caller needs. It is checked for the target of the input if the input is
	// a [targetedInput], and otherwise for all clusters and hosts.
	permission access.Permission
	// partial means that the permission for any one cluster or host is enough. The handler omits
	// what the caller may not read, or checks the permission again itself.
	partial bool
	public  bool // public means that no authentication is required.
	// probe marks the role checks of load balancers, which have no credentials. They are public
	// unless Options.AuthenticateRoleChecks is set.
	probe bool
	// unlimited exempts the operation from rate limits, like a probe. A refusal would cost as much
	// as the response, and would lock out the clients that need the operation.
	unlimited bool
	// urgent marks the requests that end an outage, and the reads that the fence agent needs for
	// them. Each urgent operation has its own rate limit.
	urgent bool
	// routine marks calls that arrive every few seconds, which are logged only at debug level.
	routine bool
	// periodic marks frequent reports, which are also logged only at debug level. Unlike the
	// rejection of a routine call, the rejection of a report does not delay fencing.
	periodic bool
	// createsRequest marks operations that submit a fencing or switchover request. Their errors
	// state whether the request had an effect.
	createsRequest bool
	// unwatchable marks a GET that is a stream, or that never returns the same response twice. It
	// has no ETag and no long polling.
	unwatchable bool
	// hasOwnWait marks a GET with its own wait parameter, which applies unless the client waits for
	// a change.
	hasOwnWait bool
	// cacheable marks a GET whose response is long and depends only on the clusters and hosts. See
	// [API.renderResponse].
	cacheable bool
	// maxBody is the size limit in bytes for a body that is a file. It is 0 for a JSON body with
	// the default limit.
	maxBody int64
	// maxJSONBody is the size limit in bytes for a JSON body, or 0 for the default limit.
	maxJSONBody int64
	// unavailable is returned instead of calling the handler, if this witness lacks a component
	// that the operation needs.
	unavailable error
	// register adds the operation's handler to the router.
	register registerFunc
	// describesResponses is true if the operation is registered for the OpenAPI document.
	describesResponses bool
	// responseSchema describes the JSON response. It is set only for the OpenAPI document.
	responseSchema *huma.Schema
}

// mayChangeState reports whether an operation is not a GET and requires more than the read
// permission.
func (op *operation) mayChangeState() bool {
	return op.permission != "" && op.permission != access.PermissionRead && !strings.HasPrefix(op.route, "GET ")
}

// operationTable returns all operations of the API, grouped by their tag in the OpenAPI document.
// docs/reference/permissions.md lists the resulting permissions.
func (a *API) operationTable() map[string][]operation {
	o := &a.opts
	standalone := errorIf(o.Membership == nil, entry.CodeNotFound,
		"this is a standalone witness, so witnesses cannot be added, changed or removed")
	noUpdates := errorIf(o.Updater == nil, entry.CodeNotFound,
		"this witness is not an appliance, so it cannot install appliance updates. "+
			"Upgrade its package instead (see docs/guides/maintenance.md)")
	noSettings := errorIf(o.Appliance == nil, entry.CodeNotFound,
		"this witness is not an appliance, so it has no appliance settings. "+
			"Configure the network and the time in its operating system")
	noBackups := errorIf(o.Backups == nil, entry.CodeNotFound, "backups are not available on this witness")
	noIdentity := errorIf(o.CertIssuer == nil, entry.CodeNotFound,
		"this witness cannot issue certificates or invitations, because it has no certificate itself. "+
			"See docs/guides/certificates.md")
	noChecks := errorIf(o.Checker == nil, entry.CodeNotFound, "health checks are not available on this witness")
	noRouting := errorIf(o.Routing == nil, entry.CodeNotFound, "the routing status is not available on this witness")
	noMemberReports := errorIf(o.MemberReports == nil, entry.CodeNotFound,
		"reports of configuration drift and replication slots are not available on this witness")
	noHostHardware := errorIf(o.HostHardware == nil, entry.CodeNotFound,
		"the hardware health of hosts is not available on this witness")
	noReports := errorIf(o.SignedReport == nil, entry.CodeNotFound, "signed reports are not available on this witness")
	noSessions := errorIf(o.Sessions == nil, entry.CodeNotFound,
		"sign-in is not available, because this witness does not authenticate clients")
	return map[string][]operation{
		"witnesses": {
			{
				id:         "status",
				route:      "GET /v1/status",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getStatus),
				summary:    "Get the status of the witnesses and the current problems",
			},
			{
				id:         "overview",
				route:      "GET /v1/overview",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getOverview),
				summary:    "Get the overview: required actions, running operations and the health of all services",
			},
			{
				id:         "list-incidents",
				route:      "GET /v1/incidents",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listIncidents),
				summary:    "List the current problems, grouped by their cause",
			},
			{
				id:         "replication-map",
				route:      "GET /v1/replication-map",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getReplicationMap),
				summary: "Get the sites and clusters, with each cluster's members, " +
					"replication mode and client routes",
			},
			{
				id:         "round-trip-history",
				route:      "GET /v1/round-trips",
				permission: access.PermissionRead,
				register:   serveJSON(a.getRoundTripHistory),
				unavailable: errorIf(o.RoundTripHistory == nil, entry.CodeNotFound,
					"round-trip times are not available on this witness"),
				summary: "Get the recent round-trip times from this witness to the other witnesses",
			},
			{
				id:         "list-witnesses",
				route:      "GET /v1/witnesses",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listWitnesses),
				summary:    "List the witnesses",
			},
			{
				id:         "check-witnesses",
				route:      "GET /v1/witnesses/check",
				permission: access.PermissionRead,
				register:   serveState(a.checkWitnessPlacement),
				summary:    "Check the witness placement for single points of failure",
			},
			{
				id:         "topology",
				route:      "GET /v1/topology",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getTopology),
				summary:    "Get the topology of sites, hosts, power and networks, with single points of failure",
			},
			{
				id:          "add-witness",
				route:       "POST /v1/witnesses",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.addWitness),
				unavailable: standalone,
				summary:     "Add a witness",
			},
			{
				id:          "remove-witness",
				route:       "DELETE /v1/witnesses/{name}",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.removeWitness),
				unavailable: standalone,
				summary:     "Remove a witness permanently",
			},
			{
				id:          "replace-witness",
				route:       "POST /v1/witnesses/{name}/replace",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.replaceWitness),
				unavailable: standalone,
				summary:     "Replace a witness with a new witness",
			},
			{
				id:          "set-witness-address",
				route:       "POST /v1/witnesses/{name}/address",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.setWitnessAddress),
				unavailable: standalone,
				summary:     "Change the peer address of a witness",
			},
			{
				id:          "set-vote",
				route:       "POST /v1/witnesses/{name}/vote",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.setVote),
				unavailable: standalone,
				summary:     "Make a witness voting or non-voting",
			},
			{
				id:          "move-leader",
				route:       "POST /v1/leader",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.moveLeader),
				unavailable: standalone,
				summary:     "Transfer the Raft leadership to another witness",
			},
			{
				id:         "drift",
				route:      "GET /v1/drift",
				permission: access.PermissionRead,
				register:   serveJSON(a.detectDrift),
				unavailable: errorIf(o.Drift == nil, entry.CodeNotFound,
					"this is a standalone witness, so there are no other witnesses to compare"),
				summary: "List the configuration drift between the witnesses",
			},
			{
				id:         "hardware",
				route:      "GET /v1/hardware",
				permission: access.PermissionRead,
				register:   serveJSON(a.getHardware),
				unavailable: errorIf(o.Hardware == nil, entry.CodeNotFound,
					"hardware monitoring is not available on this witness"),
				summary: "Get the hardware status of this witness",
			},
			{
				id:          "put-update",
				route:       "PUT /v1/update",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.putUpdate),
				unavailable: noUpdates,
				maxBody:     api.UpdateChunkSize + 1,
				summary:     "Upload a chunk of an appliance update",
			},
			{
				id:          "install-update",
				route:       "POST /v1/update",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(a.installUpdate),
				unavailable: noUpdates,
				summary:     "Verify and install the uploaded appliance update",
			},
			{
				id:          "get-appliance",
				route:       "GET /v1/appliance",
				permission:  access.PermissionRead,
				register:    serveJSON(a.getApplianceSettings),
				unavailable: noSettings,
				summary:     "Get the settings of this appliance",
			},
			{
				id:          "set-appliance",
				route:       "POST /v1/appliance",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(wrapTrialHandler(a.changeSettings)),
				unavailable: noSettings,
				summary:     "Apply new appliance settings, which are reverted unless you confirm them",
			},
			{
				id:          "confirm-appliance",
				route:       "POST /v1/appliance/confirm",
				permission:  access.PermissionWitnesses,
				register:    serveJSON(wrapTrialHandler(a.confirmSettings)),
				unavailable: noSettings,
				summary:     "Make new appliance settings permanent, provided that the witness is healthy",
			},
			{
				id:          "backup-status",
				route:       "GET /v1/backup",
				permission:  access.PermissionRead,
				register:    serveState(a.backupStatus),
				unavailable: noBackups,
				summary:     "Get the status of the backups on this witness",
			},
			{
				id:          "create-backup",
				route:       "POST /v1/backup",
				permission:  access.PermissionConfigure,
				register:    serveRaw(a.makeBackup),
				unavailable: noBackups,
				summary:     "Create a backup of the witness cluster, encrypted with the configured public keys",
			},
		},
		"clusters": {
			{
				id:         "list-clusters",
				route:      "GET /v1/clusters",
				permission: access.PermissionRead,
				partial:    true,
				cacheable:  true,
				register:   serveState(a.listClusters),
				summary:    "List the clusters and their primaries",
			},
			{
				id:         "get-cluster",
				route:      "GET /v1/clusters/{cluster}",
				permission: access.PermissionRead,
				urgent:     true,
				register:   serveState(a.getCluster),
				summary:    "Get a cluster",
			},
			{
				id:         "cluster-overview",
				route:      "GET /v1/clusters/{cluster}/overview",
				permission: access.PermissionRead,
				register:   serveState(a.clusterOverview),
				summary:    "Get a cluster with its failover forecast, fence devices and DNS names",
			},
			{
				id:          "cluster-lag",
				route:       "GET /v1/clusters/{cluster}/lag",
				permission:  access.PermissionRead,
				register:    serveState(a.clusterLag),
				unavailable: noChecks,
				summary:     "Get the replication lag of a cluster in the last hour",
			},
			{
				id:          "list-member-drift",
				route:       "GET /v1/member-drift",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveState(a.listClusterDrift),
				unavailable: noMemberReports,
				summary:     "List the configuration differences between the members of each cluster",
			},
			{
				id:          "cluster-drift",
				route:       "GET /v1/clusters/{cluster}/drift",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveState(a.clusterDrift),
				unavailable: noMemberReports,
				summary:     "Get the configuration differences between the members of a cluster",
			},
			{
				id:          "cluster-slots",
				route:       "GET /v1/clusters/{cluster}/slots",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveState(a.clusterSlots),
				unavailable: noMemberReports,
				summary:     "List the logical replication slots, and whether each would survive a failover",
			},
			{
				id:          "report-member",
				route:       "POST /v1/clusters/{cluster}/member-config",
				permission:  access.PermissionKeys,
				periodic:    true,
				maxJSONBody: api.MaxMemberReportBytes,
				register:    serveJSON(a.reportMemberConfig),
				unavailable: noMemberReports,
				summary:     "Report the configuration of a cluster member (called by witness-agent)",
			},
			{
				id:          "replication-traffic",
				route:       "GET /v1/replication-traffic",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveState(a.getReplicationTraffic),
				unavailable: errorIf(o.Traffic == nil, entry.CodeNotFound, "this witness does not measure traffic"),
				summary:     "Get the replication volume between sites and its egress cost",
			},
			{
				id:         "explain-cluster",
				route:      "GET /v1/clusters/{cluster}/explain",
				permission: access.PermissionRead,
				register:   serveState(a.explainCluster),
				summary:    "Explain the state of a cluster, with the result of every failover rule",
			},
			{
				id:         "cluster-history",
				route:      "GET /v1/clusters/{cluster}/history",
				permission: access.PermissionRead,
				register:   serveState(a.clusterHistory),
				summary:    "List the failovers and switchovers of a cluster, with their phases",
			},
			{
				id:         "get-run",
				route:      "GET /v1/clusters/{cluster}/runs/{run}",
				permission: access.PermissionRead,
				register:   serveState(a.getTransition),
				summary:    "Get a failover or switchover, with its phases, rules and events",
			},
			{
				id:         "list-runs",
				route:      "GET /v1/runs",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listTransitions),
				summary:    "List the latest failovers and switchovers of all clusters",
			},
			{
				id:             "switchover",
				route:          "POST /v1/clusters/{cluster}/switchover",
				permission:     access.PermissionSwitchover,
				urgent:         true,
				createsRequest: true,
				register:       serveRaw(a.requestSwitchover),
				summary:        "Switch a cluster over to another member",
			},
			{
				id:         "pause-cluster",
				route:      "POST /v1/clusters/{cluster}/pause",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.newMaintenanceHandler(true)),
				summary:    "Put a cluster with `kind: lease` into maintenance mode",
			},
			{
				id:         "resume-cluster",
				route:      "POST /v1/clusters/{cluster}/resume",
				permission: access.PermissionSwitchover,
				urgent:     true,
				register:   serveJSON(a.newMaintenanceHandler(false)),
				summary:    "Take a cluster with `kind: lease` out of maintenance mode",
			},
			{
				id:          "epoch-token",
				route:       "GET /v1/clusters/{cluster}/token",
				permission:  access.PermissionKeys,
				unwatchable: true,
				register:    serveJSON(a.issueEpochToken),
				unavailable: errorIf(o.Sign == nil, entry.CodeInvalid,
					"internal error: this witness started without its token signer. Report this as a bug"),
				summary: "Get a signed token that names the current primary and its epoch (promotion counter)",
			},
			{
				id:         "list-tasks",
				route:      "GET /v1/clusters/{cluster}/tasks",
				permission: access.PermissionKeys,
				urgent:     true,
				routine:    true,
				register:   serveState(a.listTasks),
				summary:    "List the recovery plan steps that the agent on a host must run now",
			},
			{
				id:         "end-task",
				route:      "POST /v1/clusters/{cluster}/tasks/{execution}/{step}",
				permission: access.PermissionKeys,
				urgent:     true,
				register:   serveJSON(a.endTask),
				summary:    "Report the result of a recovery plan step (called by witness-agent)",
			},
			{
				id:         "qnetd",
				route:      "GET /v1/qnetd",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getQnetdStatus),
				summary:    "Get the clients and votes of the corosync quorum device",
			},
		},
		"plans": { // The handlers check their permission again, for all clusters of the plan.
			{
				id:         "list-plans",
				route:      "GET /v1/plans",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listPlans),
				summary:    "List the recovery plans, including the plan that Quorate generates for each cluster",
			},
			{
				id:         "get-plan",
				route:      "GET /v1/plans/{plan}",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getPlan),
				summary:    "Get a recovery plan with its steps",
			},
			{
				id:         "start-plan",
				route:      "POST /v1/plans/{plan}/executions",
				permission: access.PermissionSwitchover,
				partial:    true,
				urgent:     true,
				register:   serveRaw(a.startPlan),
				summary:    "Run a recovery plan, or preview it with a dry run",
			},
			{
				id:         "list-executions",
				route:      "GET /v1/executions",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listExecutions),
				summary:    "List the plan executions",
			},
			{
				id:         "get-execution",
				route:      "GET /v1/executions/{execution}",
				permission: access.PermissionRead,
				partial:    true,
				urgent:     true,
				register:   serveState(a.getExecution),
				summary:    "Get an execution (one run of a recovery plan) with the status of its steps",
			},
			{
				id:         "approve-execution",
				route:      "POST /v1/executions/{execution}/approve",
				permission: access.PermissionApprove,
				partial:    true,
				urgent:     true,
				register:   serveJSON(a.newStepApprovalHandler(false)),
				summary:    "Approve a step of a running recovery plan that is waiting for approval",
			},
			{
				id:         "deny-execution",
				route:      "POST /v1/executions/{execution}/deny",
				permission: access.PermissionApprove,
				partial:    true,
				urgent:     true,
				register:   serveJSON(a.newStepApprovalHandler(true)),
				summary:    "Deny a step of a running recovery plan that is waiting for approval",
			},
			{
				id:         "pause-execution",
				route:      "POST /v1/executions/{execution}/pause",
				permission: access.PermissionSwitchover,
				partial:    true,
				urgent:     true,
				register:   serveJSON(a.newPauseHandler(false)),
				summary:    "Pause a running recovery plan for up to one hour",
			},
			{
				id:         "resume-execution",
				route:      "POST /v1/executions/{execution}/resume",
				permission: access.PermissionSwitchover,
				partial:    true,
				urgent:     true,
				register:   serveJSON(a.newPauseHandler(true)),
				summary:    "Resume a paused recovery plan",
			},
			{
				id:         "abort-execution",
				route:      "POST /v1/executions/{execution}/abort",
				permission: access.PermissionSwitchover,
				partial:    true,
				urgent:     true,
				register:   serveRaw(a.abortExecution),
				summary:    "Abort a running recovery plan, even if the witnesses have no quorum",
			},
			{
				id:         "start-failback",
				route:      "POST /v1/executions/{execution}/failback",
				permission: access.PermissionSwitchover,
				partial:    true,
				urgent:     true,
				register:   serveRaw(a.startFailback),
				summary:    "Return each cluster to its previous primary after a run of a recovery plan (failback)",
			},
		},
		"leases": {
			{
				id:         "acquire",
				route:      "POST /v1/leases/{lease}/acquire",
				permission: access.PermissionKeys,
				urgent:     true,
				routine:    true,
				register:   serveJSON(a.acquireLease),
				summary:    "Register a member or renew its registration, and acquire the lease if it is available",
			},
			{
				id:         "renew",
				route:      "POST /v1/leases/{lease}/renew",
				permission: access.PermissionKeys,
				urgent:     true,
				routine:    true,
				register:   serveJSON(a.renewLease),
				summary:    "Send a member's heartbeat, which also renews the lease if the member holds it",
			},
			{
				id:         "renew-all",
				route:      "POST /v1/leases/renew",
				permission: access.PermissionKeys,
				partial:    true,
				urgent:     true,
				routine:    true,
				register:   serveJSON(a.renewLeaseBatch),
				summary:    "Renew or acquire many leases in one request",
			},
			{
				id:         "release",
				route:      "POST /v1/leases/{lease}/release",
				permission: access.PermissionKeys,
				urgent:     true,
				register:   serveJSON(a.releaseLease),
				summary:    "Release a lease after the service has stopped",
			},
		},
		"load balancers": {
			{
				id:       "cluster-role",
				route:    "GET /v1/clusters/{cluster}/role/{role}",
				probe:    true,
				register: serveRaw(a.checkClusterRole),
				summary:  roleSummary,
			},
			{
				id:       "member-role",
				route:    "GET /v1/clusters/{cluster}/role/{role}/{member}",
				probe:    true,
				register: serveRaw(a.checkMemberRole),
				summary:  roleSummary,
			},
		},
		"fencing": {
			{
				id:         "list-fences",
				route:      "GET /v1/fences",
				permission: access.PermissionRead,
				partial:    true,
				urgent:     true,
				register:   serveState(a.listFences),
				summary:    "List the hosts with their fencing status",
			},
			{
				id:         "get-fence",
				route:      "GET /v1/fences/{id}",
				permission: access.PermissionRead,
				urgent:     true,
				register:   serveState(a.getFence),
				summary:    "Get a power action and the result from each fence device, by action ID or request ID",
			},
			{
				id:          "follow-fence",
				route:       "GET /v1/fences/{id}/events",
				permission:  access.PermissionRead,
				urgent:      true,
				unwatchable: true,
				register:    serveRaw(a.followFence),
				summary:     "Stream the events of a request or power action until it finishes (server-sent events)",
			},
			{
				id:         "fence-history",
				route:      "GET /v1/fences/history",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listFenceHistory),
				summary:    "List past power-offs and power-ons with their requester, reason and result",
			},
			{
				id:         "fence-test",
				route:      "POST /v1/hosts/{host}/fence-test",
				permission: access.PermissionFenceTest,
				register:   serveJSON(a.testHostFencing),
				unavailable: errorIf(o.TestHostFencing == nil, entry.CodeInvalid,
					"fence drivers are not available on this witness"),
				summary: "Test the fence devices of a host from this witness, without changing its power state",
			},
			{
				id:             "fence",
				route:          "POST /v1/fences",
				permission:     access.PermissionFence,
				urgent:         true,
				createsRequest: true,
				register:       serveRaw(a.requestFence),
				summary:        "Power a host off or on, and verify the result",
			},
			{
				id:         "report-sbd",
				route:      "POST /v1/hosts/{host}/sbd",
				permission: access.PermissionFence,
				routine:    true,
				register:   serveJSON(a.reportSBD),
				summary:    "Report whether SBD is armed on a corosync node",
			},
			{
				id:             "confirm-off",
				route:          "POST /v1/hosts/{host}/confirm-off",
				permission:     access.PermissionConfirmOff,
				urgent:         true,
				createsRequest: true,
				register:       serveRaw(a.confirmOff),
				summary:        "Confirm as an operator that a host is off",
			},
		},
		"requests": {
			{
				id:         "list-requests",
				route:      "GET /v1/requests",
				permission: access.PermissionRead,
				partial:    true,
				urgent:     true,
				register:   serveState(a.listRequests),
				summary:    "List the fencing and switchover requests, or find one by its idempotency key",
			},
			{
				id:         "get-request",
				route:      "GET /v1/requests/{id}",
				permission: access.PermissionRead,
				urgent:     true,
				hasOwnWait: true,
				register:   serveJSON(a.getRequest),
				summary:    "Get the status of a fencing or switchover request",
			},
			// The actual permission is the one that the request needed. See
			// cancelInput.requiredPermission.
			{
				id:         "cancel",
				route:      "POST /v1/requests/{id}/cancel",
				permission: access.PermissionFence,
				urgent:     true,
				register:   serveJSON(a.cancelRequest),
				summary:    "Cancel a request that has not started yet",
			},
			{
				id:         "approve",
				route:      "POST /v1/requests/{id}/approve",
				permission: access.PermissionApprove,
				urgent:     true,
				register:   serveRaw(a.approveRequest),
				summary:    "Approve another user's fencing or switchover request",
			},
			{
				id:         "deny",
				route:      "POST /v1/requests/{id}/deny",
				permission: access.PermissionApprove,
				urgent:     true,
				register:   serveRaw(a.denyRequest),
				summary:    "Deny a request that is waiting for approval",
			},
		},
		"configuration": {
			{
				id:         "get-config",
				route:      "GET /v1/config",
				permission: access.PermissionRead,
				register:   serveState(a.getConfig),
				summary:    "Get the configuration, with secrets masked",
			},
			{
				id:         "put-config",
				route:      "PUT /v1/config",
				permission: access.PermissionConfigure,
				register:   serveJSON(a.putConfig),
				maxBody:    manifest.MaxBytes,
				summary:    "Replace the entire configuration, and remove all objects that the request omits",
			},
			{
				id:         "patch-config",
				route:      "PATCH /v1/config",
				permission: access.PermissionConfigure,
				register:   serveJSON(a.patchConfig),
				maxBody:    manifest.MaxBytes,
				summary:    "Create or update configuration objects, and keep all other objects",
			},
			{
				id:         "delete-config",
				route:      "DELETE /v1/config",
				permission: access.PermissionConfigure,
				register:   serveJSON(a.deleteConfig),
				summary:    "Remove configuration objects by name",
			},
			{
				id:         "validate-config",
				route:      "POST /v1/config/validate",
				permission: access.PermissionRead,
				register:   serveJSON(a.validateConfig),
				maxBody:    manifest.MaxBytes,
				summary:    "Validate a configuration, and list its errors or changes",
			},
			{
				id:          "search-vms",
				route:       "POST /v1/vm-search",
				permission:  access.PermissionConfigure,
				register:    serveJSON(a.searchVMs),
				maxJSONBody: 128 << 10,
				unavailable: errorIf(o.SearchVMs == nil, entry.CodeInvalid,
					"fence drivers are not available on this witness"),
				summary: "Search a virtualization platform for virtual machines, without changing anything",
			},
			{
				id:         "list-changes",
				route:      "GET /v1/changes",
				permission: access.PermissionRead,
				register:   serveState(listChanges),
				summary:    "List the pending, unreviewed and recent configuration changes",
			},
			{
				id:         "get-change",
				route:      "GET /v1/changes/{id}",
				permission: access.PermissionRead,
				register:   serveState(getChange),
				summary:    "Get a configuration change and its diff (secrets are masked)",
			},
			{
				id:         "approve-change",
				route:      "POST /v1/changes/{id}/approve",
				permission: access.PermissionApprove,
				register:   serveJSON(a.approveChange),
				summary:    "Approve another user's configuration change, and apply it",
			},
			{
				id:         "reject-change",
				route:      "POST /v1/changes/{id}/reject",
				permission: access.PermissionApprove,
				register:   serveJSON(a.rejectChange),
				summary:    "Reject a pending configuration change",
			},
			{
				id:         "review-change",
				route:      "POST /v1/changes/{id}/review",
				permission: access.PermissionApprove,
				register:   serveJSON(a.reviewChange),
				summary:    "Record that you reviewed another user's emergency configuration change",
			},
			{
				id:         "get-secrets",
				route:      "GET /v1/secrets",
				permission: access.PermissionRead,
				register:   serveState(a.getSecretsStatus),
				summary:    "Get the encryption status of the stored secrets",
			},
			{
				id:         "rotate-secrets",
				route:      "POST /v1/secrets/rotate",
				permission: access.PermissionConfigure,
				register:   serveJSON(a.rotateSecrets),
				unavailable: errorIf(o.Secrets == nil, entry.CodeInvalid,
					"secret encryption is not available on this witness"),
				summary: "Re-encrypt the stored secrets with a new key",
			},
		},
		"services": {
			{
				id:         "get-availability",
				route:      "GET /v1/availability",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getAvailability),
				summary:    "Get the measured availability of the services in a month, compared with their objectives",
			},
			{
				id:         "list-service-reports",
				route:      "GET /v1/service-reports",
				permission: access.PermissionRead,
				register:   serveState(listServiceReports),
				summary:    "List the months that have a service level report",
			},
			{
				id:          "get-service-report",
				route:       "GET /v1/service-reports/{month}",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveRaw(a.getServiceReport),
				unavailable: noReports,
				summary:     "Get the signed service level report of a month",
			},
			{
				id:          "list-risks",
				route:       "GET /v1/risks",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true, // An analysis after every change of the state would take too much CPU time.
				register:    serveState(a.listRisks),
				summary:     "List the risks to the business services, ranked by impact",
			},
			{
				id:         "list-risk-history",
				route:      "GET /v1/risks/history",
				permission: access.PermissionRead,
				register:   serveState(listRiskHistory),
				summary:    "List when each risk was opened and closed",
			},
			{
				id:         "list-services",
				route:      "GET /v1/services",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listServices),
				summary:    "List the business services with their status and objectives",
			},
			{
				id:         "get-service",
				route:      "GET /v1/services/{service}",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getService),
				summary:    "Get a business service with its configuration and dependencies",
			},
			{
				id:          "whatif",
				route:       "GET /v1/whatif",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true, // An analysis after every change of the state would take too much CPU time.
				register:    serveState(a.getWhatIf),
				summary:     "Predict the impact of component failures on the services and clusters",
			},
			{
				id:          "get-service-runbook",
				route:       "GET /v1/services/{service}/runbook",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveState(a.getServiceRunbook),
				summary:     "Get the runbook of a business service, and its changes since the last sign-off",
			},
			{
				id:          "download-service-runbook",
				route:       "GET /v1/services/{service}/runbook/document",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveRaw(a.downloadServiceRunbook),
				summary:     "Download the runbook of a business service as HTML or Markdown",
			},
			{
				id:         "sign-off-runbook",
				route:      "POST /v1/services/{service}/runbook/sign-off",
				permission: access.PermissionApprove,
				partial:    true,
				register:   serveJSON(a.signOffRunbook),
				summary:    "Sign off the current revision of a business service's runbook",
			},
			{
				id:         "list-components",
				route:      "GET /v1/whatif/components",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listWhatIfComponents),
				summary:    "List the components whose failure can be simulated",
			},
		},
		"drills": {
			{
				id:         "list-drills",
				route:      "GET /v1/drills",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listDrills),
				summary:    "List the drills with their next run and last result",
			},
			{
				id:         "drill-history",
				route:      "GET /v1/drills/history",
				permission: access.PermissionRead,
				register:   serveState(a.drillHistory),
				summary:    "Get the results and trends of drills, and list what the drills have not tested",
			},
			// The actual permission depends on the kind of drill. See
			// drillInput.requiredPermission.
			{
				id:         "run-drill",
				route:      "POST /v1/drills/{drill}/run",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.runDrill),
				summary:    "Start a drill now, unless a current problem or a blackout window blocks it",
			},
			{
				id:         "skip-drill",
				route:      "POST /v1/drills/{drill}/skip",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.skipDrill),
				summary:    "Skip the next scheduled run of a drill",
			},
			{
				id:          "get-report",
				route:       "GET /v1/reports/{id}",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveRaw(a.getReport),
				unavailable: noReports,
				summary:     "Get the signed report of a recovery plan run or a drill",
			},
			{
				id:          "get-year-report",
				route:       "GET /v1/annual-reports/{year}",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveRaw(a.getYearReport),
				unavailable: noReports,
				summary:     "Get the signed report of all drills in a year",
			},
			// Accepting a result requires an approver. See noteInput.requiredPermission.
			{
				id:         "add-note",
				route:      "POST /v1/reports/{id}/notes",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.addNote),
				summary:    "Add a note to a report, or sign off on the reported result",
			},
		},
		// The handlers for a single alert check their permission again, for all clusters of the
		// alert.
		"alerts": {
			{
				id:         "list-conditions",
				route:      "GET /v1/conditions",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listConditions),
				summary:    "List the current problems, the most severe first",
			},
			{
				id:       "get-runbook",
				route:    "GET /v1/runbooks/{kind}",
				public:   true,
				register: serveRaw(getRunbook),
				summary:  "Get the runbook for a kind of alert",
			},
			{
				id:         "list-alerts",
				route:      "GET /v1/alerts",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listAlerts),
				summary:    "List the open alerts, or all stored alerts",
			},
			{
				id:         "get-alert",
				route:      "GET /v1/alerts/{alert}",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getAlert),
				summary:    "Get an alert with its notification history",
			},
			{
				id:         "acknowledge-alert",
				route:      "POST /v1/alerts/{alert}/acknowledge",
				permission: access.PermissionAcknowledge,
				partial:    true,
				register:   serveJSON(a.acknowledgeAlert),
				summary:    "Acknowledge an alert and stop its escalation",
			},
			{
				id:         "test-receiver",
				route:      "POST /v1/receivers/{name}/test",
				permission: access.PermissionAcknowledge,
				register:   serveJSON(a.testReceiver),
				unavailable: errorIf(o.Receivers == nil, entry.CodeInvalid,
					"alert notifications are not available on this witness"),
				summary: "Send a test notification to a receiver from each witness",
			},
			{
				id:         "review-alerts",
				route:      "GET /v1/alert-review",
				permission: access.PermissionRead,
				register:   serveState(reviewAlerts),
				summary:    "List the unacknowledged alerts of a month",
			},
		},
		"routing": {
			{
				id:          "get-routing",
				route:       "GET /v1/routing",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveState(a.getRouting),
				unavailable: noRouting,
				summary:     "Get the service addresses, their routes and the BGP sessions of all witnesses",
			},
			{
				id:          "check-routing",
				route:       "POST /v1/routing/check",
				permission:  access.PermissionRead,
				partial:     true,
				register:    serveJSON(a.checkRouting),
				unavailable: noRouting,
				summary:     "Check from every witness that the primary answers at each service address",
			},
		},
		"checks": {
			{
				id:          "list-checks",
				route:       "GET /v1/checks",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveJSON(a.listChecks),
				unavailable: noChecks,
				summary:     "List the health checks with the latest result from each witness",
			},
			{
				id:          "list-baselines",
				route:       "GET /v1/baselines",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveJSON(a.listBaselines),
				unavailable: errorIf(o.Baselines == nil, entry.CodeNotFound,
					"internal error: this witness started without its baseline measurements. Report this as a bug"),
				summary: "List the normal values (baselines) measured for network paths and databases",
			},
			{
				id:          "cluster-backups",
				route:       "GET /v1/clusters/{cluster}/backups",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveState(a.getClusterBackups),
				unavailable: errorIf(o.ClusterBackups == nil, entry.CodeNotFound,
					"backup reports are not available on this witness"),
				summary: "Get the age, retention and last restore test of a cluster's database backups",
			},
			{
				id:          "report-backup",
				route:       "POST /v1/clusters/{cluster}/backups",
				permission:  access.PermissionKeys,
				routine:     true,
				register:    serveJSON(a.reportBackup),
				unavailable: noChecks,
				summary:     "Report the latest database backup of a cluster (called by witness-agent)",
			},
			{
				id:          "report-storage",
				route:       "POST /v1/checks/{name}/reports",
				permission:  access.PermissionReportStorage,
				routine:     true,
				register:    serveJSON(a.reportStorage),
				unavailable: noChecks,
				summary:     "Report the state of a GlusterFS volume or a Ceph cluster (called by witness-agent)",
			},
		},
		"events": {
			{
				id:         "list-events",
				route:      "GET /v1/events",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listEvents),
				summary:    "List the events, or stream them with follow=1",
			},
			{
				id:          "follow-events",
				route:       "GET /v1/events/stream",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveRaw(a.streamEvents),
				summary:     "Stream events as server-sent events, with the sequence number as the event ID",
			},
			{
				id:          "follow-reads",
				route:       "GET /v1/live",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveRaw(a.streamLiveReads),
				summary: "Watch several GET endpoints, " +
					"and receive each response again when it changes (server-sent events)",
			},
		},
		"hardware": {
			{
				id:          "list-host-hardware",
				route:       "GET /v1/hardware-health",
				permission:  access.PermissionRead,
				partial:     true,
				unwatchable: true,
				register:    serveState(a.listHostHardware),
				unavailable: noHostHardware,
				summary:     "List the hosts with the health and redundancy of their power supplies and storage",
			},
			{
				id:          "get-host-hardware",
				route:       "GET /v1/hosts/{host}/hardware",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveState(a.getHostHardware),
				unavailable: noHostHardware,
				summary:     "Get the power supplies, volumes and drives of a host",
			},
			{
				id:         "list-contracts",
				route:      "GET /v1/contracts",
				permission: access.PermissionRead,
				register:   serveState(listContracts),
				summary:    "List the warranties, licenses and support contracts, with the cost of upcoming renewals",
			},
		},
		"audit": {
			{
				id:         "audit",
				route:      "GET /v1/audit",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.getAuditStatus),
				summary:    "Get the archiving and signing status of the audit log",
			},
			{
				id:         "audit-keys",
				route:      "GET /v1/audit/keys",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listAuditKeys),
				summary:    "List the current and former public signing keys of the witnesses",
			},
			{
				id:          "audit-export",
				route:       "GET /v1/audit/export",
				permission:  access.PermissionRead,
				unwatchable: true,
				register:    serveRaw(a.exportAuditLog),
				unavailable: errorIf(o.Audit == nil, entry.CodeInvalid,
					"the audit archive is not available on this witness"),
				summary: "Export the audit log as a signed, verifiable file",
			},
		},
		"dns": {
			{
				id:         "list-zones",
				route:      "GET /v1/dns",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listZones),
				summary:    "List the DNS zones that the witnesses serve",
			},
			{
				id:         "show-zone",
				route:      "GET /v1/dns/{zone}",
				permission: access.PermissionRead,
				register:   serveRaw(a.showZone),
				summary:    "Get a DNS zone as this witness serves it, in RFC 1035 format",
			},
			{
				id:          "trace-name",
				route:       "GET /v1/trace",
				permission:  access.PermissionRead,
				register:    serveJSON(a.traceDNSName),
				unavailable: errorIf(o.TraceDNS == nil, entry.CodeNotFound, dnsDisabledMessage),
				summary:     "Explain the DNS response for a name",
			},
			{
				id:          "propagation",
				route:       "GET /v1/propagation",
				permission:  access.PermissionRead,
				register:    serveJSON(a.listDNSPropagation),
				unavailable: errorIf(o.DNSPropagation == nil, entry.CodeNotFound, dnsDisabledMessage),
				summary:     "List which DNS resolvers have fetched a changed record from this witness, and when",
			},
			{
				id:         "list-zone-keys",
				route:      "GET /v1/zone-keys",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listZoneKeys),
				summary:    "List the DNSSEC keys and the status of their rollovers",
			},
			{
				id:         "update-zone-key",
				route:      "POST /v1/zone-keys/{zone}",
				permission: access.PermissionConfigure,
				register:   serveJSON(a.updateZoneKey),
				summary:    "Enable or disable DNSSEC for a zone, roll over its key, or confirm its DS record",
			},
			{
				id:         "list-external-records",
				route:      "GET /v1/external-records",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveState(a.listExternalRecords),
				summary:    "List the records that the witnesses manage at external DNS providers",
			},
			{
				id:         "list-pools",
				route:      "GET /v1/pools",
				permission: access.PermissionRead,
				register:   serveState(a.listPools),
				summary:    "List the DNS pools with the health of their targets and their current responses",
			},
			{
				id:         "override-pool",
				route:      "POST /v1/pools/{pool}",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.overridePool),
				summary: "Override a DNS pool: set a target's health, select a target, " +
					"lower the TTL or freeze the response",
			},
			{
				id:         "prepare-cluster",
				route:      "POST /v1/clusters/{cluster}/prepare",
				permission: access.PermissionSwitchover,
				register:   serveJSON(a.prepareCluster),
				summary:    "Lower the DNS TTL of a cluster before a planned change",
			},
		},
		"certificates": {
			// A new witness can do everything, so an invitation requires the permission to manage
			// access.
			{
				id:          "invite",
				route:       "POST /v1/invites",
				permission:  access.PermissionAccess,
				register:    serveJSON(a.createInvitation),
				unavailable: noIdentity,
				summary:     "Create a single-use invitation for a new witness",
			},
			// The invitation authenticates this call.
			{
				id:          "join",
				route:       "POST /v1/join",
				public:      true,
				register:    serveJSON(a.joinWitnessCluster),
				unavailable: noIdentity,
				summary:     "Join the witness cluster with an invitation",
			},
			{
				id:          "issue-certificate",
				route:       "POST /v1/certificates",
				permission:  access.PermissionAccess,
				register:    serveJSON(a.issueCertificate),
				unavailable: noIdentity,
				summary:     "Issue a client certificate",
			},
			{
				id:         "list-certificates",
				route:      "GET /v1/certificates",
				permission: access.PermissionRead,
				register:   serveState(a.listCertificates),
				summary:    "List the witness and client certificates with their expiry dates",
			},
		},
		"access": {
			{
				id:         "list-access",
				route:      "GET /v1/access",
				permission: access.PermissionRead,
				register:   serveState(a.listAccess),
				summary:    "List the users and service accounts (principals) with their roles and last use",
			},
			{
				id:         "whoami",
				route:      "GET /v1/access/me",
				permission: access.PermissionRead,
				partial:    true,
				register:   serveJSON(getCallerIdentity),
				summary:    "Get the identity of the caller",
			},
			{
				id:         "get-principal",
				route:      "GET /v1/access/principals/{name}",
				permission: access.PermissionRead,
				register:   serveState(getPrincipal),
				summary:    "Get a principal (a user or service account) with its roles",
			},
			{
				id:         "set-principal",
				route:      "PUT /v1/access/principals/{name}",
				permission: access.PermissionAccess,
				register:   serveJSON(a.setPrincipal),
				summary:    "Create or update a principal (a user or service account)",
			},
			{
				id:         "delete-principal",
				route:      "DELETE /v1/access/principals/{name}",
				permission: access.PermissionAccess,
				register:   serveJSON(a.deletePrincipal),
				summary:    "Delete a user or service account and its tokens",
			},
			{
				id:         "create-token",
				route:      "POST /v1/access/principals/{name}/tokens",
				permission: access.PermissionAccess,
				register:   serveJSON(a.createToken),
				summary:    "Create a token (its secret is returned only once)",
			},
			{
				id:         "revoke-token",
				route:      "DELETE /v1/access/tokens/{name}",
				permission: access.PermissionAccess,
				register:   serveJSON(a.revokeToken),
				summary:    "Revoke a token",
			},
			{
				id:         "create-break-glass-codes",
				route:      "POST /v1/access/break-glass",
				permission: access.PermissionAccess,
				register:   serveJSON(a.createBreakGlassCodes),
				summary:    "Create single-use break-glass codes, which are returned only once",
			},
			// The break-glass code authenticates this call.
			{
				id:        "break-glass",
				route:     "POST /v1/access/break-glass/use",
				public:    true,
				unlimited: true,
				register:  serveJSON(a.useBreakGlassCode),
				unavailable: errorIf(o.Authenticator == nil, entry.CodeInvalid,
					"a break-glass code is not needed, because this witness does not authenticate clients"),
				summary: "Exchange a break-glass code for a short-lived admin session",
			},
			{
				id:       "get-session",
				route:    "GET /v1/session",
				public:   true,
				register: serveJSON(a.getSession),
				summary:  "Get the identity, sign-in methods and permissions of a browser session",
			},
			{
				id:          "sign-in",
				route:       "POST /v1/session",
				public:      true,
				unlimited:   true,
				register:    serveJSON(a.signIn),
				unavailable: noSessions,
				summary:     "Exchange a token or a break-glass code for a session cookie",
			},
			{
				id:          "sign-out",
				route:       "DELETE /v1/session",
				public:      true,
				register:    serveJSON(a.signOut),
				unavailable: noSessions,
				summary:     "End a browser session",
			},
			{
				id:         "review-access",
				route:      "POST /v1/access/review",
				permission: access.PermissionAccess,
				register:   serveJSON(a.reviewAccess),
				summary:    "Record that the roles of the given users and service accounts were reviewed",
			},
			{
				id:         "enforce-access",
				route:      "POST /v1/access/enforce/{name}",
				permission: access.PermissionAccess,
				register:   serveJSON(a.enforceClusterAccess),
				summary:    "Require authentication from the clients of a cluster",
			},
		},
		"": { // These operations are not in the OpenAPI document.
			{id: "healthz", route: "GET /healthz", public: true, unlimited: true, register: servePlain(serveLiveness)},
			{id: "readyz", route: "GET /readyz", public: true, unlimited: true, register: servePlain(a.serveReadiness)},
			{
				id:        "problem",
				route:     "GET /problems/{code}",
				public:    true,
				unlimited: true,
				register:  servePlain(a.explainProblem),
			},
			{
				id:         "metrics",
				route:      "GET /metrics",
				permission: access.PermissionRead,
				register:   servePlain(a.serveMetrics),
			},
			{
				id:          "to-provider",
				route:       "GET /v1/session/provider",
				public:      true,
				unwatchable: true,
				register:    a.newOIDCRedirectHandler(SessionManager.StartOIDCSignIn),
			},
			{
				id:          "from-provider",
				route:       "GET /v1/session/callback",
				public:      true,
				unwatchable: true,
				register:    a.newOIDCRedirectHandler(SessionManager.FinishOIDCSignIn),
			},
		},
	}
}

// errorIf returns an error with the code and message if a component is missing, and nil otherwise.
func errorIf(missing bool, code entry.Code, why string) error {
	if !missing {
		return nil
	}
	return &entry.Error{Code: code, Msg: why}
}
