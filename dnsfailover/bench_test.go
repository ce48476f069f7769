package dnsfailover

import (
	"fmt"
	"testing"

	"github.com/miekg/dns"
)

func BenchmarkRespond(b *testing.B) {
	ix := mustIndex(b, benchZones(), benchCluster())
	query := rawQuery{qd: 1, question: packQuestion("primary.pg.example.test.", dns.TypeA, dns.ClassINET)}.toBytes()
	for b.Loop() {
		responder{}.respond(ix, 0, query, transportUDP)
	}
}

// BenchmarkPublish measures the cost of the first view. The cost of a change is measured in
// witness/zone/view.
func BenchmarkPublish(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprintf("clusters=%d", n), func(b *testing.B) {
			clusters := copiesOf("pg", n)
			for b.Loop() {
				view := buildAt(b, 1, benchZones(), clusters)
				mustCompile(b, view)
			}
		})
	}
}
