// Command kubelet reads the probes of a container as Kubernetes does, and makes each once with the code of the kubelet.
// Its argument is the address of the pod; the container is on standard input.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/probe/http"
	"sigs.k8s.io/yaml"
)

func main() {
	var c v1.Container
	text, err := io.ReadAll(os.Stdin)
	check(err)
	check(yaml.UnmarshalStrict(text, &c))
	for name, p := range map[string]*v1.Probe{"startup": c.StartupProbe, "liveness": c.LivenessProbe, "readiness": c.ReadinessProbe} {
		if p == nil {
			continue
		}
		req, err := http.NewRequestForHTTPGetAction(p.HTTPGet, &c, os.Args[1], "probe")
		check(err)
		result, why, err := http.New(false).Probe(req, time.Duration(max(p.TimeoutSeconds, 1))*time.Second)
		check(err)
		fmt.Printf("%s: %s: %.200s\n", name, result, why)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
