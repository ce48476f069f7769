# This file adds to the OpenAPI document what the table of operations and the Go types cannot express. See openapi.go.
# docs/reference/http-api.md explains which changes are compatible.


# These values are merged into the document.
document:
  info:
    description: |
      The HTTP API of Quorate, a quorum witness and fencing service. Use it to read the status of clusters, to request switchovers and fencing, and to manage the configuration. Every witness serves this API.

      - Every response, including an error, has the headers Quorate-Node, Quorate-Index, Quorate-Age and X-Request-Id. A response also has the header Traceparent if the request had one.
      - A response has the header "Quorate-Overloaded: true" if any witness has been short of CPU time within the last 30 seconds. A client should then wait longer before it repeats a slow request.
      - An operation that accepts If-None-Match returns an ETag.
      - Errors use the format of RFC 9457 (problem details).
      - Under /v1, a request with an unknown or duplicate query parameter or body field is refused.
      - From release 1.0 on, the values of an `enum` do not change within /v1. An `x-extensible-enum` lists the current values, and later releases may add more. Responses may gain new fields.
      - The format `go-duration` is a number with a unit, such as 90s or 1h30m. In the configuration, a duration can also be a whole number of days, such as 90d. Other duration fields are plain numbers, and `x-unit` gives their unit.
      - `x-permission` is the permission that an operation requires, and `x-roles` lists the roles that have it. A role can be limited to a cluster, a site or a tier. The admin role has all permissions.
      - This document is at /openapi.json and /openapi.yaml, and as OpenAPI 3.0 at /openapi-3.0.json and /openapi-3.0.yaml.
    license: {name: Apache-2.0, url: "https://www.apache.org/licenses/LICENSE-2.0"}
  servers: [{url: /, description: Any witness}]
  tags:
    - {name: access, description: "Principals, roles, tokens and sessions (RBAC and SSO)"}
    - {name: audit, description: The signed audit log}
    - {name: certificates, description: Certificates for witnesses and clients}
    - {name: checks, description: Synthetic health checks and baselines}
    - {name: clusters, description: "Cluster status, failover history and switchovers"}
    - {name: configuration, description: The configuration and its secrets}
    - {name: dns, description: "DNS zones, DNSSEC keys and pools"}
    - {name: alerts, description: "Current problems, alerts and receivers"}
    - {name: drills, description: "Recovery drills and signed reports"}
    - {name: events, description: The event history and event streams}
    - {name: fencing, description: "Fencing (STONITH) and power control of hosts"}
    - {name: hardware, description: "Hardware health of hosts, and warranties, licenses and support contracts"}
    - {name: leases, description: "Leases for services that must have at most one active instance"}
    - {name: load balancers, description: "Health checks that report their result in the HTTP status code. They also accept HEAD and OPTIONS"}
    - {name: plans, description: "Recovery plans and their executions"}
    - {name: requests, description: "Status, approval and cancellation of fencing and switchover requests"}
    - {name: routing, description: "Service addresses, BGP sessions, anycast and Sentinel names"}
    - {name: services, description: "Business services, their dependencies and their objectives"}
    - {name: witnesses, description: "Status, membership and maintenance of the witnesses"}
  paths:
    /healthz:
      get:
        operationId: healthz
        tags: [load balancers]
        summary: Check that the process is running (liveness)
        responses:
          "200": {description: The process is running., content: &text {text/plain: {schema: {type: string}}}}
    /readyz:
      get:
        operationId: readyz
        tags: [load balancers]
        summary: Check that the witness has quorum and has loaded its state (readiness)
        responses:
          "200": {description: The witness is ready., content: *text}
          "503": {description: The witness is not ready. The body gives the reason., content: *text}
    /problems/{code}:
      get:
        operationId: problem
        tags: [witnesses]
        summary: Explain an error code
        parameters: [{name: code, in: path, required: true, schema: {type: string}, description: The error code.}]
        responses:
          "200": {description: A one-line explanation with the next step., content: *text}
          "404": {$ref: "#/components/responses/NotFound"}
    /v1/session/provider:
      get:
        operationId: to-provider
        tags: [access]
        summary: Redirect a browser to the identity provider to sign in
        parameters: [{name: to, in: query, schema: {type: string}, description: "The web UI page to open after signing in, such as #/clusters/shop."}]
        responses: &onwards
          "303": {description: "Redirects the browser. After a failure, it redirects to the web UI, which shows the reason.", headers: {Location: {schema: {type: string}}, Set-Cookie: {schema: {type: string}}, Referrer-Policy: {schema: {type: string}}}}
          "404": {$ref: "#/components/responses/NotFound"}
          "429": {$ref: "#/components/responses/Exhausted"}
    /v1/session/callback:
      get:
        operationId: from-provider
        tags: [access]
        summary: Complete a sign-in (the redirect URI for the identity provider)
        responses: *onwards
    /metrics:
      get:
        operationId: metrics
        tags: [witnesses]
        summary: Get Prometheus metrics (needs no credentials on an unencrypted port)
        responses:
          "200": {description: The metrics in the Prometheus text format., content: *text}
  components:
    securitySchemes:
      token: {type: http, scheme: bearer, description: "A Quorate token (qt_…), or a token from your identity provider."}
      certificate: {type: mutualTLS, description: "A client certificate (mTLS), such as one from `witnessctl cert issue`."}
    parameters:
      Quorate-By: {name: Quorate-By, in: header, schema: &string {type: string}, description: "The name of a user. A service account sends this header when it acts for that user."}
      Quorate-Reason: {name: Quorate-Reason, in: header, schema: *string, description: "The reason for the change, which is recorded in the audit log."}
      Quorate-Ticket: {name: Quorate-Ticket, in: header, schema: *string, description: "The ID of the change or incident in your ticket system."}
      X-Request-Id: {name: X-Request-Id, in: header, schema: *string, description: "An ID for the request. It is returned in the response and written to the log."}
      Traceparent: {name: Traceparent, in: header, schema: *string, description: "The W3C trace context. A valid value is returned in the response and written to the log."}
    headers:
      Quorate-Node: {schema: *string, description: The witness that sent the response.}
      Quorate-Index: {schema: {type: integer, format: int64, minimum: 0}, description: The Raft log index of the witness's state.}
      Quorate-Age: {schema: {type: number, format: double, x-unit: seconds}, description: Seconds since the witness last had contact with a quorum.}
      X-Request-Id: {schema: *string, description: "The ID from the request, or a generated ID if the request had none."}
      Traceparent: {schema: *string, description: "The trace context from the request, if it was valid."}
      ETag: {schema: *string, description: "The version of the response. To read the object only if it has changed, send this value in If-None-Match. To update the object only if it is unchanged, send it in If-Match (where the operation lists that header)."}
      Location: {schema: *string, description: The URL at which to read the status of the request.}
      Idempotent-Replayed: {schema: {type: boolean}, description: "True if an earlier request had the same idempotency key. In that case, the response shows the current status of the original request, and no new request was created."}
      Retry-After: {schema: {type: integer, x-unit: seconds}, description: Seconds to wait before retrying.}
      WWW-Authenticate: {schema: *string, description: "Bearer"}
    schemas:
      Action:
        properties:
          evidence: {$ref: "#/components/schemas/Evidence", description: "the commands sent to the fence devices, and the power states that the devices reported; absent until the action has ended"}
          executor: {description: "the witness that was assigned to run the action; absent if the Raft leader runs it"}
          outcome: {description: "result of the action. Only `confirmed` means success. The value `refused` means that no command was sent to a device. If the value is `unknown`, treat the host as running"}
          grade: {description: "how the result was confirmed. For example, `observed-off` means that a fence device reported the host as off"}
      Event:
        properties:
          seq: {description: "the sequence number, which is the same on all witnesses"}
          kind: {description: "a stable identifier for the type of event; later releases may add more"}
      Health:
        properties:
          cause: {description: "a stable ID for the cause of the health status. To look it up, run `witnessctl explain ID`. The health checks for load balancers show it only to callers with read permission for the cluster"}
      Request:
        properties:
          status: {description: "the status of the request. The value `approval` means that the request is waiting for a second user's approval. The values `done`, `refused` and `failed` are final"}
          rule: {description: the ID of the rule that refused the request}
          "off": {description: "for a reboot: the ID of the action that powered the host off"}
          action: {description: the ID of the action that carries out the request; several requests can share an action}

# The error responses, by HTTP status.
errors:
  "400": {name: Invalid, description: "The request is invalid. Nothing was changed."}
  "401": {name: Unauthenticated, description: "The credentials are missing or invalid.", headers: [WWW-Authenticate]}
  "403": {name: Forbidden, description: "The caller does not have permission. The `rule` field identifies the reason."}
  "404": {name: NotFound, description: "The object does not exist, or this witness does not have the feature."}
  "409": {name: Conflict, description: "The request conflicts with the current state. Read the state again before you retry.", headers: &ended [Location, Idempotent-Replayed]}
  "412": {name: Outdated, description: "The object no longer matches the ETag in If-Match. Nothing was changed."}
  "413": {name: TooLarge, description: "The request body is too large."}
  "415": {name: WrongType, description: "The content type of the request body is not supported."}
  "422": {name: Refused, description: "A safety rule refused the request. The `rule` field has the ID of the rule.", headers: *ended}
  "424": {name: NotKnown, description: "The result is unknown, so do not retry automatically. If the `code` field is `unconfirmed`, the action has ended, but its result could not be verified. If it is `in-doubt`, the request may or may not have been accepted. To find out, query GET /v1/requests?consistent=1&key=KEY, using the `key` field of this response.", headers: *ended}
  "429": {name: Exhausted, description: "A rate limit or quota was reached.", headers: [Retry-After]}
  "500": {name: Internal, description: "The witness had an internal error. Its log has the details."}
  "503": {name: NoQuorum, description: "The witness cannot reach a quorum.", headers: [Retry-After]}
  default: {name: Other, description: "Any other error. The `code` field identifies its type."}

# These values are merged into the operations, by operation ID. A null removes a value.
operations:
  fence: &order
    responses:
      "200":
        description: The request has completed, or it was a dry run.
        content: &request {application/json: {schema: {$ref: "#/components/schemas/RequestStatusBody"}}}
        headers: &taken {Location: {$ref: "#/components/headers/Location"}, Idempotent-Replayed: {$ref: "#/components/headers/Idempotent-Replayed"}}
      "202": {description: "The request is in progress or is waiting for approval. This is not an error. The `effect` field shows whether the request has started or can still be canceled.", content: *request, headers: *taken}
      "424": {$ref: "#/components/responses/NotKnown"}
  switchover: *order
  confirm-off: *order
  approve: *order
  start-plan: &start
    description: Requires the switchover permission for all clusters of the plan, and the fence permission for the hosts that the plan may power off or on.
    responses:
      "200": {description: "The result of the dry run.", content: &execution {application/json: {schema: {$ref: "#/components/schemas/ExecutionBody"}}}}
      "202": {description: "The execution has started.", content: *execution, headers: *taken}
      "424": {$ref: "#/components/responses/NotKnown"}
  start-failback: *start
  resume-execution:
    description: Requires the same permissions as starting the recovery plan.
  abort-execution:
    responses:
      "202": {description: "The abort is queued, because the witnesses have no Raft leader. This witness will abort the execution after a leader is elected.", content: *execution}
  cancel:
    description: Requires the same permission as the request that you want to cancel. A service account can cancel only its own requests.
    x-permission: null
    x-roles: [admin, fencer, operator]
  cluster-role: &role
    responses:
      "200": {description: "The member has the requested role. If the request names no member, at least one member has the role."}
      "503":
        $ref: null
        description: "The role check failed, and the `text` field gives the reason. If this witness cannot determine the role, the body is an error object (Problem) instead."
        content:
          application/json: {schema: {$ref: "#/components/schemas/RoleCheckResponse"}}
          application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}
  member-role: *role
  end-task:
    responses:
      "409": {$ref: "#/components/responses/Conflict"}
  epoch-token:
    responses:
      "409": {$ref: "#/components/responses/Conflict"}
      "422": {$ref: "#/components/responses/Refused"}
  acquire: &lease
    responses:
      "422": {$ref: "#/components/responses/Refused"}
  renew: *lease
  list-events:
    responses:
      "200": {content: &stream {text/event-stream: {schema: {$ref: "#/components/schemas/Event"}}}}
  follow-events:
    responses:
      "200": &events {description: "A server-sent events (SSE) stream. Each SSE message has an Event object in `data`, its sequence number in `id`, and no `event` line. An Event of the kind `gap` warns that some events are missing.", content: *stream}
  follow-reads:
    responses:
      "200": {description: "A stream of server-sent events without names or IDs. For each API path that you request, the stream sends the current response, and then a new response after every change. A heartbeat arrives about once a second.", content: {text/event-stream: {schema: {$ref: "#/components/schemas/LiveEvent"}}}}
  follow-fence:
    responses:
      "200": *events
      "204": {description: "The request or action has ended, and there are no more events."}
  sign-in: &session
    responses:
      "200": {headers: {Set-Cookie: {description: "Sets or clears the session cookie.", schema: {type: string}}}}
  sign-out: *session
  show-zone:
    responses:
      "200": {description: "The zone in the zone file format of RFC 1035.", content: {application/json: null, <<: *text}, headers: {Content-Type: null}}
  get-runbook:
    responses:
      "200": {description: "The runbook as plain text.", content: {application/json: null, <<: *text}, headers: {Content-Type: null}}
  download-service-runbook:
    responses:
      "200":
        description: The runbook as one self-contained file.
        content: {application/json: null, text/html: {schema: {type: string}}, text/markdown: {schema: {type: string}}}
        headers: {Content-Type: null}
  sign-off-runbook:
    description: Requires the approve permission for all clusters of the service. It also requires the read permission for every cluster that the runbook's recovery plans include. The request must name the current revision of the runbook, or it fails with the code `conflict`.
  get-report: &report
    responses:
      "200":
        description: The signed report. Store it unmodified, or its signatures cannot be verified.
        content: {application/json: {schema: {type: object, format: null, contentEncoding: null, contentMediaType: null}}, text/html: {schema: {type: string}}}
  get-year-report: *report
  get-service-report:
    description: The report covers all services, so the caller needs a role that is not limited to a cluster, site or tier. The report of the current month is marked as partial.
    responses:
      "200":
        description: The signed report. Store it unmodified, or its signatures cannot be verified. The JSON report contains the hashes of the HTML and CSV files.
        content: {application/json: {schema: {type: object, format: null, contentEncoding: null, contentMediaType: null}}, text/html: {schema: {type: string}}, text/csv: {schema: {type: string}}, application/zip: {schema: {type: string}}}
  run-drill:
    description: A `witness-loss` drill requires the `witnesses` permission. All other drills require the `switchover` permission. The `fence-test`, `partition` and `delay` drills also require the `fence` permission, because they can power off a host.
    responses:
      "424": {$ref: "#/components/responses/NotKnown"}
  add-note:
    description: Adding a note of the kind `accepted`, which signs off the report's result, requires the approve permission. Any other note requires the switchover permission.
    x-permission: null
    x-roles: [admin, approver, operator]
  create-backup:
    responses:
      "200":
        description: The encrypted backup.
        content: {application/json: null, application/x-tar: &bytes {schema: {type: string, format: binary}}}
        headers: {Content-Type: null}
  audit-export:
    responses:
      "200": {description: "One JSON object per line, or one CEF record per line with format=cef.", content: {application/jsonl: *bytes, <<: *text}}
  put-config: &config
    requestBody:
      description: "The configuration as YAML or JSON. It is parsed as YAML, regardless of the Content-Type. String fields also accept numbers, and null means not set.\n\nThe API returns secrets as `********`. For an unchanged fence device, you can send that placeholder back to keep the stored secret. For a device with any changed setting, you must send the real secrets."
      content: {application/json: {schema: {$ref: "#/components/schemas/Config"}}}
  patch-config: *config
  validate-config: *config

