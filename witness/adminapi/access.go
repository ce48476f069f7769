package adminapi

import (
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// SessionBody says who a browser is, and what to offer them.
type SessionBody struct {
	api.Meta
	Open  bool                           `json:"open" doc:"nobody is declared: everybody may do everything"`
	Name  string                         `json:"name" doc:"empty for a stranger"`
	Kind  string                         `json:"kind,omitempty"`
	Way   string                         `json:"way,omitempty"`
	Until time.Time                      `json:"until,omitzero" doc:"when it ends"`
	CSRF  string                         `json:"csrf" doc:"for the header Quorate-CSRF, which a browser needs for all but GET"`
	Ways  api.SignInWays                 `json:"ways"`
	May   map[access.Permission][]string `json:"may" doc:"by permission the names of clusters, or * alone for everything; absent = nowhere"`
}
