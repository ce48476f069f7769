# What the description of the API says beside the table of operations and the Go types: see openapi.go.
# docs/api-stability.md says what may change here.


# Laid over the document.
document:
  info:
    description: |
      One replicated decision: who may run a service, what was powered off, what DNS says, and why.

      - Every answer has the headers Quorate-Node, Quorate-Index, Quorate-Age and X-Request-Id, errors too, and Traceparent if the request had one.
        An operation that takes If-None-Match answers with an ETag. Errors are those of RFC 9457.
      - Below /v1 an unknown name in a query or a body is refused, and so is the same name twice.
      - An `enum` stays as it is within /v1. An `x-extensible-enum` names the words of today: expect others. Answers may get more fields.
      - The format `go-duration` is a number with a unit, such as 90s or 1h30m. Numbers that are times say in `x-unit` what they count.
      - `x-permission` and `x-roles` say who may ask. A role may be limited to a cluster, a site or a tier. An admin may do everything.
      - This document is at /openapi.json and /openapi.yaml, and as OpenAPI 3.0 at /openapi-3.0.json and /openapi-3.0.yaml.
    license: {name: Apache-2.0, url: "https://www.apache.org/licenses/LICENSE-2.0"}
  servers: [{url: /, description: Any witness}]
  tags:
    - {name: access, description: Who may do what}
    - {name: audit, description: The history that proves itself}
    - {name: certificates, description: The certificates of witnesses and clients}
    - {name: checks, description: What the witnesses find when they try a service and measure}
    - {name: clusters, description: "Who holds a service, and why"}
    - {name: configuration, description: What is declared}
    - {name: dns, description: "Zones, their keys, and pools"}
    - {name: alerts, description: "What is wrong, and who is told"}
    - {name: drills, description: "Recovery that is practised, and its reports"}
    - {name: events, description: What happens}
    - {name: fencing, description: "Powering hosts off and on, with proof"}
    - {name: leases, description: "For what runs in pairs, or only once: acquire, renew, release"}
    - {name: load balancers, description: "Checks that answer by their status, also to HEAD and OPTIONS"}
    - {name: plans, description: "Recovery plans, and their executions"}
    - {name: requests, description: "Orders, from when they are given until they are over"}
    - {name: witnesses, description: The witnesses themselves}
  paths:
    /healthz:
      get:
        operationId: healthz
        tags: [load balancers]
        summary: 200 while the process is alive
        responses:
          "200": {description: It is alive., content: &text {text/plain: {schema: {type: string}}}}
    /readyz:
      get:
        operationId: readyz
        tags: [load balancers]
        summary: 200 with contact to a quorum and a state, else 503
        responses:
          "200": {description: It is ready., content: *text}
          "503": {description: It is not; the text says why., content: *text}
    /problems/{code}:
      get:
        operationId: problem
        tags: [witnesses]
        summary: What the type of an error means, and what to do
        parameters: [{name: code, in: path, required: true, schema: {type: string}, description: The code of an error.}]
        responses:
          "200": {description: One line for people., content: *text}
          "404": {$ref: "#/components/responses/NotFound"}
    /v1/session/provider:
      get:
        operationId: to-provider
        tags: [access]
        summary: Send a browser to the identity provider, to sign in
        parameters: [{name: to, in: query, schema: {type: string}, description: "Where on the page it goes on, such as #/clusters/shop."}]
        responses: &onwards
          "303": {description: "Where the browser goes next; after a failure that is the page, which says why.", headers: {Location: {schema: {type: string}}, Set-Cookie: {schema: {type: string}}, Referrer-Policy: {schema: {type: string}}}}
          "404": {$ref: "#/components/responses/NotFound"}
          "429": {$ref: "#/components/responses/Exhausted"}
    /v1/session/callback:
      get:
        operationId: from-provider
        tags: [access]
        summary: The redirect URI, to which the identity provider sends a browser back
        responses: *onwards
    /metrics:
      get:
        operationId: metrics
        tags: [witnesses]
        summary: Metrics for Prometheus; on a port in clear they are open to all
        responses:
          "200": {description: The text format of Prometheus., content: *text}
  components:
    securitySchemes:
      token: {type: http, scheme: bearer, description: "A token of the witnesses (qt_…), or one of your identity provider."}
      certificate: {type: mutualTLS, description: "A client certificate, such as `witnessctl cert issue` makes."}
    parameters:
      Quorate-By: {name: Quorate-By, in: header, schema: &string {type: string}, description: "The person for whom a program asks."}
      Quorate-Reason: {name: Quorate-Reason, in: header, schema: *string, description: "Why, for the record."}
      Quorate-Ticket: {name: Quorate-Ticket, in: header, schema: *string, description: "The ticket that it belongs to."}
      X-Request-Id: {name: X-Request-Id, in: header, schema: *string, description: "Comes back, and stands in the log."}
      Traceparent: {name: Traceparent, in: header, schema: *string, description: "W3C Trace Context. A valid one comes back, and stands in the log."}
    headers:
      Quorate-Node: {schema: *string, description: The witness that answers.}
      Quorate-Index: {schema: {type: integer, format: int64, minimum: 0}, description: The log index of its state.}
      Quorate-Age: {schema: {type: number, format: double, x-unit: seconds}, description: Seconds since it had contact with a quorum.}
      X-Request-Id: {schema: *string, description: "That of the request, or a new one."}
      Traceparent: {schema: *string, description: "That of the request, if it had a valid one."}
      ETag: {schema: *string, description: "For If-None-Match, and for If-Match where a change takes it."}
      Location: {schema: *string, description: Where the order can be asked for.}
      Idempotent-Replayed: {schema: {type: boolean}, description: "The key was known: this is the first order as it is now, and nothing new was ordered."}
      Retry-After: {schema: {type: integer, x-unit: seconds}, description: Seconds after which to ask again.}
      WWW-Authenticate: {schema: *string, description: "Bearer"}
    schemas:
      Action:
        properties:
          evidence: {$ref: "#/components/schemas/Evidence", description: "what the devices were told and said; absent until it has ended"}
          executor: {description: "the witness that does it; without it, whoever leads"}
          outcome: {description: "only confirmed is a proof. refused: no device was told; unknown: take the host for running"}
          grade: {description: what kind of proof it is}
      Event:
        properties:
          seq: {description: "its number, the same on all witnesses"}
          kind: {description: "what happened, as a stable word; new ones come with new versions"}
      Health:
        properties:
          cause: {description: "stable id of the reason; witnessctl explain says more. In a role check it is empty for whoever may not read about the cluster"}
      Request:
        properties:
          status: {description: "approval: it waits for a second person. done, refused and failed are final"}
          rule: {description: id of the rule that refused it}
          "off": {description: "of a reboot: id of the action that proved the host off"}
          deadline: {description: "by a clock of the witnesses that programs need not know: take the deadline beside the request"}
          action: {description: id of the action that is done for it; several requests may share one}

