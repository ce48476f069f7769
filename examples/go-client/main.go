// Command fence powers a host off through the witnesses, and prints the events that this causes.
//
//	QUORATE_TOKEN=... go run . -server https://10.0.1.11:8080,https://10.0.2.11:8080 -ca ca.pem -host db2
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

func main() {
	servers := flag.String("server", os.Getenv("QUORATE_SERVER"), "comma-separated URLs of the witnesses")
	ca := flag.String("ca", "", "PEM file with the CA of the witnesses")
	host := flag.String("host", "", "host to power off")
	requester := flag.String("requester", "",
		"host that requests the power-off, if a service account sends the request for that host")
	flag.Parse()
	if *servers == "" || *host == "" {
		log.Fatal("-server and -host are required")
	}

	identity := client.Identity{CA: *ca, Token: os.Getenv("QUORATE_TOKEN")}
	witnesses, err := client.New(strings.Split(*servers, ","), identity, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	if err := fence(witnesses, *host, *requester); err != nil {
		log.Fatal(err)
	}
}

func fence(witnesses *client.Client, host, requester string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	before, err := witnesses.LastEvent(ctx)
	if err != nil {
		return err
	}

	request := api.FenceRequest{Op: api.OpOff, Host: host, Requester: requester, By: "example", Reason: "test"}
	result, err := witnesses.Fence(ctx, request)
	if err != nil {
		return fmt.Errorf("fencing was not confirmed, so %s may still be running. "+
			"The request to the witnesses failed: %w", host, err)
	}
	fmt.Println("fenced:", result.Request.Message)

	for event, err := range witnesses.Events(ctx, before) {
		if err != nil {
			return err
		}
		fmt.Printf("event %s: %s\n", event.Kind, event.Text)
		if event.Request == result.Request.ID && event.Kind == "request-done" {
			break
		}
	}
	return nil
}
