// Package kubernetes is the config provider for secrets and config maps. The configuration files
// that the operator Strimzi writes for its brokers read keys and certificates with it:
//
//	config.providers.secrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
//	ssl.keystore.key=${secrets:NAMESPACE/SECRET:KEY}
//
// The provider asks the API server as the service account of the pod. It does nothing until a value
// refers to it.
package kubernetes

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Provider returns a provider for values of the resource, which is secrets or configmaps.
func Provider(resource string) func(params map[string]string) (func(path, key string) (string, error), error) {
	return func(params map[string]string) (func(path, key string) (string, error), error) {
		separator := cmp.Or(params["separator"], "\n")
		read := map[string]map[string]string{}
		return func(path, key string) (string, error) {
			values, known := read[path]
			if !known {
				var err error
				if values, err = readResource(resource, path); err != nil {
					return "", err
				}
				read[path] = values
			}
			return joinValues(values, key, separator)
		}, nil
	}
}

// joinValues returns the values whose keys match a pattern, such as *.crt, in the order of the keys.
func joinValues(values map[string]string, pattern, separator string) (string, error) {
	var matching []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if ok, err := path.Match(pattern, key); err != nil {
			return "", fmt.Errorf("the key is not a valid pattern")
		} else if ok {
			matching = append(matching, values[key])
		}
	}
	if matching == nil {
		return "", errors.New("it has no such key")
	}
	return strings.Join(matching, separator), nil
}

// serviceAccount has the files in which Kubernetes puts the identity of a pod. The variables name
// other files, as for the client that Strimzi uses.
var serviceAccount = [...]struct{ variable, path string }{
	{"KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN", "/var/run/secrets/kubernetes.io/serviceaccount/token"},
	{"KUBERNETES_CERTS_CA_FILE", "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt"},
	{"KUBENAMESPACE", "/var/run/secrets/kubernetes.io/serviceaccount/namespace"},
}

const (
	apiServerTimeout = 10 * time.Second
	// maxResource is the size of the largest response that is read, in bytes. Kubernetes limits a
	// secret to 1 MiB.
	maxResource = 8 << 20
)

// resourceName is the name of a secret, perhaps with its namespace.
var resourceName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:([a-z0-9.-]+)/)?([a-z0-9.-]+)$`)
})

// readResource reads a secret or a config map from the API server. No error has a value of it.
func readResource(resource, name string) (map[string]string, error) {
	part := resourceName().FindStringSubmatch(name)
	if part == nil {
		return nil, errors.New("expected NAMESPACE/NAME:KEY")
	}
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return nil, errors.New("this provider works only in a pod of Kubernetes, which sets KUBERNETES_SERVICE_HOST; " +
			"elsewhere write the secrets into files and use org.apache.kafka.common.config.provider.DirectoryConfigProvider")
	}
	var account [len(serviceAccount)]string // token, certificates, namespace
	for i, file := range serviceAccount {
		if i == 2 && part[1] != "" {
			continue
		}
		text, err := os.ReadFile(cmp.Or(os.Getenv(file.variable), file.path))
		if err != nil {
			return nil, fmt.Errorf("the pod has no service account: %w", err)
		}
		account[i] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(account[1])) {
		return nil, errors.New("the service account of the pod has no certificates of the API server")
	}
	ctx, cancel := context.WithTimeout(context.Background(), apiServerTimeout)
	defer cancel()
	address := fmt.Sprintf("https://%s/api/v1/namespaces/%s/%s/%s",
		net.JoinHostPort(host, cmp.Or(os.Getenv("KUBERNETES_SERVICE_PORT"), "443")), cmp.Or(part[1], account[2]), resource, part[2])
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+account[0])
	request.Header.Set("Accept", "application/json")
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	// another server must not get the token
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return resourceValues(resource, response)
}

// resourceValues returns the values in the response of the API server.
func resourceValues(resource string, response *http.Response) (map[string]string, error) {
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResource+1))
	switch {
	case response.StatusCode == http.StatusForbidden:
		return nil, fmt.Errorf("the service account of the pod may not read it; give it a role with the verb get for %s", resource)
	case response.StatusCode == http.StatusNotFound:
		return nil, errors.New("the API server of Kubernetes has no such resource")
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("the API server of Kubernetes responds with %s", response.Status)
	case err != nil:
		return nil, err
	case len(text) > maxResource:
		return nil, fmt.Errorf("the response of the API server has more than %d bytes", maxResource)
	}
	if resource == "configmaps" {
		var found struct{ Data map[string]string }
		err = json.Unmarshal(text, &found)
		return found.Data, err
	}
	var found struct{ Data map[string][]byte } // base64 in JSON
	if err := json.Unmarshal(text, &found); err != nil {
		return nil, errors.New("the response of the API server cannot be decoded")
	}
	values := map[string]string{}
	for key, value := range found.Data {
		values[key] = string(value)
	}
	return values, nil
}