# The answers that are errors, by status.
errors:
  "400": {name: Invalid, description: "The request is wrong, and nothing was done."}
  "401": {name: Unauthenticated, description: "Nobody knows who asks.", headers: [WWW-Authenticate]}
  "403": {name: Forbidden, description: "Whoever asks may not do that; rule says why."}
  "404": {name: NotFound, description: "What it names is not there, or this witness has no such thing."}
  "409": {name: Conflict, description: "The state is another one than the request needs: look again.", headers: &ended [Location, Idempotent-Replayed]}
  "412": {name: Outdated, description: "It has changed since the ETag of If-Match, and nothing was done."}
  "413": {name: TooLarge, description: "The body is above the limit."}
  "415": {name: WrongType, description: "The body is of a type that is not taken here."}
  "422": {name: Refused, description: "A rule forbids it; rule names it.", headers: *ended}
  "424": {name: NotKnown, description: "unproven: it ended without proof. in-doubt: it may have been taken; look it up by its key. Do not just repeat it.", headers: *ended}
  "429": {name: Exhausted, description: "Too many requests.", headers: [Retry-After]}
  "500": {name: Internal, description: "A fault of the witness; its log says more."}
  "503": {name: NoQuorum, description: "No majority of the witnesses answers.", headers: [Retry-After]}
  default: {name: Other, description: "Any other failure; code says of what kind."}

