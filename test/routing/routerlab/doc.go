// Package routerlab adds real BGP routers to a test environment of package lab. The routers run FRR
// or BIRD with the files of docs/guides/client-routing.md, and each has a client on a link of its
// own. Tests judge a route by the router's kernel and by that client, and not by the witnesses.
//
// A test calls [New], then [Network.AddRouter] for each router, and applies [Network.YAML] to the
// witnesses. [StartClient] and [StartResolver] measure how clients follow a failover, and work without
// a router too.
package routerlab