# Each entry lists the values of an enum and the fields that use it. An open enum may gain values.
# TestEnumsMatchConstants compares the values with the constants in a package whose name or type matches a pattern.
words:
  - {go: witness/cluster ^Status, of: [Request.status, RequestView.status], are: [pending, approval, running, done, refused, failed]}
  - {go: witness/change ^Status, of: [ConfigChange.status], are: [pending, applied, rejected, expired, superseded, unreviewed, reviewed]}
  - {go: witness/cluster ^Request, of: [Request.kind, RequestView.kind], are: [fence-off, fence-on, fence-unblock, confirm-off, switchover, reboot]}
  - {go: witness/cluster ^Action, of: [Action.kind, PlannedAction.kind], are: [fence-off, fence-on, fence-unblock, release, revoke, switchover, self-fenced]}
  - {go: witness/cluster ^Outcome$, of: [Action.outcome], are: [pending, confirmed, refused, unknown]}
  - {go: witness/cluster ^Transition(Failover|Switchover|Handover), of: [Transition.kind, TransitionDetail.kind], are: [failover, switchover, handover]}
  - {go: witness/cluster ^Transition(Running|Completed|Blocked|Failed), of: [Transition.state, TransitionDetail.state], are: [running, completed, blocked, failed]}
  - go: witness/host ^Evidence$
    of: [Action.grade, HostView.grade, HostView.evidence, Release.grade]
    are: [unknown, clean, observed-off, feeds-off, storage, sync-replication, self-fenced, assumed, confirmed-by-operator, unfenced, restored, withdrawn]
  - {go: fencing ^EvidenceKind$, of: [Evidence.grade, DeviceEvidence.grade, Reading.proves], are: [observed-off, feeds-off, storage, self-fenced, confirmed-by-operator, unknown]}
  - {go: fencing ^PowerState$, of: [Reading.state, PartReading.state, FenceTest.state], are: ["on", "off", transition, unknown]}
  - {of: [DeviceTest.state], are: ["on", "off", transition, unknown, blocklisted, not blocklisted, partly blocklisted]}
  - {go: witness/entry ^Severity(Info|Warn|Alert), of: [Event.level], are: [info, warn, alert]}
  - {go: witness/entry ^Override, of: [Override.state], are: [up, down, primary, prepare, hold, release, clear]}
  - {go: witness/health ^(Yes|No|Wait|Overridden)$, of: [Finding.verdict], are: ["yes", "no", wait, overridden]}
  - {go: witness/access ^Kind(User|ServiceAccount|Witness)$, of: [Caller.kind, SessionBody.kind], open: true, are: [user, service-account, witness]}
  - {go: witness/access ^Auth, of: [SessionBody.auth_method], open: true, are: [certificate, token, provider, break-glass]}
  - {go: witness/recovery ^Step, of: [StepSpec.kind, ExecutionStep.kind], open: true, are: [check, approve, drain, switchover, failover, fence, hook, dns, wait, verify, notify, drill, network]}
  - {go: witness/recovery ^Mode, of: [Execution.mode], open: true, are: [planned, failover, drill, after-failover]}
  - {of: [Execution.state], open: true, are: [pending, running, undoing, completed, stopped, aborted, rolled-back]}
  - {of: [ExecutionStep.state], open: true, are: [pending, running, done, failed, skipped]}
  - {of: [StartExecutionRequest.mode]}
  - {of: [StatusBody.role], are: [leader, follower, candidate]}
  - {of: [ClusterView.kind, ClusterSpec.kind, ServiceSummary.kind], open: true, are: [patroni, corosync, lease]}
  - {go: witness/cluster ^Method(BGP|VIP), of: [ServiceAddress.method], open: true, are: [bgp, vip]}
  - {go: witness/host ^Signal(Reach|Session|Renewal|Rejected|Overloaded), of: [Signal.kind], open: true, are: [reach, session, renewal, rejected, overloaded]}
  - go: witness/health ^Cause
    of: [Health.cause]
    open: true
    are: [ready, unfenced, quorum-at-risk, paused, no-candidate, no-device, device-unreachable, wrong-device, wrong-host, device-unchecked, fence-limit, no-vote, vote-not-transferable, unconfigured-node, switchover,
      witness-isolated, primary-unresponsive, primary-unhealthy, membership-unstable, fencing, self-fencing, electing, vote-moving, no-primary-yet, no-successor, fencing-unconfirmed, failover-blocked, no-quorum,
      evidence-lost, quorum-at-one-site, manual-failover, assumed, fence-unavailable, unknown-fencing, replica-api-unreachable,
      untested-device, unknown-site, apply-lag, residency, witness-cpu-starved]
  - go: witness/health ^Impaired
    of: [Impairment.cause]
    open: true
    are: [disk-full, disk-error, address-rejected, address-mismatch, unreachable, certificate, refused, wiped, stopped, rolled-back, moved-or-copied, diverged, disputed, skipping-entry, behind]
  # These fields have their values in their struct tags.
  - {of: [PlacementRisk.kind, Loss.kind], open: true}
  - {go: witness/api ^Code$, of: [Problem.code]}
  - {of: [BatchError.code], open: true, are: [invalid, not-found, forbidden, refused]}
  - {go: witness/api ^Effect$, of: [RequestStatusBody.effect, RequestView.effect, Problem.effect]}
  - {go: witness/health ^Status$, of: [Health.status, ServiceSummary.status]}
  - {go: witness/host ^Loss, of: [Loss.what], open: true}
  - {go: witness/host ^Ready, of: [HostView.fenceable]}
  - {go: witness/api ^Role(Primary|Replica|Absent|CoPrimary), of: [MemberView.role]}
  - {go: witness/manifest ^(Added|Removed|Changed)$, of: [Change.op]}
  - {go: witness/membership ^Credential, of: [PendingWitness.credential]}
  - {go: hw ^ShutdownKind$, of: [HardwareBody.last_shutdown]}
  - {go: hw ^SecureBoot$, of: [HardwareBody.secure_boot]}
  - {go: hw ^Trial, of: [Trial.state]}

