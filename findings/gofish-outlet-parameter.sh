#!/usr/bin/env bash
# gofish v0.29.0, like v0.25.0, cannot switch an outlet of a Redfish PDU, because it misnames the parameter of the action.
# Version v0.20.0 works.
#
# The library is github.com/stmcginnis/gofish. DMTF's schema Outlet.v1_4_4 (DSP8010) calls the parameter of
# Outlet.PowerControl "PowerState". With an outlet that accepts only that name, the results are:
#
#   v0.20.0   sends {"PowerState":"Off"}         204, the outlet is off
#   v0.29.0   sends {"OutletPowerState":"Off"}   400, PowerControl returns the error and the outlet stays on
#
# The wrong name is the name of the Go type. Users of the newest version must build their own request for outlets.
#
# This script requires Go 1.27 or later and ca-certificates. It uses a temporary directory and loopback.
set -euo pipefail
t=$(mktemp -d)
trap 'chmod -R u+w "$t"; rm -rf "$t"' EXIT
cd "$t"

# The arguments are the gofish version, the package that contains the schemas, and the expected output.
try() {
	mkdir "$1" && cd "$1"
	cat >main.go <<-END
		package main

		import (
			"encoding/json"
			"fmt"
			"io"
			"net/http"
			"net/http/httptest"
			"strings"

			"github.com/stmcginnis/gofish"
			schema "github.com/stmcginnis/gofish/$2"
		)

		func main() {
			state, sent := "On", ""
			const uri = "/redfish/v1/PowerEquipment/RackPDUs/1/Outlets/A1"
			pdu := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				switch {
				case r.Method == http.MethodPost && r.URL.Path == uri+"/Actions/Outlet.PowerControl":
					body, _ := io.ReadAll(r.Body)
					var parameters struct{ PowerState string }
					sent = strings.TrimSpace(string(body))
					if json.Unmarshal(body, &parameters); parameters.PowerState == "" {
						http.Error(w, \`{"error":{"code":"Base.1.18.ActionParameterMissing","message":"PowerState is missing"}}\`, http.StatusBadRequest)
						return
					}
					state = parameters.PowerState
					w.WriteHeader(http.StatusNoContent)
				case r.URL.Path == uri:
					fmt.Fprintf(w, \`{"@odata.id":%q,"@odata.type":"#Outlet.v1_4_4.Outlet","Id":"A1","Name":"A1","PowerState":%q,
						"Actions":{"#Outlet.PowerControl":{"target":%q}}}\`, uri, state, uri+"/Actions/Outlet.PowerControl")
				default:
					fmt.Fprint(w, \`{"@odata.id":"/redfish/v1/","@odata.type":"#ServiceRoot.v1_16_0.ServiceRoot","Id":"Root","Name":"PDU"}\`)
				}
			}))
			defer pdu.Close()
			client, err := gofish.Connect(gofish.ClientConfig{Endpoint: pdu.URL})
			if err != nil {
				panic(err)
			}
			outlet, err := schema.GetOutlet(client, uri)
			if err != nil {
				panic(err)
			}
			$4outlet.PowerControl("Off")
			fmt.Printf("sent %s, error: %t, outlet: %s\n", sent, err != nil, state)
		}
	END
	printf 'module try\n\ngo 1.27\n' >go.mod
	go get "github.com/stmcginnis/gofish@$1" 2>go.log || { cat go.log && exit 1; }
	local said
	said=$(timeout 300 go run .)
	printf '%-9s %s\n' "$1" "$said"
	cd ..
	[ "$said" = "$3" ] || { echo "this has changed" >&2 && exit 1; }
}
try v0.20.0 redfish 'sent {"PowerState":"Off"}, error: false, outlet: Off' 'err = '
try v0.29.0 schemas 'sent {"OutletPowerState":"Off"}, error: true, outlet: On' '_, err = '
