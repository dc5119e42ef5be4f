//go:build dist

package dist

import (
	"crypto/rand"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/wait"
)

// namespace is that of all releases. It enforces the strictest standard for the security of pods.
const namespace = "streams"

// kubernetes is a real control plane on the loopback address of a lan: etcd, the API server, the
// scheduler and the controllers. The test is the kubelet of all its nodes.
type kubernetes struct {
	t      testing.TB
	lan    *lan
	token  string
	client *http.Client

	volumes string              // directory with a folder for each volume
	pods    map[string]*livePod // pods by name
	// mayCrash lets a container end by itself. Its pod then stays unready.
	mayCrash bool
	// beforeStop is called before a deleted pod gets SIGTERM. It may be nil.
	beforeStop func(name string)
}

func startKubernetes(t testing.TB) *kubernetes {
	k := &kubernetes{t: t, lan: newLAN(t), token: rand.Text(), volumes: openDir(t), pods: map[string]*livePod{}}
	authority, err := certs.NewAuthority("Kubernetes", time.Now())
	must(t, err)
	identity, err := authority.Issue(pkix.Name{CommonName: "api"}, []string{"127.0.0.1"}, time.Now())
	must(t, err)
	file := func(name, text string) string {
		path := filepath.Join(k.lan.dir, name)
		must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	key := file("api.pem", string(identity))
	kubeconfig := file("kubeconfig", fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": %q}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": %q}}]}`,
		file("ca.pem", string(authority.Public())), k.token, namespace))
	k.client = &http.Client{Transport: &http.Transport{DialContext: k.lan.dial, TLSClientConfig: trusting(string(authority.Public()), "")}}

	serve(t, "etcd", k.lan.tool("etcd", "--data-dir", filepath.Join(k.lan.dir, "etcd"), "--unsafe-no-fsync",
		"--listen-client-urls", "http://127.0.0.1:2379", "--advertise-client-urls", "http://127.0.0.1:2379")).await("ready to serve client requests")
	serve(t, "the API server", k.lan.tool("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
		"--advertise-address="+hostAddress, "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
		"--tls-cert-file="+key, "--tls-private-key-file="+key, "--token-auth-file="+file("tokens", k.token+",test,test,system:masters\n"),
		"--service-account-issuer=test", "--service-account-key-file="+key, "--service-account-signing-key-file="+key,
		"--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
		"--feature-gates=PodTopologyLabelsAdmission=true")).await("Serving securely") // the default from 1.35 on
	wait.ForNoError(t, "the API server", func() error { return k.call(http.MethodGet, "/readyz", "", nil) })
	common := []string{"--kubeconfig=" + kubeconfig, "--leader-elect=false", "--secure-port=0"}
	serve(t, "the scheduler", k.lan.tool("kube-scheduler", common...))
	serve(t, "the controllers", k.lan.tool("kube-controller-manager", append(common, "--controllers=statefulset,disruption,persistentvolume-binder,pvc-protection,garbagecollector")...))

	k.create("/api/v1/namespaces", `{"metadata": {"name": %q, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, namespace)
	for i := range 6 {
		k.create("/api/v1/nodes", `{"metadata": {"name": "node-%d", "labels": {"kubernetes.io/os": "linux", "kubernetes.io/hostname": "node-%[1]d",
			"topology.kubernetes.io/zone": "zone-%d"}}, "status": {"allocatable": {"cpu": "8", "memory": "32Gi", "pods": "20"}}}`, i, i/2)
	}
	for i := range 24 {
		k.create("/api/v1/persistentvolumes", `{"metadata": {"name": "volume-%d"}, "spec": {"capacity": {"storage": "20Gi"},
			"accessModes": ["ReadWriteOnce"], "csi": {"driver": "test", "volumeHandle": "%[1]d"}}}`, i)
	}
	// These kinds of the Prometheus Operator have no schema here.
	for _, kind := range []string{"ServiceMonitor", "PrometheusRule"} {
		k.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{"metadata": {"name": "%ss.monitoring.coreos.com"},
			"spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"plural": "%[1]ss", "kind": %q}, "versions": [{"name": "v1",
			"served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`,
			strings.ToLower(kind), kind)
	}
	return k
}

// call sends a request to the API server. A path without a leading slash is in the namespace.
func (k *kubernetes) call(method, path, body string, into any) error {
	if path[0] != '/' {
		path = "/api/v1/namespaces/" + namespace + "/" + path
	}
	request, err := http.NewRequestWithContext(k.t.Context(), method, "https://127.0.0.1:6443"+path, strings.NewReader(body))
	must(k.t, err)
	request.Header.Set("Authorization", "Bearer "+k.token)
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	return fetchJSON(k.client, request, into)
}

func (k *kubernetes) create(path, format string, args ...any) {
	k.t.Helper()
	must(k.t, k.call(http.MethodPost, path, fmt.Sprintf(format, args...), nil))
}

func (k *kubernetes) get(path string, into any) {
	k.t.Helper()
	must(k.t, k.call(http.MethodGet, path, "", into))
}

func (k *kubernetes) secret(name string) map[string][]byte {
	k.t.Helper()
	var secret struct{ Data map[string][]byte }
	k.get("secrets/"+name, &secret)
	return secret.Data
}
