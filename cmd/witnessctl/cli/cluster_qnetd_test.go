package cli

import (
	"bytes"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// TestQnetdStatus checks that the wording, the order and the tabs match `corosync-qnetd-tool -s -v`
// and `-l -v` of version 3.0.3.
func TestQnetdStatus(t *testing.T) {
	body := api.QnetdBody{
		Info:           api.QnetdInfo{Address: "[::]:5403", TLS: "required", CertRequired: true, Clients: 1},
		Clients:        2,
		ActiveClusters: 1,
		MaxSize:        32768,
		Clusters: []api.QnetdCluster{{
			Cluster:             "files",
			Name:                "labcluster",
			Algorithm:           "Fifty-Fifty split",
			KeepActivePartition: true,
			TieBreaker:          "Node with lowest node ID",
			Phase:               "ack",
			RoundIndex:          812,
			Epoch:               7,
			Text:                "n1,n2 has the vote of files with epoch 7",
			Nodes: []api.QnetdNode{{
				Node:                 1,
				Member:               "n1",
				Address:              "::ffff:10.91.0.1:34046",
				Heartbeat:            api.Duration(8000 * time.Millisecond),
				ConfigNodes:          []uint32{1, 2},
				Ring:                 "1.5d",
				Members:              []uint32{1, 2},
				Heuristics:           "Undefined",
				MembershipHeuristics: "Undefined",
				RegularHeuristics:    "Undefined",
				TLS:                  true,
				CertificateVerified:  true,
				Vote:                 "ACK",
				LastVote:             "ACK",
				Witness:              "w1",
				Age:                  61,
				Quorate:              true,
				NodeTimeout:          18.41,
				WitnessTimeout:       23.41,
			}},
		}},
	}
	const server = `QNetd address:			*:5403
TLS:				Required (client certificate required)
Connected clients:		2
Connected clusters:		1
Maximum send/receive size:	32768/32768 bytes
`
	const cluster = `Cluster "labcluster":
    Algorithm:		Fifty-Fifty split (KAP Tie-breaker)
    Tie-breaker:	Node with lowest node ID
    Node ID 1:
        Client address:		::ffff:10.91.0.1:34046
        HB interval:		8000ms
        Configured node list:	1, 2
        Ring ID:		1.5d
        Membership node list:	1, 2
        Heuristics:		Undefined (membership: Undefined, regular: Undefined)
        TLS active:		Yes (client certificate verified)
        Vote:			ACK (ACK)
`
	const decision = "    Decision:		n1,n2 has the vote of files with epoch 7\n"
	var out bytes.Buffer
	writeQnetd(&out, &body, false)
	if got := out.String(); got != server+cluster+decision {
		t.Errorf("got\n%s\nwant\n%s", got, server+cluster+decision)
	}
	out.Reset()
	writeQnetd(&out, &body, true)
	for _, line := range []string{
		"        Witness:		w1\n",
		"        Timeouts:		18.4s (client), 23.4s (witness)\n",
		"    Phase:		ack (run 812)\n",
		"    Epoch:		7\n",
	} {
		if !bytes.Contains(out.Bytes(), []byte(line)) {
			t.Errorf("--verbose lacks %q:\n%s", line, out.String())
		}
	}
}
