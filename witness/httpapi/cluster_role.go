package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// RoleInput asks who has a role.
type RoleInput struct {
	Cluster string `path:"cluster" maxLength:"63"`
	Role    string `path:"role" enum:"primary,replica,leader,standby-leader,read-write,read-only,synchronous,asynchronous,quorum,read-only-sync,read-only-quorum" doc:"role, as in the health checks of Patroni's REST API. A corosync cluster has only primary and replica"`
	Lag     int64  `query:"lag" minimum:"0" doc:"maximum replication lag of a replica, in bytes of WAL; 0 means no limit"`
	MaxAge  string `query:"max_age" doc:"return 503 if the data of this witness may be older than this, such as 30s. The default is the cluster's max_stale"`

	member string // "" = any
}

func (in *RoleInput) target(*witness.State) access.Target {
	return access.Target{Cluster: in.Cluster}
}

type roleAnyInput struct {
	RoleInput
	Member string `query:"member" doc:"member to check; if omitted, any member with the role counts"`
}

type roleMemberInput struct {
	RoleInput
	Member string `path:"member" maxLength:"63"`
}

type roleOutput struct {
	Status int
	Body   adminapi.RoleCheckResponse
}

const roleSummary = "Check a member's role for a load balancer (200 if it has the role and is not fenced, otherwise 503)"

func (a *API) asGet(w http.ResponseWriter, r *http.Request) {
	get := r.Clone(r.Context())
	get.Method = http.MethodGet
	a.mux.ServeHTTP(w, get)
}

func (a *API) anyRole(ctx context.Context, in *roleAnyInput) (*roleOutput, error) {
	return a.memberRole(ctx, &roleMemberInput{in.RoleInput, in.Member})
}

func (a *API) memberRole(ctx context.Context, in *roleMemberInput) (*roleOutput, error) {
	in.member = in.Member
	return a.role(ctx, &in.RoleInput)
}

// role answers from the local state, however old, unless a limit on its age is
// set: a witness that is cut off must not take down a healthy primary.
func (a *API) role(ctx context.Context, in *RoleInput) (*roleOutput, error) {
	s := a.b.State()
	c := s.Cluster(in.Cluster)
	if c == nil {
		return nil, errorf(entry.CodeNotFound, "there is no cluster %q", in.Cluster)
	}
	limit := time.Duration(c.Spec.MaxStale)
	if in.MaxAge != "" {
		var err error
		if limit, err = time.ParseDuration(in.MaxAge); err != nil {
			return nil, errorf(entry.CodeInvalid, "max_age: %q must be a duration with a unit, such as 30s", in.MaxAge)
		}
	}
	out := adminapi.RoleCheckResponse{Meta: a.meta(s), Cluster: c.Name, Role: in.Role, Members: []string{}, Epoch: c.Epoch, Health: a.view(s).Health(c.Name)}
	if !a.sees(ctx, s)(c.Name, "") { // the reason names hosts and fence devices, and what is wrong with them
		out.Health = health.Health{Status: out.Health.Status, Cluster: c.Name, Reason: "for details, run `witnessctl cluster explain " + c.Name + "`"}
	}
	has := hasRole(s, c, in, &out.Health)
	for _, m := range members(s, c) {
		if has(&m) {
			out.Members = append(out.Members, m.Name)
			out.HasRole = out.HasRole || in.member == "" || in.member == m.Name
		}
	}
	out.Text = roleText(c, in, &out)
	if n := a.b.NodeInfo(); limit > 0 && !n.HasQuorum && n.ContactAge > limit {
		out.HasRole = false
		out.Text = fmt.Sprintf("this witness has had no quorum for %s, so it cannot confirm the role. Its data must be at most %s old", ago(n.ContactAge), limit)
	}
	code := http.StatusOK
	if !out.HasRole {
		code = http.StatusServiceUnavailable
	}
	return &roleOutput{Status: code, Body: out}, nil
}

// hasRole says of each member whether it has the role that is asked for: for a Patroni
// cluster what Patroni's REST API answers, as far as the witnesses do not know better.
func hasRole(s *witness.State, c *cluster.Cluster, in *RoleInput, h *health.Health) func(m *api.MemberView) bool {
	near := func(m *api.MemberView) bool { // by the primary's newest position: a bound errs on the safe side
		return in.Lag == 0 || m.Lag != nil && (m.Name == c.Primary || c.Lag(c.MemberNamed(m.Name)) <= in.Lag)
	}
	if !c.Traits().SinglePrimary {
		lost := h.Status == health.Failover || h.Status == health.Down
		return func(m *api.MemberView) bool {
			return m.Role == in.Role && !m.Fenced && (in.Role == api.RolePrimary && !lost || in.Role == api.RoleReplica && m.Ready && near(m))
		}
	}
	leads, answers := s.CurrentPrimary(c), s.HealthCheckFilter(c, in.Role)
	return func(m *api.MemberView) bool {
		if m.Name == leads {
			return h.Status != health.Failover && answers(m.Name)
		}
		return answers(m.Name) && near(m)
	}
}

func roleText(c *cluster.Cluster, in *RoleInput, out *adminapi.RoleCheckResponse) string {
	switch {
	case out.HasRole && in.member != "":
		return fmt.Sprintf("%s has the role %s in %s", in.member, in.Role, c.Name)
	case out.HasRole:
		return fmt.Sprintf("%s has a member with the role %s", c.Name, in.Role)
	case in.Role == api.RolePrimary && len(out.Members) == 0:
		return fmt.Sprintf("%s: %s", out.Health.Status, out.Health.Reason)
	case in.member != "":
		return fmt.Sprintf("%s is unavailable or does not have the role %s in %s", in.member, in.Role, c.Name)
	}
	return fmt.Sprintf("%s has no available member with the role %s", c.Name, in.Role)
}
