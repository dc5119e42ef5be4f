//go:build dist

package dist

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// object is a rendered or an installed object of Kubernetes.
type object map[string]any

// at returns the map at a path such as "spec.selector", or nil.
func (o object) at(path string) object {
	for key := range strings.SplitSeq(path, ".") {
		o, _ = o[key].(object)
	}
	return o
}

func (o object) name() string { return fmt.Sprint(o.at("metadata")["name"]) }

// selector returns the labels by which an object finds pods, or nil.
func (o object) selector() object {
	if o["kind"] == "Service" {
		return o.at("spec.selector")
	}
	return o.at("spec.selector.matchLabels")
}

func (o object) selects(set object) bool {
	for label, value := range o.selector() {
		if set.at("spec.template.metadata.labels")[label] != value {
			return false
		}
	}
	return true
}

// standInAPI answers the lookups of Helm with the installed objects, and returns a kubeconfig.
func standInAPI(t *testing.T, installed []object) string {
	groups := map[string][]string{"v1": {"ConfigMap", "Secret", "Service"}, "apps/v1": {"StatefulSet"}, "policy/v1": {"PodDisruptionBudget"}}
	answers := map[string]any{"/version": object{"major": "1", "minor": "34", "gitVersion": "v1.34.0"}, "/api": object{"versions": []string{"v1"}}}
	var named []object
	for version, kinds := range groups {
		root := "/api/v1"
		if group, _, ok := strings.Cut(version, "/"); ok {
			root = "/apis/" + version
			named = append(named, object{"name": group, "versions": []object{{"groupVersion": version, "version": "v1"}}})
		}
		var resources []object
		for _, kind := range kinds {
			plural := strings.ToLower(kind) + "s"
			resources = append(resources, object{"name": plural, "kind": kind, "namespaced": true})
			path := root + "/namespaces/default/" + plural
			items := slices.DeleteFunc(slices.Clone(installed), func(o object) bool { return o["kind"] != kind })
			answers[path] = object{"apiVersion": version, "kind": kind + "List", "items": items}
			for _, o := range items {
				answers[path+"/"+o.name()] = o
			}
		}
		answers[root] = object{"groupVersion": version, "resources": resources}
	}
	answers["/apis"] = object{"groups": named}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer) // Helm reports an incomplete answer
	}))
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	must(t, os.WriteFile(path, fmt.Appendf(nil, `{"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
"clusters": [{"name": "c", "cluster": {"server": %q}}]}`, server.URL), 0o600))
	return path
}

// renderParent renders the release shop of a chart that has ours once for each alias. If installed is
// nil, Helm sees no cluster, as in Argo CD.
func renderParent(t *testing.T, aliases, values string, installed []object) (objects []object, failure string) {
	t.Helper()
	dir := t.TempDir()
	must(t, os.CopyFS(filepath.Join(dir, "charts", "millrace"), os.DirFS(chart)))
	text := "apiVersion: v2\nname: parent\nversion: 1.0.0\ndependencies:\n"
	for alias := range strings.FieldsSeq(aliases) {
		text += fmt.Sprintf("  - {name: millrace, version: '*', alias: %s}\n", alias)
	}
	must(t, os.WriteFile(filepath.Join(dir, "Chart.yaml"), []byte(text), 0o644))
	helm := exec.Command(filepath.Join(os.Getenv("MILLRACE_TEST_TOOLS"), "helm"), "template", "shop", dir, "--values", "-")
	var said strings.Builder
	helm.Env = []string{"HOME=" + t.TempDir()}
	helm.Stdin = strings.NewReader(values)
	helm.Stderr = &said
	if installed != nil {
		helm.Args = append(helm.Args, "--dry-run=server", "--is-upgrade", "--take-ownership", "--disable-openapi-validation", "--kubeconfig", standInAPI(t, installed))
	}
	out, err := helm.Output()
	if err != nil {
		return nil, fmt.Sprint(err, ": ", said.String())
	}
	for documents := yaml.NewDecoder(strings.NewReader(string(out))); ; {
		var o object
		if err := documents.Decode(&o); errors.Is(err, io.EOF) {
			return objects, ""
		} else {
			must(t, err)
		}
		objects = append(objects, o)
	}
}

