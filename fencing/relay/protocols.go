package relay

import (
	"fmt"
	"net/http"
	"strings"
)

// protocol describes how one family of devices is asked and told. In paths and bodies {n} stands for the output's number and
// {v} for the value of on or off.
type protocol struct {
	first, last int    // numbers of outputs
	auth        string // how the device takes a login: basic, digest, or query (Tasmota: in the address)

	status  request
	state   []string // where the state stands in the answer to status; "#KEY" picks the member of a list whose KEY is the number, "@" the one at its place
	off, on string   // the JSON values of the state; anything else is no state
	// evidence reads what an answer tells beside the state. more is what was answered to the requests of that name, as one
	// object; they are sent only if the output reads off.
	evidence func(answer, more []byte, output int) evidence
	more     []request
	// advise says what about the settings of an output weakens its "off", or "", from the answers to settings as one object.
	advise   func(answers []byte, output int) string
	settings []request

	set           request
	setOff, setOn string   // values of {v}
	taken         []string // what stands in the answer of a device that took the order
	identify      request  // asks who the device is
	identity      []string // where its MAC address or serial number stands; none: it cannot be asked
	source        string   // where all this is from
	lacking       string   // what makes it experimental
}

type request struct{ method, path, body string }

// filled puts the numbers in.
func (r request) filled(output int, value string) request {
	replace := strings.NewReplacer("{n}", fmt.Sprint(output), "{v}", value)
	return request{r.method, replace.Replace(r.path), replace.Replace(r.body)}
}

// protocols by the name that stands in the setting model. None of them has been run against a device of the maker: see
// README.md for what each rests on.
var protocols = map[string]protocol{
	"shelly-gen1": {
		first: 0, last: 7, auth: "basic",
		status: request{method: http.MethodGet, path: "/status"},
		state:  []string{"relays", "@", "ison"}, off: "false", on: "true", evidence: shellyGen1,
		set: request{method: http.MethodGet, path: "/relay/{n}?turn={v}"}, setOff: "off", setOn: "on", taken: []string{"ison"},
		identify: request{method: http.MethodGet, path: "/shelly"}, identity: []string{"mac"},
		source: "shelly-api-docs.shelly.cloud/gen1 as quoted by Power::Outlet::Shelly; recorded answers of a Shelly 1 and a Shelly 1PM to /shelly, /status and /relay/0",
	},
	"shelly-gen2": {
		first: 0, last: 15, auth: "digest",
		status: request{method: http.MethodPost, path: "/rpc", body: `{"id":1,"method":"Switch.GetStatus","params":{"id":{n}}}`},
		state:  []string{"result", "output"}, off: "false", on: "true", evidence: shellyGen2,
		set:    request{method: http.MethodPost, path: "/rpc", body: `{"id":1,"method":"Switch.Set","params":{"id":{n},"on":{v}}}`},
		setOff: "false", setOn: "true", taken: []string{"result"},
		identify: request{method: http.MethodGet, path: "/shelly"}, identity: []string{"mac"},
		source: "shelly-api-docs.shelly.cloud/gen2: Switch, Authentication, Shelly; fence-agents 0804740 fence_shelly_gen2",
	},
	"tasmota": {
		first: 1, last: 32, auth: "query",
		status: request{method: http.MethodGet, path: "/cm?cmnd=Power{n}"},
		state:  []string{"POWER{n}"}, off: `"OFF"`, on: `"ON"`,
		evidence: tasmota, more: []request{{method: http.MethodGet, path: "/cm?cmnd=Status%208"}, {method: http.MethodGet, path: "/cm?cmnd=PulseTime{n}"}},
		advise: tasmotaMeter, settings: []request{{method: http.MethodGet, path: "/cm?cmnd=Status%208"}, {method: http.MethodGet, path: "/cm?cmnd=SetOption21"}},
		set: request{method: http.MethodGet, path: "/cm?cmnd=Power{n}%20{v}"}, setOff: "Off", setOn: "On", taken: []string{"POWER{n}"},
		identify: request{method: http.MethodGet, path: "/cm?cmnd=Status%205"}, identity: []string{"StatusNET", "Mac"},
		source: "tasmota.github.io/docs: Commands, JSON-Status-Responses; Tasmota's source (CmndPower, Energy200ms, HandleHttpCommand); Power::Outlet::Tasmota",
	},
	"netio": {
		first: 1, last: 16, auth: "basic",
		status: request{method: http.MethodGet, path: "/netio.json"},
		state:  []string{"Outputs", "#ID", "State"}, off: "0", on: "1", evidence: netio,
		advise: netioDelay, settings: []request{{method: http.MethodGet, path: "/netio.json"}},
		set: request{method: http.MethodPost, path: "/netio.json", body: `{"Outputs":[{"ID":{n},"Action":{v}}]}`}, setOff: "0", setOn: "1",
		taken:    []string{"Outputs", "#ID"},
		identify: request{method: http.MethodGet, path: "/netio.json"}, identity: []string{"Agent", "SerialNumber"},
		source: "wiki.netio-products.com JSON API; NETIO application notes AN19 and AN21; an answer recorded in lua-netio's manual",
	},
	"gude": {
		first: 1, last: 24, auth: "basic",
		// 1 outputs, 16384 values and 65536 descriptions of the sensors
		status: request{method: http.MethodGet, path: "/status.json?components=81921"},
		state:  []string{"outputs", "@", "state"}, off: "0", on: "1", evidence: gude,
		set: request{method: http.MethodGet, path: "/status.json?components=1&cmd=1&p={n}&s={v}"}, setOff: "0", setOn: "1",
		taken:    []string{"outputs", "@"},
		identify: request{method: http.MethodGet, path: "/status.json?components=8"}, identity: []string{"ethernet", "mac"},
		source:  "wiki.gude-systems.com: EPC HTTP Interface, HTTP JSON Sensor Data; labgrid's drivers gude8031, gude8225 and gude8316, tested by their authors",
		lacking: "Set the GUDE device to its Basic Compatible mode",
	},
}