# Laid over the operations, by their ids. A null takes something away.
operations:
  fence: &order
    responses:
      "200":
        description: It is done; or it was a dry run.
        content: &request {application/json: {schema: {$ref: "#/components/schemas/RequestBody"}}}
        headers: &taken {Location: {$ref: "#/components/headers/Location"}, Idempotent-Replayed: {$ref: "#/components/headers/Idempotent-Replayed"}}
      "202": {description: "It goes on, or waits for a second person. This is no failure: effect says what may still happen.", content: *request, headers: *taken}
      "424": {$ref: "#/components/responses/NotKnown"}
  switchover: *order
  confirm-off: *order
  approve: *order
  start-plan: &start
    description: Needs its permission for all clusters of the plan, and fence for the hosts that it may power off or on.
    responses:
      "200": {description: "It was a dry run.", content: &execution {application/json: {schema: {$ref: "#/components/schemas/ExecutionBody"}}}}
      "202": {description: "It is started.", content: *execution, headers: *taken}
      "424": {$ref: "#/components/responses/NotKnown"}
  start-way-back: *start
  resume-execution:
    description: Needs what the start needed.
  abort-execution:
    responses:
      "202": {description: "There is no leader: this witness keeps the abort.", content: *execution}
  cancel:
    description: Needs the permission that the order needed. A program takes back only its own.
    x-permission: null
    x-roles: [admin, fencer, operator]
  cluster-role: &role
    responses:
      "200": {description: "Yes."}
      "503":
        $ref: null
        description: "No, and the text says why. An error only if this witness cannot tell."
        content:
          application/json: {schema: {$ref: "#/components/schemas/RoleAnswer"}}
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
      "200": &events {description: "Server-sent events without a name. The id of each is its seq, its data an Event; one of kind gap says that some are lost.", content: *stream}
  follow-reads:
    responses:
      "200": {description: "Server-sent events without a name or an id: first the answer to each read, then each that differs, and about every second a pulse.", content: {text/event-stream: {schema: {$ref: "#/components/schemas/LiveEvent"}}}}
  follow-fence:
    responses:
      "200": *events
      "204": {description: "It is over, and nothing is left to send."}
  sign-in: &session
    responses:
      "200": {headers: {Set-Cookie: {description: "Sets the cookie of the session, or clears it.", schema: {type: string}}}}
  sign-out: *session
  show-zone:
    responses:
      "200": {description: "The zone as RFC 1035 text.", content: {application/json: null, <<: *text}, headers: {Content-Type: null}}
  get-runbook:
    responses:
      "200": {description: "A few lines for people.", content: {application/json: null, <<: *text}, headers: {Content-Type: null}}
  get-report: &report
    responses:
      "200":
        description: The report with its signatures. Keep the bytes as they are.
        content: {application/json: {schema: {type: object, format: null, contentEncoding: null, contentMediaType: null}}, text/html: {schema: {type: string}}}
  get-year-report: *report
  run-drill:
    description: The loss of a witness needs the permission witnesses instead; a drill that powers a host off needs fence too.
    responses:
      "424": {$ref: "#/components/responses/NotKnown"}
  add-note:
    description: To accept a result needs the permission approve instead.
    x-permission: null
    x-roles: [admin, approver, operator]
  make-backup:
    responses:
      "200":
        description: The backup.
        content: {application/json: null, application/x-tar: &bytes {schema: {type: string, format: binary}}}
        headers: {Content-Type: null}
  audit-export:
    responses:
      "200": {description: "One JSON object in each line, or with format=cef one line of CEF.", content: {application/jsonl: *bytes, <<: *text}}
  put-config: &config
    requestBody:
      description: "A configuration. Whatever the Content-Type says it is read as YAML, of which JSON is a part: a number counts as a text, and null as nothing. A masked secret of an unchanged device keeps its value."
      content: {application/json: {schema: {$ref: "#/components/schemas/Config"}}}
  patch-config: *config
  validate-config: *config

