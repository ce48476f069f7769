package client_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// This example powers a host off. The first witness has no quorum, so the client moves to the
// second one.
func Example() {
	w1 := startFakeWitness(http.StatusServiceUnavailable, `{"node": "w1", "code": "no-quorum"}`)
	defer w1.Close()
	w2 := startFakeWitness(http.StatusOK, `{"node": "w2", "request": {"id": 42, "host": "db1", "status": "done"}}`)
	defer w2.Close()

	// Real witnesses have URLs such as https://10.0.1.11:8080. Set Identity.CA to the file with
	// their CA certificate.
	witnesses, err := client.New([]string{w1.URL, w2.URL}, client.Identity{Token: "secret"}, client.Options{})
	if err != nil {
		log.Fatal(err)
	}

	// Fence keeps trying while no witness has a quorum, so give it a deadline.
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	result, err := witnesses.Fence(ctx, api.FenceRequest{Op: api.OpOff, Host: "db1", Reason: "disk failure"})
	if err != nil {
		fmt.Println("treat db1 as running:", err)
		return
	}
	fmt.Println(result.Request.Host, "is off, according to witness", result.Node)

	// Output: db1 is off, according to witness w2
}

// startFakeWitness starts a server that gives the same response to every request.
func startFakeWitness(status int, body string) *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}))
}