# These lists give the units of numbers and the strings that are durations. An item is the name of a field or parameter,
# or Schema.field. Fields of the types api.Duration and entry.Duration need no entry.
units:
  seconds: [age, last_age, primary_for, fenced_for, power_off_seconds, CheckResult.duration, DeviceTest.duration, duration_seconds, outage_seconds, outage_within_seconds, contact_limit, node_timeout,
    device_time_seconds, overhead_seconds, oldest_age,
    witness_timeout, Clock.offset, Clock.jumped, Trial.limit, SettingsRequest.limit, Watchdog.timeout, seconds_left, ResolverFetch.after,
    LagBody.step, FailureForecast.loss, FailureForecast.seconds, FailureScenario.loss, FailureScenario.seconds, TransitionSummary.seconds,
    TaskFault.delay_seconds, SelfFencing.seconds, WhatIfImpact.seconds, WhatIfObjective.seconds, FailureDataLoss.seconds, FailureDataLoss.isolated_seconds, FailureDataLoss.max_seconds,
    ServiceSummary.rto, ServiceSummary.rpo, ServiceView.rpo, LastDrill.rto, LastDrill.rpo, RoundTrip.rtt,
    RoundTripPoint.rtt, RoundTripHistoryBody.step,
    no_quorum_for, StorageReport.duration, StorageReportResponse.interval,
    next_call_in, self_fencing_timeout, apply_lag, failing_for, BaselineTTLCandidate.pause, BaselineTTLAnalysis.observed, BaselineTTLAnalysis.latest, ttl, degraded_ttl, negative_ttl]
  go-duration: [wait, max_age, FenceRequest.timeout, SwitchoverRequest.timeout, PoolOverrideRequest.for, DNSPrepareRequest.for, TokenRequest.ttl, ds_ttl]

