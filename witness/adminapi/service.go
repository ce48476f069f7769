package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
)

// ServicesBody lists the business services that the caller may view.
type ServicesBody struct {
	api.Meta
	api.Pagination
	Services []status.View `json:"services" doc:"the business services, ordered by name"`
}

// ServiceBody describes one business service.
type ServiceBody struct {
	api.Meta
	Service      status.View         `json:"service"`
	Spec         service.Spec        `json:"spec" doc:"the configuration of the service"`
	Dependencies []status.Dependency `json:"dependencies" doc:"all direct and indirect dependencies, in the order in which they must start"`
	Dependents   []string            `json:"dependents" doc:"the services that depend on this service, directly or indirectly; includes only services that your account may view"`
}

// ServiceReportsBody lists the months for which a service level report exists.
type ServiceReportsBody struct {
	api.Meta
	Months []string `json:"months" doc:"the months that have a service level report, oldest first, in the format 2027-03"`
}
