package relay

import (
	"fmt"
	"net/http"
	"strings"
)

// protocol describes how to query and switch one family of devices. In request paths and bodies,
// {n} stands for the output's number, and {v} for the value that means on or off. The fields that
// end in Path locate a value in a JSON response, in the syntax of findJSONPath.
type protocol struct {
	firstOutput, lastOutput int // These are the lowest and highest valid output numbers.
	// auth is the login method: "basic", "digest", or "query" for Tasmota's credentials in the URL.
	auth string

	status request
	// statePath locates the output's state in the response to status. The step "#KEY" selects the
	// array element whose member KEY is the output's number, and "@" selects the element at the
	// output's position.
	statePath []string
	off, on   string // off and on are the JSON values of the state. Any other value is an unknown state.
	// parseTelemetry extracts the meter values, timers and errors of an output. It receives the
	// response to status, and the responses to extraRequests merged into one JSON object. The extra
	// requests are sent only if the output reads off.
	parseTelemetry func(response, extra []byte, output int) telemetry
	extraRequests  []request
	// checkSettings returns an error if the device's settings make an off reading of the output
	// less reliable. It receives the responses to settingsRequests merged into one JSON object. It
	// is nil if the model has no such settings.
	checkSettings    func(responses []byte, output int) error
	settingsRequests []request

	set           request
	setOff, setOn string   // These are the values of {v} in set.
	ackPath       []string // ackPath locates a value that is present if the device accepted set.
	identify      request  // identify requests the device's identity.
	// identityPath locates the MAC address or serial number. It is nil if the model reports
	// neither.
	identityPath []string
	source       string // source names the documents on which this entry is based.
	// experimentalNote is advice for the operator. It is set only if support for the model is
	// experimental.
	experimentalNote string
}

type request struct{ method, path, body string }

// withValues returns the request with {n} replaced by output, and {v} by value.
func (r request) withValues(output int, value string) request {
	replace := strings.NewReplacer("{n}", fmt.Sprint(output), "{v}", value)
	return request{r.method, replace.Replace(r.path), replace.Replace(r.body)}
}

// protocols maps each value of the setting model to its protocol. None of the entries has been
// tested against a real device. README.md lists the sources of each entry.
var protocols = map[string]protocol{
	"shelly-gen1": {
		firstOutput:    0,
		lastOutput:     7,
		auth:           "basic",
		status:         request{method: http.MethodGet, path: "/status"},
		statePath:      []string{"relays", "@", "ison"},
		off:            "false",
		on:             "true",
		parseTelemetry: parseShellyGen1Telemetry,
		set:            request{method: http.MethodGet, path: "/relay/{n}?turn={v}"},
		setOff:         "off",
		setOn:          "on",
		ackPath:        []string{"ison"},
		identify:       request{method: http.MethodGet, path: "/shelly"},
		identityPath:   []string{"mac"},
		source: "shelly-api-docs.shelly.cloud/gen1 as quoted by Power::Outlet::Shelly; recorded answers of a " +
			"Shelly 1 and a Shelly 1PM to /shelly, /status and /relay/0",
	},
	"shelly-gen2": {
		firstOutput: 0, lastOutput: 15, auth: "digest",
		status: request{
			method: http.MethodPost,
			path:   "/rpc",
			body:   `{"id":1,"method":"Switch.GetStatus","params":{"id":{n}}}`,
		},
		statePath: []string{"result", "output"}, off: "false", on: "true", parseTelemetry: parseShellyGen2Telemetry,
		set: request{
			method: http.MethodPost,
			path:   "/rpc",
			body:   `{"id":1,"method":"Switch.Set","params":{"id":{n},"on":{v}}}`,
		},
		setOff: "false", setOn: "true", ackPath: []string{"result"},
		identify: request{method: http.MethodGet, path: "/shelly"}, identityPath: []string{"mac"},
		source: "shelly-api-docs.shelly.cloud/gen2: Switch, Authentication, " +
			"Shelly; fence-agents 0804740 fence_shelly_gen2",
	},
	"tasmota": {
		firstOutput:    1,
		lastOutput:     32,
		auth:           "query",
		status:         request{method: http.MethodGet, path: "/cm?cmnd=Power{n}"},
		statePath:      []string{"POWER{n}"},
		off:            `"OFF"`,
		on:             `"ON"`,
		parseTelemetry: parseTasmotaTelemetry,
		extraRequests: []request{
			{method: http.MethodGet, path: "/cm?cmnd=Status%208"},
			{method: http.MethodGet, path: "/cm?cmnd=PulseTime{n}"},
		},
		checkSettings: checkTasmotaMeter,
		settingsRequests: []request{
			{method: http.MethodGet, path: "/cm?cmnd=Status%208"},
			{method: http.MethodGet, path: "/cm?cmnd=SetOption21"},
		},
		set:          request{method: http.MethodGet, path: "/cm?cmnd=Power{n}%20{v}"},
		setOff:       "Off",
		setOn:        "On",
		ackPath:      []string{"POWER{n}"},
		identify:     request{method: http.MethodGet, path: "/cm?cmnd=Status%205"},
		identityPath: []string{"StatusNET", "Mac"},
		source: "tasmota.github.io/docs: Commands, JSON-Status-Responses; Tasmota's source (CmndPower, " +
			"Energy200ms, HandleHttpCommand); Power::Outlet::Tasmota",
	},
	"netio": {
		firstOutput:      1,
		lastOutput:       16,
		auth:             "basic",
		status:           request{method: http.MethodGet, path: "/netio.json"},
		statePath:        []string{"Outputs", "#ID", "State"},
		off:              "0",
		on:               "1",
		parseTelemetry:   parseNetioTelemetry,
		checkSettings:    checkNetioDelay,
		settingsRequests: []request{{method: http.MethodGet, path: "/netio.json"}},
		set: request{
			method: http.MethodPost,
			path:   "/netio.json",
			body:   `{"Outputs":[{"ID":{n},"Action":{v}}]}`,
		},
		setOff:       "0",
		setOn:        "1",
		ackPath:      []string{"Outputs", "#ID"},
		identify:     request{method: http.MethodGet, path: "/netio.json"},
		identityPath: []string{"Agent", "SerialNumber"},
		source: "wiki.netio-products.com JSON API; NETIO application notes AN19 and AN21; an answer " +
			"recorded in lua-netio's manual",
	},
	"gude": {
		firstOutput: 1,
		lastOutput:  24,
		auth:        "basic",
		// The components are a bit mask: 1 for outputs, 16384 for sensor values, and 65536 for
		// sensor descriptions.
		status:         request{method: http.MethodGet, path: "/status.json?components=81921"},
		statePath:      []string{"outputs", "@", "state"},
		off:            "0",
		on:             "1",
		parseTelemetry: parseGudeTelemetry,
		set:            request{method: http.MethodGet, path: "/status.json?components=1&cmd=1&p={n}&s={v}"},
		setOff:         "0",
		setOn:          "1",
		ackPath:        []string{"outputs", "@"},
		identify:       request{method: http.MethodGet, path: "/status.json?components=8"},
		identityPath:   []string{"ethernet", "mac"},
		source: "wiki.gude-systems.com: EPC HTTP Interface, " +
			"HTTP JSON Sensor Data; labgrid's drivers gude8031, gude8225 and gude8316, tested by their authors",
		experimentalNote: "Make sure that the GUDE device is in Basic Compatible mode, which Quorate requires",
	},
}