// clustersOf returns the name and the application of each StatefulSet. It checks that no name occurs
// twice, and that each object selects the pods of its own cluster. Only exempt ones may select more.
func clustersOf(t *testing.T, objects []object, exempt func(object) bool) string {
	t.Helper()
	sets, seen := map[string]object{}, map[string]bool{}
	for _, o := range objects {
		if id := fmt.Sprint(o["kind"], " ", o.name()); seen[id] {
			t.Errorf("%s occurs twice", id)
		} else {
			seen[id] = true
			if o["kind"] == "StatefulSet" {
				sets[o.name()] = o
			}
		}
	}
	var clusters []string
	for _, name := range slices.Sorted(maps.Keys(sets)) {
		clusters = append(clusters, fmt.Sprint(name, ":", sets[name].selector()["app.kubernetes.io/name"]))
		for _, o := range objects {
			own := strings.TrimSuffix(o.name(), "-pods") == name
			if o.selector() != nil && o.selects(sets[name]) != own && (own || !exempt(o)) {
				t.Errorf("%s %s has the selector %v, and the pods of %s have %v", o["kind"], o.name(), o.selector(), name, sets[name].at("spec.template.metadata.labels"))
			}
		}
	}
	return strings.Join(clusters, " ")
}

func TestDeployChartSeveralTimesInAParent(t *testing.T) {
	t.Parallel()
	// earlier returns clusters that are installed under the name millrace, each rendered on its own.
	earlier := func(values map[string]string) (all []object) {
		for alias, more := range values {
			objects, failure := renderParent(t, alias, fmt.Sprintf("%s: {nameOverride: millrace, %s}", alias, more), nil)
			if failure != "" {
				t.Fatal(failure)
			}
			all = append(all, objects...)
		}
		return all
	}
	one, two := earlier(map[string]string{"a": ""}), earlier(map[string]string{"a": "fullnameOverride: x", "b": "fullnameOverride: z"})
	uninstalled := slices.DeleteFunc(slices.Clone(one), func(o object) bool { return o["kind"] != "Secret" })
	const named = "{a: {fullnameOverride: x}, b: {fullnameOverride: z}}"
	for _, c := range []struct {
		name, aliases, values string
		installed             []object
		want                  string // the clusters, or a part of the error
	}{
		{"new", "a b", "{}", nil, "shop-a:a shop-b:b"},
		{"aliases within the name of the release", "sh op Audit_Log millrace", "{}", nil, "shop-audit-log:audit-log shop-millrace:millrace shop-op:op shop-sh:sh"},
		{"new with names", "a b", named, []object{}, "x:a z:b"},
		{"an installed one gets a neighbour", "a b", "{}", one, "shop-b:b shop-millrace:millrace"},
		{"installed again", "a", "{}", uninstalled, "shop-millrace:millrace"},
		{"two installed ones", "a b", named, two, "x:millrace z:millrace"},
		{"another selector", "a b", "{a: {fullnameOverride: x, nameOverride: a}}", two, "nameOverride must be millrace"},
		{"Argo CD", "a", "a: {security: {existingSecret: own}}", nil, "set nameOverride"},
		{"Argo CD with a name", "a", "a: {security: {existingSecret: own}, nameOverride: millrace}", nil, "shop-millrace:millrace"},
		{"Helm with a Secret", "a", "a: {security: {existingSecret: shop-millrace}, fullnameOverride: x}", uninstalled, "x:a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			objects, failure := renderParent(t, c.aliases, c.values, c.installed)
			// An installed StatefulSet keeps its selector, and its pods keep their DNS names.
			kept := func(o object) bool {
				i := slices.IndexFunc(c.installed, func(old object) bool { return old["kind"] == o["kind"] && old.name() == o.name() })
				return i >= 0 && (o["kind"] == "StatefulSet" || strings.HasSuffix(o.name(), "-pods")) && maps.Equal(o.selector(), c.installed[i].selector())
			}
			if got := clustersOf(t, objects, kept); got != c.want && !strings.Contains(failure, c.want) {
				t.Errorf("got %q, want %q\n%s", got, c.want, failure)
			}
		})
	}
}
