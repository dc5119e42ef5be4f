package config

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// inPod starts an API server of Kubernetes on this machine, and sets the environment of a pod.
func inPod(t *testing.T, answer http.HandlerFunc) {
	t.Helper()
	server := httptest.NewTLSServer(answer)
	t.Cleanup(server.Close)
	dir := t.TempDir()
	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)
	for variable, text := range map[string]string{
		"KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN": "the-token\n", "KUBENAMESPACE": "own",
		"KUBERNETES_CERTS_CA_FILE": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
	} {
		path := filepath.Join(dir, variable)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv(variable, path)
	}
}

const secretsProvider = loopback + `config.providers=secrets,maps,unused
config.providers.secrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
config.providers.secrets.param.separator=+
config.providers.maps.class=io.strimzi.kafka.KubernetesConfigMapConfigProvider
config.providers.unused.class=io.strimzi.kafka.KubernetesSecretConfigProvider
broker.rack=`

func TestValuesComeFromKubernetes(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect is followed") }))
	defer elsewhere.Close()
	asked := map[string]int{}
	inPod(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer the-token" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		asked[r.URL.Path]++
		switch r.URL.Path {
		case "/api/v1/namespaces/kafka/secrets/node-3", "/api/v1/namespaces/own/secrets/node-3":
			_, _ = io.WriteString(w, `{"kind":"Secret","data":{"b.crt":"Qg==","a.crt":"QQ==","node.key":"S0VZ"}}`)
		case "/api/v1/namespaces/kafka/configmaps/racks":
			_, _ = io.WriteString(w, `{"kind":"ConfigMap","data":{"rack":"r1"}}`)
		case "/api/v1/namespaces/kafka/secrets/forbidden":
			w.WriteHeader(http.StatusForbidden)
		case "/api/v1/namespaces/kafka/secrets/moved":
			http.Redirect(w, r, elsewhere.URL, http.StatusFound)
		case "/api/v1/namespaces/kafka/secrets/html":
			_, _ = io.WriteString(w, `<html>`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	})
	for value, want := range map[string]string{
		"${secrets:kafka/node-3:node.key}-${secrets:kafka/node-3:a.crt}": "KEY-A",
		"${secrets:node-3:node.key}":                                     "KEY",
		"${secrets:kafka/node-3:*.crt}":                                  "A+B",
		"${maps:kafka/racks:rack}":                                       "r1",
		"${secrets:kafka/node-3:none}":                                   "error: it has no such key",
		"${secrets:kafka/none:x}":                                        "error: Kubernetes has no such resource",
		"${secrets:kafka/forbidden:x}":                                   "error: give it a role with the verb get for secrets",
		"${secrets:kafka/moved:x}":                                       "error: responds with 302",
		"${secrets:kafka/html:x}":                                        "error: cannot be decoded",
		"${secrets:kafka/../../nodes:x}":                                 "error: expected NAMESPACE/NAME:KEY",
	} {
		c, err := load(t, secretsProvider+value)
		got := fmt.Sprint("error: ", err)
		if err == nil {
			got = c.String("broker.rack")
		}
		if part, refused := strings.CutPrefix(want, "error: "); (refused && (err == nil || !strings.Contains(got, part) || strings.Contains(got, "the-token"))) || (!refused && got != want) {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
	if n := asked["/api/v1/namespaces/kafka/secrets/node-3"]; n != 3 {
		t.Errorf("three files with four values of a secret ask %d times", n)
	}
}

// The files of operators name the provider, also where no value uses it.
func TestProvidersOfKubernetesDoNothingUnused(t *testing.T) {
	inPod(t, func(http.ResponseWriter, *http.Request) { t.Error("the API server is asked") })
	if c, err := load(t, secretsProvider+"r1"); err != nil || strings.Contains(strings.Join(c.Warnings(), " "), "config.providers") {
		t.Errorf("%v, %v", err, c)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if _, err := load(t, secretsProvider+"${secrets:kafka/node-3:rack}"); err == nil || !strings.Contains(err.Error(), "works only in a pod") || !strings.Contains(err.Error(), "DirectoryConfigProvider") {
		t.Errorf("outside of Kubernetes: %v", err)
	}
}
