package sim

import (
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/routing"
)

// addServiceAddresses gives each cluster with a single primary an address that is announced by BGP.
// No router is simulated. [witness.CheckInvariants] checks the routes after every entry.
func addServiceAddresses(cfg *witness.Config) {
	cfg.BGP.LocalAS = 65001
	cfg.Routers = []routing.RouterSpec{{Name: "router", AS: 65000, Addresses: []string{"192.0.2.1"}}}
	for i := range cfg.Clusters {
		if spec := &cfg.Clusters[i]; witness.AllKinds.Of(spec).Traits().SinglePrimary {
			address := fmt.Sprintf("198.18.%d.%d", i/250, 1+i%250)
			spec.ServiceAddresses = []cluster.ServiceAddress{{Address: address, Method: cluster.MethodBGP}}
		}
	}
}
