// A client as ogen makes it. Arguments: the URL of a witness, a token, a host, and one whose power-off needs a second person.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"tools/ogen/api"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

type token string

func (t token) Token(context.Context, api.OperationName) (api.Token, error) {
	return api.Token{Token: string(t)}, nil
}

func main() {
	ctx, host, guarded := context.Background(), os.Args[3], os.Args[4]
	// It asks again when a stream ends, and would not stop at the 204: findings/ogen-events-after-204.sh.
	c := must(api.NewClient(os.Args[1], token(os.Args[2]), api.WithSSEClientOptions(api.WithSSEMaxRetries(1))))
	off := func(host string) int64 {
		order := &api.FenceRequest{Op: api.FenceRequestOpOff, Host: host, Reason: "a test", Timeout: api.NewOptString("5m")}
		res := must(c.Fence(ctx, order, api.FenceParams{IdempotencyKey: api.NewOptString(host)}))
		if done, ok := res.(*api.FenceOK); ok {
			return done.Response.Request.ID.Value
		}
		return res.(*api.FenceAccepted).Response.Request.ID.Value
	}

	id := off(host)
	done := must(c.GetRequest(ctx, api.GetRequestParams{ID: id, Wait: api.NewOptString("2m")})).(*api.GetRequestOKHeaders).Response
	proof := done.Action.Value.Evidence.Value
	readings := proof.Devices[0].Readings
	fmt.Println("order:", done.Request.Status.Value, done.Action.Value.Outcome)
	fmt.Println("proof:", proof.Grade, readings[len(readings)-1].State, proof.Finished.After(proof.Started))

	stream := must(c.FollowFence(ctx, api.FollowFenceParams{ID: fmt.Sprint(id)})).(*api.FollowFenceOK)
	for ev, err := range stream.All(ctx) {
		fmt.Println("event:", must(ev, err).Data.Kind)
	}

	back := must(c.Cancel(ctx, &api.ReasonRequest{Reason: "a mistake"}, api.CancelParams{ID: off(guarded)})).(*api.CancelOKHeaders).Response
	fmt.Println("taken back:", back.Request.Status.Value, back.Effect.Value)
	fmt.Println("error:", must(c.GetCluster(ctx, api.GetClusterParams{Cluster: "none"})).(*api.GetClusterNotFound).Code)
}
