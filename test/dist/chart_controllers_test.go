//go:build dist

package dist

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func controllersAreSeparate(t *testing.T, r *release) {
	controllers := r.name + "-controller"
	awaitAll := func() {
		t.Helper()
		r.awaitSet(controllers)
		r.awaitPods()
		if ids := r.voters(r.access(r.name)); !slices.Equal(ids, []int32{9000, 9001, 9002}) {
			t.Errorf("the voters are %v", ids)
		}
	}
	r.set("--set", "controllers.replicas=3,networkPolicy=true,metrics.serviceMonitor=true,schemas.enabled=true,external.enabled=true")
	awaitAll()
	inside := r.access(r.name)
	r.millrace("topic create orders -p 3")
	orders := startTraffic(t, inside, "orders")
	if got := r.millrace("config get topic/orders min.insync.replicas -o value"); got != "2\n" {
		t.Errorf("min.insync.replicas: %s", got)
	}
	checkServiceMonitor(t, r, r.pod(0))
	checkServiceMonitor(t, r, r.pods[controllers+"-0"])
	checkNetworkPolicies(t, r)
	r.refuses("controllers.replicas=0", "must stay above 0")
	r.refuses("controllers.replicas=1", "controllers.replicas cannot be lower")

	t.Log("each kind of pod has its own budget")
	evict := func(name string) error {
		return r.call(http.MethodPost, "pods/"+name+"/eviction", fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, name), nil)
	}
	r.until("the eviction of a controller", func() error { return evict(controllers + "-0") })
	if err := evict(controllers + "-1"); err == nil || !strings.Contains(err.Error(), "disruption budget") {
		t.Errorf("the eviction of a second controller: %v", err)
	}
	r.until("the eviction of a broker", func() error { return evict(r.name + "-0") })
	awaitAll()

	t.Log("an upgrade restarts all pods")
	r.set("--set", `config.num\.partitions=6`)
	awaitAll()

	t.Log("all pods die at once")
	for name := range maps.Clone(r.pods) {
		r.remove(name)
	}
	awaitAll()

	t.Log("a controller loses its volume")
	must(t, r.call(http.MethodDelete, "persistentvolumeclaims/data-"+controllers+"-1", "", nil))
	r.remove(controllers + "-1")
	awaitAll()
	r.pods[controllers+"-1"].process.await(`data +/var/lib/millrace/data \(new\)`)
	orders.verify(t, inside)
	r.uninstall()
}

// checkNetworkPolicies compares the policies with the pods, because nothing enforces them here. Only
// the pods of the cluster may reach the port controller of each pod, and everybody its other ports.
func checkNetworkPolicies(t *testing.T, r *release) {
	type selector struct{ MatchLabels map[string]string }
	type port struct{ Port int }
	type peer struct{ PodSelector selector }
	var list struct {
		Items []struct {
			Spec struct {
				PodSelector selector
				Ingress     []struct {
					Ports []port
					From  []peer
				}
			}
		}
	}
	r.get("/apis/networking.k8s.io/v1/namespaces/"+namespace+"/networkpolicies", &list)
	allows := func(from, to *livePod, number int) bool {
		isolated := false
		for _, policy := range list.Items {
			if !to.matches(policy.Spec.PodSelector.MatchLabels) {
				continue
			}
			isolated = true
			for _, rule := range policy.Spec.Ingress {
				if slices.Contains(rule.Ports, port{number}) &&
					(rule.From == nil || slices.ContainsFunc(rule.From, func(p peer) bool { return from.matches(p.PodSelector.MatchLabels) })) {
					return true
				}
			}
		}
		return !isolated
	}
	for name, to := range r.pods {
		for _, p := range to.Spec.Containers[0].Ports {
			if open := allows(new(livePod), to, p.ContainerPort); open != (p.Name != "controller") {
				t.Errorf("the port %s of %s is open to other pods: %v", p.Name, name, open)
			}
			for other, from := range r.pods {
				if !allows(from, to, p.ContainerPort) {
					t.Errorf("%s cannot reach the port %s of %s", other, p.Name, name)
				}
			}
		}
	}
}
