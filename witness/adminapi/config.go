package adminapi

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// ConfigBody is the configuration that holds.
type ConfigBody struct {
	api.Meta
	Version uint64         `json:"version" doc:"log index of the entry that set it; 0 = never set"`
	Config  witness.Config `json:"config" doc:"secrets are masked"`
}

// Applied is the answer to a configuration.
type Applied struct {
	api.Meta
	Applied bool              `json:"applied" doc:"false for a dry run, and when nothing changes"`
	Version uint64            `json:"version" doc:"of the configuration that holds now"`
	Changes []manifest.Change `json:"changes"`
	Losses  []host.Loss       `json:"losses" doc:"what services lose by it that run now: each name has to be confirmed"`
}

// Checked is the judgement of a configuration.
type Checked struct {
	api.Meta
	Valid   bool              `json:"valid"`
	Faults  api.ConfigErrors  `json:"faults"`
	Changes []manifest.Change `json:"changes" doc:"against the configuration that holds"`
	Losses  []host.Loss       `json:"losses" doc:"what services lose by it that run now: each name has to be confirmed"`

	Warnings api.ConfigErrors `json:"warnings" doc:"of a valid one: what a single failure would take from fencing, as far as declared, and DNS records that lead nowhere"`
}
