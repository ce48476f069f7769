package adminapi

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service/runbook"
)

// ServiceRunbookBody contains the runbook of one business service.
type ServiceRunbookBody struct {
	api.Meta
	Runbook *runbook.Document `json:"runbook"`
}

// SignOffRequest signs off the runbook of a business service.
type SignOffRequest struct {
	Revision string `json:"revision" maxLength:"64" doc:"the revision of the runbook to sign off; copy it from the top of the runbook that you reviewed"`
	By       string `json:"by,omitempty" doc:"the name of the user who signs off; if you are authenticated, your account name is recorded instead"`
	Reason   string `json:"reason,omitempty" doc:"the reason for the sign-off (required); shown in the runbook and recorded in the audit log"`
}
