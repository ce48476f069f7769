//go:build linux

package epoch_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/witness/epoch"
)

// This example admits the primary of a cluster, and rejects it once its successor has been seen.
func Example() {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		log.Fatal(err)
	}
	// A real program reads the keys of the witnesses with ParseKeys.
	keys := []epoch.Key{{Witness: "w1", ID: "key1", Public: base64.StdEncoding.EncodeToString(public)}}

	// A real program keeps this file in a directory that survives a reboot.
	dir, err := os.MkdirTemp("", "epoch")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	highWater := epoch.HighWaterFile(filepath.Join(dir, "epochs.json"))

	admit := func(member string, receipt *epoch.Receipt) error {
		token, err := receipt.Check(keys, epoch.Expected{Cluster: "orders", Primary: member})
		if err != nil {
			return err
		}
		return highWater.Advance(token.Cluster, token.Epoch)
	}

	before := requestToken(private, "pg1", 7)
	fmt.Println("pg1 is admitted:", admit("pg1", before) == nil)

	// A failover promotes pg2. The token of pg1 has not expired yet, but its epoch is now too low.
	after := requestToken(private, "pg2", 8)
	fmt.Println("pg2 is admitted:", admit("pg2", after) == nil)
	fmt.Println("pg1 is stale:", errors.Is(admit("pg1", before), epoch.ErrStale))

	// Output:
	// pg1 is admitted: true
	// pg2 is admitted: true
	// pg1 is stale: true
}

// requestToken returns a receipt with a token that names the given primary and epoch.
func requestToken(witnessKey ed25519.PrivateKey, primary string, number uint64) *epoch.Receipt {
	// Create the receipt before the request, because the lifetime of the token counts from here.
	receipt, err := epoch.NewReceipt()
	if err != nil {
		log.Fatal(err)
	}

	// The rest stands in for GET /v1/clusters/orders/token?member=...&nonce=..., in which a witness
	// signs the token.
	token := epoch.Token{
		Cluster:     "orders",
		Epoch:       number,
		Primary:     primary,
		ValidMillis: 60_000,
		Nonce:       receipt.Nonce,
		Witness:     "w1",
	}
	payload, err := token.Payload("key1")
	if err != nil {
		log.Fatal(err)
	}
	receipt.Token = epoch.AppendSignature(payload, ed25519.Sign(witnessKey, payload))
	return receipt
}
