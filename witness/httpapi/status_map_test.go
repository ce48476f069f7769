package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

func TestMapIsWhatItsReaderMaySee(t *testing.T) {
	d, _ := guarded(t)
	for who, text := range map[string]string{"viewer": "1 cluster and 3 witnesses, with 5 single", "bot": "1 cluster, with 5 single", "half": "0 clusters, with no known single"} {
		must.Contain(t, want[adminapi.TopologyBody](d, http.StatusOK, "GET", "/v1/topology", "", "Who", who).Summary, text)
	}
	d.expect(http.StatusNotFound, "GET", "/v1/topology?cluster=demo", "", "Who", "half")
}