# These are the descriptions of body fields that are too long for a `doc` struct tag. A key is package.Struct.Field, with
# the Go struct that declares the field. A description also applies wherever that struct is embedded.
descriptions:
  adminapi.ClusterView.Mode: >-
    the replication mode that the most recent primary reported (only for lease clusters). Absent if replication is
    asynchronous
  adminapi.ClusterView.PreparedChange: >-
    the upcoming switchover for which the cluster's DNS TTL has been lowered; absent if there is none
  adminapi.ConfigCheckResponse.Warnings: >-
    problems that do not make the configuration invalid. These include single points of failure for fencing, and DNS
    records whose target does not exist
  adminapi.HostView.Evidence: >-
    how the fencing of the host was confirmed. Pacemaker relies on this value to treat the host as fenced. Absent if
    fencing is not confirmed, or if the host may have rejoined its cluster
  adminapi.HostView.Fenced: >-
    true if a fence device or an operator has confirmed that the host is off. The value returns to false when the host
    is seen running again
  adminapi.HostView.Trust: >-
    the verification results of the host's fence devices. Each entry shows whether a device has reported the host's
    power state correctly. Devices without a result are omitted
  adminapi.HostView.Warnings: >-
    single points of failure for fencing this host, and warnings from this witness's latest device check
  adminapi.Overview.RoundTrips: >-
    the measured round-trip time between each pair of reachable witnesses. To see this field, you need a read permission
    that is not limited to a cluster, site or tier
  adminapi.PlacementCheckBody.RoundTrips: >-
    the shortest round-trip time (in seconds) between each pair of witnesses during the last 30 seconds. The outer key
    is the source witness, and the inner key is the destination witness
  adminapi.ServiceSummary.LastDrill: >-
    the latest drill result. A drill that passed without measuring RTO or RPO does not replace an earlier result that
    has measurements
  adminapi.SessionBody.CSRF: >-
    the CSRF token. A browser must send it in the Quorate-CSRF header of every request whose method is not GET
  adminapi.SessionBody.Permissions: >-
    for each permission that the user has, the clusters to which it applies, or * for all
  adminapi.StatusBody.Conditions: >-
    the current problems, as in GET /v1/conditions. Problems with clusters, hosts and DNS names are limited to 100
    entries in total. All other problems share another 100 entries
  adminapi.StatusBody.Forecasts: >-
    the failover forecasts for the ten running clusters with the weakest protection. Each forecast covers three
    scenarios: the primary's host fails, that host fails together with its BMC, or the whole site fails. For all
    clusters, use GET /v1/clusters
  adminapi.WitnessesBody.PendingWitnesses: >-
    witnesses that are allowed to join but have not joined yet. To see this field, you need a read permission that is
    not limited to a cluster, site or tier
  api.AbortRequest.Rollback: >-
    if true, the abort also rolls the plan back. It moves the primaries back to where they were, and powers on the hosts
    that the plan powered off. This rollback requires the same permissions as starting the plan
  api.AccessBody.AccessControlDisabled: >-
    true if no user or service account exists. Any client on an unencrypted port then has all permissions
  api.AccessBody.UnenforcedClusters: >-
    the clusters for which access control is not enforced yet. They were already running when access control was
    enabled. Their clients need no credentials on unencrypted ports
  api.Alert.Notification: >-
    the sequence number of the alert's latest notification. It increases whenever receivers are notified of a change
  api.Alert.NotificationType: >-
    the type of the latest notification
  api.ApprovalRequest.By: >-
    the name of the user who approves or denies the request. For an authenticated caller, the account name is recorded
    instead. Users cannot approve their own requests
  api.CertRequest.Kind: >-
    the kind of certificate to issue. The default, `principal`, is for a user or service account. The value `qdevice` is
    for the nodes of a corosync cluster
  api.CertRequest.TTL: >-
    seconds for which the certificate is valid. The default is one year, or ten years for a corosync cluster
  api.CheckStatus.Verdict: >-
    the overall result of the check. The value `failing` means that the check fails on most witnesses. The value `path`
    means that it fails on only some witnesses, which suggests a network problem
  api.ChecksBody.Witnesses: >-
    the witnesses that are expected to run the checks. A missing result means that the witness is unreachable or has not
    run the check yet
  api.Condition.Causes: >-
    the possible causes of this problem, root cause first. If any of them is active, this problem gets no alert of its
    own. It is added to the alert of the first active cause in this list
  api.DrillTrend.Sparkline: >-
    a text chart of the last 24 drill results, scaled from 0 to the worst result. An `x` marks a drill that did not
    pass, a `?` marks a drill that was not measured, and a dot marks a drill that did not run
  api.ExecutionBody.Execution: >-
    one run of a recovery plan. A dry run returns a preview with the results of the initial checks. The preview has no
    ID, and its state is `pending`
  api.ExecutionBody.PreviousDurations: >-
    the durations of the plan's last three executions in seconds, newest first. They exclude the time spent waiting for
    operators. Only a dry run returns this field
  api.ExecutionBody.Queued: >-
    true if the abort must wait, because the witnesses have no Raft leader. It takes effect after a leader is elected.
    Clients do not have to wait for that: this witness already resumes any traffic that the plan has paused
  api.FailsafeReport.Active: >-
    true if the primary is running in failsafe mode. This means that it could not renew its lease in time, but keeps
    running with the consent of all standbys. Only the primary sends this field
  api.FailsafeReport.Port: >-
    the UDP port on which the member's agent accepts failsafe requests. Absent if the member does not use failsafe mode
  api.FailsafeReport.Remaining: >-
    how many more seconds the primary may keep running in failsafe mode, at most. In that mode, the primary needs a
    time-limited permission from every standby. A standby sends this field after it stops renewing its permission. The
    value is the time left on that permission, plus the time that the primary needs to stop
  api.FailsafeReport.Stopped: >-
    the standby's acknowledgment of `failsafe.stop` in a lease response. The standby must first stop renewing its
    permission for the primary to run in failsafe mode. It then copies `failsafe.generation` from that response into
    this field
  api.FailsafeResponse.Key: >-
    the secret that authenticates the primary to this standby. In failsafe mode, the primary asks each standby for
    permission to keep running. If this field is absent, the standby must refuse
  api.FailsafeResponse.Peers: >-
    the standbys that the primary must contact in failsafe mode. Without the witnesses, the primary may keep running
    only while it has permission from all of these standbys. Only the primary receives this field
  api.FailsafeResponse.Stop: >-
    true if the primary's lease has expired. The standby must then stop renewing its permission for the primary to run
    in failsafe mode. Afterwards, it must acknowledge this in the field `failsafe.stopped` of its report
  api.FencePathView.Status: >-
    the status of the host's fence device. The value `passive` means that the device is a manual procedure or a
    watchdog, so the witnesses cannot operate it. The value `wrong` means that the device reported the host as off while
    the host was running. The value `none` means that the host has no fence device
  api.FenceRequest.By: >-
    the name of the person who makes the request. A service account can set this field to the user on whose behalf it
    acts. For an authenticated user, the field is ignored, and the user's own name is recorded
  api.FenceRequest.Failover: >-
    set this field if the power-off is meant to trigger a failover. It identifies the primary to replace. The host must
    run this primary and no other, and a replica must be eligible for promotion. Otherwise, the request is refused
  api.FenceRequest.IdempotencyKey: >-
    an idempotency key, which makes the request safe to retry. The key must be unique among all clients of the cluster.
    A different request with the same key is refused. Only the last 500 requests are checked for this key
  api.FenceRequest.Requester: >-
    the cluster node that asks for the fencing, as a host name, an address or a member name. A service account sets this
    field when it acts for a node. The request is refused if that node is on the losing side of a network partition
  api.FenceRequest.Timeout: >-
    cancel the request if it has not started within this time; the default is 30s and the maximum is 24h
  api.LastDrill.Result: >-
    the result of the drill. The value `passed` means that the RTO and RPO were measured, and that they met the
    objectives in effect at the time of the drill
  api.LeaseRequest.BootID: >-
    the boot ID of the caller's machine, used to detect a reboot. A session cannot be renewed after a reboot. The client
    must wait until the old session expires, send a release request for it, and then start a new session
  api.LeaseRequest.MachineID: >-
    identifies the caller's machine across reboots. A session accepts calls only from the machine that started it
  api.LeaseRequest.Session: >-
    a random session ID that identifies one run of the client process. Keep it secret and store it on disk, because it
    is required to release the lease
  api.LeaseRequest.Uptime: >-
    the uptime of the caller's machine in seconds. It must not decrease within a session. The witnesses treat a call
    with a lower uptime as outdated, and refuse it
  api.LeaseResponse.Action: >-
    what the client must do. If the value is `serve`, run as the primary. If it is `release`, stop accepting writes and
    then release the lease. If it is `follow`, replicate from the lease holder. If it is `acquire`, try to acquire the
    lease, which is free. If it is `wait`, change nothing
  api.LeaseResponse.Base: >-
    the replication position at which the current primary was promoted. Any writes that a former primary made after this
    position are lost
  api.LeaseResponse.NextCallIn: >-
    when to call again, in seconds. Count from the moment that you sent the request. The value is at most a third of
    `ttl`
  api.MemberReport.ApplyLag: >-
    the member's approximate delay in applying replicated changes, in seconds, rounded down. Any value above 0 blocks a
    switchover to this member, so omit this field if the delay is small
  api.MemberReport.CurrentHistory: >-
    the member's current replication ID. It must be a key of the `position` map. Set this field if the service uses one
    ID at a time, as Redis does. Omit it if the service uses several independent IDs, such as GTID domains
  api.MemberReport.Failure: >-
    the failure that made the primary step down. Send this field only when you release the lease, and omit it if the
    release was planned
  api.MemberReport.HasAllWrites: >-
    true if this member restarted while it was the primary, and lost none of its replicated writes. The witnesses check
    this claim against the positions of the replicas before they promote the member again
  api.MemberReport.LostWrites: >-
    a description of the writes that this former primary has and the new primary lacks. The witnesses record the
    description as an event
  api.MemberReport.MayBePrimary: >-
    true if the member might be accepting writes without holding the lease. This prevents split-brain in a new cluster:
    no other member becomes the first primary while this field is true
  api.MemberReport.Mode: >-
    the primary's replication mode. Omit this field for asynchronous replication. With `sync`, every acknowledged write
    is also on a replica. With `alone`, a synchronous primary has stopped waiting for its replicas. This blocks
    failover, because the replicas may lack writes. The primary must report `alone` and receive the witnesses'
    confirmation before it stops waiting
  api.MemberReport.Position: >-
    the replication position of the member, with one offset for each GTID domain or replication ID. It includes data
    that the member has received but not yet applied. Omit this field for a service without data
  api.MemberReport.SelfFencing: >-
    the mechanism that stops the service if the lease client hangs. The value `watchdog` means a hardware watchdog. The
    value `software` means a process, a kernel timer or softdog
  api.MemberReport.SelfFencingTimeout: >-
    the longest time, in seconds, that self-fencing needs to stop the service after the lease expires
  api.MemberReport.Seq: >-
    the sequence number of this status report within the client's session. The witnesses use it to ignore reports that
    arrive out of order. You must increase it whenever `mode` changes
  api.MemberReport.StartsReadOnly: >-
    true if the service starts read-only after a boot, and stays read-only until it acquires the lease. If this field is
    false, the witnesses never power the host on automatically
  api.MemberReport.Unchecked: >-
    the reason why the lease client cannot check the health of the running primary. Setting this field never causes a
    failover
  api.MemberReport.Unreachable: >-
    the members whose service (such as the database) is unreachable from the primary. A switchover to one of these
    members is refused, but a failover to one of them is allowed
  api.MemberReport.Unreplicated: >-
    set this field if replicas that appear up to date may still lack some of the primary's writes. The value gives the
    reason. While this field is set, no replica is promoted
  api.MemberReport.WritesBlocked: >-
    the reason why the primary accepts no writes. This field changes the cluster's health status, but does not cause a
    failover. Set it only for problems that a failover would not fix
  api.PoolOverrideRequest.State: >-
    the override to apply. The values `up` and `down` override the health of a target. The value `primary` makes DNS
    return only that target. The value `prepare` lowers the TTL before a change. The value `hold` freezes the DNS
    responses, and `release` unfreezes them. The value `clear` removes an override
  api.PrimaryLease.SecondsLeft: >-
    seconds until the lease expires unless it is renewed; 0 if it has expired or was revoked. Only the Raft leader
    reports values above 0
  api.ReleaseRequest.Epoch: >-
    the epoch (promotion number) of the lease to release. You can omit it if you send `leave: true`. That ends the
    session and releases its lease, regardless of the epoch
  api.ReportNoteRequest.Kind: >-
    the kind of note. A note of the kind `done` records the result of an action item. A note of the kind `accepted`
    records that its author accepts the result of the report
  api.RequestOutcome.Effect: |-
    what the request has changed so far. Absent if the witness did not process the request.

    - `none`: Nothing was changed, and nothing will be.
    - `pending`: No command has been sent to a device yet. You can still cancel the request.
    - `started`: The request is running, and its result is not known yet.
    - `done`: The request succeeded.
    - `unknown`: The request may have changed something. It may also still start, until its `deadline`.
  api.RequestView.Effect: >-
    what the request has changed so far. For the values, see the field `effect` in the response to POST /v1/fences
  api.RoundTrip.RTT: >-
    the round-trip time between the two witnesses in seconds. It is the minimum over the last 30 seconds, rounded
  api.SBDStatus.WatchdogTimeout: >-
    the timeout that the kernel reports for the watchdog device that sbd uses
  api.SettingsRequest.ConfirmTimeout: >-
    seconds within which you must confirm the new settings, or they are reverted. The default is 180
  api.SettingsRequest.Settings: >-
    the settings to change; omitted settings keep their values, and an empty string restores the default
  api.StartExecutionRequest.Hash: >-
    the hash that a dry run returned. Send it to make sure that you run what you previewed. The witnesses refuse to
    start if the plan, the current primaries or their destinations have changed since the dry run
  api.StartExecutionRequest.Mode: >-
    how the plan moves the primaries. With `planned`, they step down gracefully. With `failover`, they are powered off,
    and writes that have not reached a replica are lost. A primary that is already at the destination is not powered off
  api.StepApprovalRequest.By: >-
    the name of the user who approves or denies the step. For an authenticated caller, the account name is recorded
    instead. Users cannot approve a step of a plan that they started
  api.SwitchoverRequest.IdempotencyKey: >-
    an idempotency key, which makes the request safe to retry. The key must be unique among all clients of the cluster.
    A different request with the same key is refused. Only the last 500 requests are checked for this key
  api.SwitchoverRequest.Timeout: >-
    cancel the request if it has not started within this time; the default is 30s and the maximum is 24h
  api.ZoneKey.Signs: >-
    what the key signs. The value `keys` means that it is a key signing key (KSK). The value `records` means a zone
    signing key (ZSK), and `everything` means a combined signing key
  api.ZoneKey.Stage: |-
    the stage of the key in its life cycle.

    - `incoming`: The key is published, but not all resolvers know it yet.
    - `ready`: Add the key's DS record to the parent zone now.
    - `active`: The key is in use.
    - `leaving`: The key stays published until resolvers no longer need it.
    - `ending`: DNSSEC is being disabled. Delete the DS record from the parent zone.
    - `idle`: The key's zone is no longer configured.
  api.ZoneKeyRequest.DSPublished: >-
    true to confirm that the parent zone has published the DS record of the newest key. To generate a new key instead,
    omit both `ds_published` and `disable`
  api.ZoneKeyRequest.Disable: >-
    the step to take in disabling DNSSEC for the zone. The value `start` begins the procedure. The value `ds-withdrawn`
    confirms that the parent zone no longer has a DS record for the zone. The value `cancel` cancels the procedure and
    keeps the zone signed
  baseline.Report.UnreachableWitnesses: >-
    the witnesses that did not respond. Their measurements are missing, so the TTL analysis may be incomplete
  forecast.Forecast.FailedMember: >-
    the member that is assumed to fail in this forecast. For a corosync cluster, this is the node whose failure would
    have the greatest impact
  forecast.Forecast.MeasuredFailovers: >-
    how many past failovers were used to estimate the failover time. Absent if the estimate comes from the settings
    instead
  forecast.Forecast.Outcome: |-
    the predicted outcome of the failure.

    - `failover`: A replica would be promoted automatically.
    - `down`: No replica would be promoted automatically.
    - `in-progress`: A failover or switchover is running now.
    - `already-down`: The cluster is down now, and needs an operator.
    - `unknown`: The outcome cannot be predicted.
  forecast.Scenario.ID: >-
    the failure scenario. The value `host` means that the primary's host fails. The value `host-and-bmc` means that this
    host and its BMC fail together. The value `site` means that the primary's site fails, including all hosts, fence
    devices and witnesses at that site
  forecast.Scenario.MeasuredFailovers: >-
    how many past failovers were used to estimate the failover time. Absent if the estimate comes from the settings
    instead
  forecast.Scenario.Outcome: >-
    whether the failover needs an operator. The value is `unknown` if sites are not configured, or while a failover or
    switchover is running
  health.Health.Status: >-
    the health status, which reports how well the cluster is currently protected against failures
  health.ScenarioOutcomes.Host: |-
    how the cluster would fail over if the primary's host failed.

    - `automatic`: Failover needs no operator.
    - `untested`: Failover is automatic, but relies on an untested fence device.
    - `assumed`: Failover is automatic, but risks split-brain. Nothing confirms that the old primary has stopped.
    - `manual`: Failover needs an operator.
    - `unknown`: The outcome cannot be predicted.
  hw.Disk.MinLifetimeYears: >-
    estimated minimum lifetime in years at the current write rate, capped at 100. Reported only for flash storage
  hw.Report.SecureBoot: >-
    the UEFI Secure Boot state. The value `setup` means that the firmware is waiting for keys to be enrolled
  timeline.TransitionDetail.Events: >-
    the events of the cluster and its hosts during the failover or switchover, oldest first. To merge these events and
    the phases into one timeline, sort both by their `index` field (the Raft log index)
  timeline.TransitionDetail.Rules: >-
    the rules behind the witnesses' last decision. Empty if they made no decision during this failover or switchover.
    The rules are kept only for a cluster's last 10 failovers and switchovers
  topology.SinglePoint.Clusters: >-
    the clusters that a failure of this component would affect, directly or through a dependency. At most 20 are listed.
    The list is empty if the witnesses would lose quorum, because that affects every cluster
  topology.SinglePoint.Stops: |-
    what stops working if this component fails.

    - `decisions`: The witnesses lose quorum, so they cannot decide on failovers.
    - `service`: A cluster loses all its members.
    - `fencing`: A host cannot be fenced.