# Sets of words, and the fields that have one of them. Those that are open may grow.
# TestWords keeps each equal to the constants of a package whose name or type matches a pattern.
words:
  - {go: witness/cluster ^Status, of: [Request.status, RequestView.status], are: [pending, approval, running, done, refused, failed]}
  - {go: witness/cluster ^Request, of: [Request.kind, RequestView.kind], are: [fence-off, fence-on, confirm-off, switchover, reboot]}
  - {go: witness/cluster ^Action, of: [Action.kind, PlannedAction.kind], are: [fence-off, fence-on, release, revoke, switchover, self-fenced]}
  - {go: witness/cluster ^Outcome$, of: [Action.outcome], are: [pending, confirmed, refused, unknown]}
  - {go: witness/cluster ^Run(Failover|Switchover|Handover), of: [Run.kind, Story.kind], are: [failover, switchover, handover]}
  - {go: witness/cluster ^Run(Running|Completed|Held|Failed), of: [Run.state, Story.state], are: [running, completed, held, failed]}
  - go: witness/host ^Grade$
    of: [Action.grade, HostView.grade, HostView.evidence, Release.grade]
    are: [unknown, clean, observed-off, feeds-off, sync-replication, self-fenced, assumed, confirmed-by-person, unguarded, restored, withdrawn]
  - {go: fencing ^Grade$, of: [Evidence.grade, DeviceEvidence.grade, Reading.proves], are: [observed-off, feeds-off, self-fenced, confirmed-by-person, unknown]}
  - {go: fencing ^PowerState$, of: [Reading.state, Part.state, FenceTest.state, DeviceTest.state], are: ["on", "off", transition, unknown]}
  - {go: witness/entry ^Level(Info|Warn|Alert), of: [Event.level], are: [info, warn, alert]}
  - {go: witness/entry ^Override, of: [Override.state], are: [up, down, primary, prepare, hold, release, clear]}
  - {go: witness/health ^(Yes|No|Wait|Overridden)$, of: [Finding.verdict], are: ["yes", "no", wait, overridden]}
  - {go: witness/access ^(Person|Program|Machine)$, of: [Who.kind, SessionBody.kind], open: true, are: [person, program, witness]}
  - {go: witness/access ^By, of: [SessionBody.way], open: true, are: [certificate, token, provider, break-glass]}
  - {go: witness/recovery ^Step, of: [StepSpec.kind, ExecutionStep.kind], open: true, are: [check, approve, drain, switchover, failover, fence, hook, dns, wait, verify, notify, drill]}
  - {go: witness/recovery ^Mode, of: [Execution.mode], open: true, are: [planned, failover, drill, after]}
  - {of: [Execution.state], open: true, are: [pending, running, undoing, completed, stopped, aborted, rolled-back]}
  - {of: [ExecutionStep.state], open: true, are: [pending, running, done, failed, skipped]}
  - {of: [StartOrder.mode]}
  - {of: [StatusBody.role], are: [leader, follower, candidate]}
  - {of: [ClusterView.kind, ClusterSpec.kind, Service.kind], open: true, are: [patroni, corosync, lease]}
  - {go: witness/host ^Signal(Reach|Session|Renewal|TurnedAway|Deaf), of: [Signal.kind], open: true, are: [reach, session, renewal, turned-away, deaf]}
  - go: witness/health ^Cause
    of: [Health.cause]
    open: true
    are: [ready, unfenced, no-spare, paused, no-candidate, no-device, no-path, wrong-device, wrong-host, unchecked, fence-limit, no-vote, keeps-vote, unconfigured-node, switchover,
      cut-off, silent, unwell, unstable, fencing, self-fencing, electing, moving, never-held, no-successor, unproven, held, no-quorum,
      evidence-lost, witness-majority, manual-failover, assumed, fence-unavailable, unknown-fencing, unreached-standby,
      untested-device, unknown-site, apply-lag]
  - go: witness/health ^Impaired
    of: [Impairment.cause]
    open: true
    are: [disk-full, disk, move, address, unreachable, certificate, refused, wiped, stopped, rolled-back, other-machine, diverged, disputed, skipping, behind]
  # These have their words in their struct tags.
  - {of: [PlacementRisk.kind, Loss.kind], open: true}
  - {go: witness/api ^Code$, of: [Problem.code]}
  - {of: [BatchError.code], open: true, are: [invalid, not-found, forbidden, refused]}
  - {go: witness/api ^Effect$, of: [RequestBody.effect, RequestView.effect, Problem.effect]}
  - {go: witness/health ^Word$, of: [Health.word, Service.word]}
  - {go: witness/host ^Loss, of: [Loss.what], open: true}
  - {go: witness/host ^Ready, of: [HostView.fenceable]}
  - {go: witness/api ^Role(Primary|Replica|Absent), of: [MemberView.role]}
  - {go: witness/manifest ^(Added|Removed|Changed)$, of: [Change.op]}
  - {go: witness/member ^Has, of: [Entrant.has]}
  - {go: hw ^Ending$, of: [HardwareBody.last_end]}
  - {go: hw ^SecureBoot$, of: [HardwareBody.secure_boot]}
  - {go: hw ^Trial, of: [Trial.state]}

# What numbers count, and which texts are durations: by the name of a field or parameter, or by Schema.field. The Go type
# says it of api.Duration and entry.Duration.
units:
  seconds: [age, last_age, held_for, fenced_for, takes_off, took, took_seconds, outage_seconds, outage_within_seconds, contact_limit, silent_limit,
    device_time_seconds, overhead_seconds,
    owner_limit, Clock.offset, Clock.jumped, Trial.limit, SettingsOrder.limit, Watchdog.timeout, Preparation.left, Fetch.after, ZoneKey.rest,
    HolderLease.left, LagBody.step, FailureForecast.loss, FailureForecast.seconds, FailureScenario.loss, FailureScenario.seconds, RunRow.seconds,
    Gate.left, Service.rto, Service.rpo, LastDrill.rto, LastDrill.rpo, Trip.rtt,
    again, Task.left, MemberReport.within, apply_lag, CheckResult.failing, BaselineCandidate.pause, BaselineTimeouts.observed, BaselineTimeouts.latest, ttl, degraded_ttl, negative_ttl]
  go-duration: [wait, max_age, FenceRequest.timeout, SwitchoverOrder.timeout, PoolOrderBody.for, PrepareBody.for, TokenOrder.ttl, ds_ttl]
