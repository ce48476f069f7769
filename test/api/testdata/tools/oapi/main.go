// A client as oapi-codegen makes it. Arguments: the URL of a witness, a token, a host, and one whose power-off needs a second person.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"

	"tools/oapi/api"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	ctx, host, guarded := context.Background(), os.Args[3], os.Args[4]
	c := must(api.NewClientWithResponses(os.Args[1], api.WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+os.Args[2])
		return nil
	})))
	off := func(host string) *api.RequestStatusBody {
		request := api.FenceRequest{Op: api.FenceRequestOpOff, Host: host, Reason: "a test", Timeout: new("5m")}
		res := must(c.FenceWithResponse(ctx, &api.FenceParams{IdempotencyKey: &host}, request))
		return cmp.Or(res.JSON202, res.JSON200)
	}

	id := *off(host).Request.Id
	done := must(c.GetRequestWithResponse(ctx, id, &api.GetRequestParams{Wait: new("2m")})).JSON200
	proof := done.Action.Evidence
	readings := *(*proof.Devices)[0].Readings
	fmt.Println("order:", *done.Request.Status, done.Action.Outcome)
	fmt.Println("proof:", proof.Grade, readings[len(readings)-1].State, proof.Finished.After(proof.Started))

	stream := must(c.FollowFence(ctx, fmt.Sprint(id), nil))
	for lines := bufio.NewScanner(stream.Body); lines.Scan(); {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			var ev api.Event
			must(0, json.Unmarshal([]byte(data), &ev))
			fmt.Println("event:", ev.Kind)
		}
	}

	id = *off(guarded).Request.Id
	back := must(c.CancelWithResponse(ctx, id, nil, api.CancelJSONRequestBody{Reason: "a mistake"})).JSON200
	fmt.Println("taken back:", *back.Request.Status, *back.Effect)
	fmt.Println("error:", must(c.GetClusterWithResponse(ctx, "none", nil)).ApplicationproblemJSON404.Code)
}
