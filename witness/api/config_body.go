package api

import "time"

// OutcomeTime is how long a witness tries to learn what became of an entry of a configuration.
const OutcomeTime = 30 * time.Second

// SecretsBody tells how the secrets of devices are kept.
type SecretsBody struct {
	Meta
	Version   uint64   `json:"version" doc:"of the newest data key; 0 = there is none"`
	Witnesses []string `json:"witnesses" doc:"those that can open it"`
	Sealed    int      `json:"sealed" doc:"secrets that are sealed with the newest data key"`
	Old       int      `json:"old" doc:"secrets that are sealed with an older one"`
	Clear     int      `json:"clear" doc:"secrets in clear: none, but for moments after an upgrade"`
}
