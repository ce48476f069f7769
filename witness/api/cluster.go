package api

// Cluster is the field "cluster" of the response to GET /v1/clusters/{name}.
type Cluster struct {
	Name    string          `json:"name"`
	Epoch   uint64          `json:"epoch"`             // It increases with every promotion.
	Primary string          `json:"primary,omitempty"` // The primary, if there is one.
	Mode    ReplicationMode `json:"mode,omitempty"`    // Only lease clusters have this.
}
