package api_test

import (
	"encoding/json"
	"fmt"
	"log"

	"github.com/quorate/quorate/witness/api"
)

// This example encodes the body of POST /v1/fences and decodes the response. Package client does
// both, and also sends the request.
func Example() {
	body, err := json.Marshal(api.FenceRequest{Op: api.OpOff, Host: "db1", Reason: "disk failure", Wait: "90s"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(body))

	response := []byte(`{
		"node": "w1",
		"effect": "done",
		"request": {"id": 42, "kind": "fence-off", "host": "db1", "status": "done"},
		"action": {"kind": "fence-off", "outcome": "confirmed", "grade": "observed-off"}
	}`)
	var result api.RequestStatusBody
	if err := json.Unmarshal(response, &result); err != nil {
		log.Fatal(err)
	}
	// With any other status, the host must be treated as running.
	if result.Request.Status == api.StatusDone {
		fmt.Println(result.Request.Host, "is off, according to witness", result.Node)
	}

	// Output:
	// {"op":"off","host":"db1","reason":"disk failure","wait":"90s"}
	// db1 is off, according to witness w1
}

// A response whose status is not 2xx contains an Error. Use its code to decide what to do, because
// the message is meant for people.
func ExampleError() {
	response := []byte(`{"node": "w3", "code": "no-quorum", "message": "this witness has no quorum"}`)
	var failure api.Error
	if err := json.Unmarshal(response, &failure); err != nil {
		log.Fatal(err)
	}
	if failure.Code == api.CodeNoQuorum {
		fmt.Println("try a witness other than", failure.Node)
	}

	// Output: try a witness other than w3
}
