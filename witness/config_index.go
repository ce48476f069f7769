package witness

// configIndex finds the things of one configuration by name.
type configIndex struct {
	of *Config // a copy is made to be changed, so the index does not hold for it

	hosts, devices, clusters, pools map[string]int32
}

func (h *Host) key() string        { return h.Name }
func (d *Device) key() string      { return d.Name }
func (c *ClusterSpec) key() string { return c.Name }
func (z *ZoneSpec) key() string    { return z.Name }
func (p *PoolSpec) key() string    { return p.Name }

// Indexed returns the same configuration, in which things are found by name without a search. It
// must not be changed; a copy of it may, and is searched again. That of a [State] is indexed.
func (c *Config) Indexed() *Config {
	if c.lookup().of != nil {
		return c
	}
	out := *c
	out.index = &configIndex{
		of: &out, hosts: positions(c.Hosts, (*Host).key), devices: positions(c.Devices, (*Device).key),
		clusters: positions(c.Clusters, (*ClusterSpec).key), pools: positions(c.Pools, (*PoolSpec).key),
	}
	return &out
}

func (c *Config) lookup() configIndex {
	if c.index == nil || c.index.of != c {
		return configIndex{}
	}
	return *c.index
}

// positions says where each name stands first.
func positions[T any](list []T, key func(*T) string) map[string]int32 {
	at := make(map[string]int32, len(list))
	for i := len(list) - 1; i >= 0; i-- {
		at[key(&list[i])] = int32(i)
	}
	return at
}

func findNamed[T any](list []T, at map[string]int32, key func(*T) string, name string) *T {
	if i, ok := at[name]; ok {
		return &list[i]
	}
	for i := 0; at == nil && i < len(list); i++ {
		if key(&list[i]) == name {
			return &list[i]
		}
	}
	return nil
}

// Host returns the declared host called name, or nil.
func (c *Config) Host(name string) *Host {
	return findNamed(c.Hosts, c.lookup().hosts, (*Host).key, name)
}

// Device returns the declared device called name, or nil.
func (c *Config) Device(name string) *Device {
	return findNamed(c.Devices, c.lookup().devices, (*Device).key, name)
}

// Cluster returns the declared cluster called name, or nil.
func (c *Config) Cluster(name string) *ClusterSpec {
	return findNamed(c.Clusters, c.lookup().clusters, (*ClusterSpec).key, name)
}

// Pool returns the declared pool called name, or nil.
func (c *Config) Pool(name string) *PoolSpec {
	return findNamed(c.Pools, c.lookup().pools, (*PoolSpec).key, name)
}
