package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

func TestTopologyIsFilteredByPermission(t *testing.T) {
	d, _ := newSecuredDemo(t)
	for who, text := range map[string]string{
		"viewer": "1 cluster and 3 witnesses, with 5 single",
		"bot":    "1 cluster, with 5 single",
		"half":   "0 clusters, with no known single",
	} {
		must.Contain(t,
			expectJSON[adminapi.TopologyBody](d, http.StatusOK, "GET", "/v1/topology", "", "Who", who).Summary, text)
	}
	d.expectStatus(http.StatusNotFound, "GET", "/v1/topology?cluster=demo", "", "Who", "half")
}
