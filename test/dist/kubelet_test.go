//go:build dist

package dist

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

type httpProbe struct{ HTTPGet struct{ Path, Port string } }

// pod has the fields of a pod that the chart relies on.
type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Labels                       map[string]string
	}
	Spec struct {
		NodeName, Hostname, Subdomain string
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers                    [1]struct {
			Args []string
			Env  []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			Ports []struct {
				Name          string
				ContainerPort int
			}
			LivenessProbe, ReadinessProbe httpProbe
			VolumeMounts                  []struct {
				Name, MountPath string
				ReadOnly        bool
			}
		}
		Volumes []struct {
			Name                  string
			PersistentVolumeClaim struct{ ClaimName string }
			ConfigMap             struct{ Name string }
			Secret                struct {
				SecretName  string
				DefaultMode os.FileMode
			}
		}
	}
}

// livePod is a pod whose container has been started.
type livePod struct {
	pod
	container        *image
	machine          *machine
	process          *process
	address          string
	env              []string
	status           string // status as last reported
	ready, signalled bool
}

// exec returns a command of millrace in the container of the pod.
func (p *livePod) exec(args ...string) *exec.Cmd {
	return p.container.command(p.machine, p.env, slices.Concat(p.container.Config.Entrypoint, args)...)
}

// endpoint returns host:port for the name of a port, or "".
func (p *livePod) endpoint(port string) string {
	for _, one := range p.Spec.Containers[0].Ports {
		if one.Name == port {
			return fmt.Sprintf("%s:%d", p.address, one.ContainerPort)
		}
	}
	return ""
}

func (p *livePod) matches(selector map[string]string) bool {
	for key, value := range selector {
		if p.Metadata.Labels[key] != value {
			return false
		}
	}
	return true
}

// until does the work of the kubelets until a check passes.
func (k *kubernetes) until(what string, check func() error) {
	k.t.Helper()
	wait.ForNoError(k.t, what, func() error {
		k.syncPods()
		k.syncServices()
		return check()
	})
}

// syncPods starts the pods that have a node, stops deleted ones, and reports their readiness.
func (k *kubernetes) syncPods() {
	var list struct{ Items []pod }
	k.get("pods", &list)
	for _, is := range list.Items {
		name := is.Metadata.Name
		p := k.pods[name]
		switch deleted := is.Metadata.DeletionTimestamp != ""; {
		case is.Spec.NodeName == "":
		case deleted && (p == nil || p.process.hasEnded()):
			if p != nil && p.signalled && !p.process.cmd.ProcessState.Success() {
				k.t.Errorf("%s after SIGTERM: %v", name, p.process.cmd.ProcessState)
			}
			k.remove(name)
		case deleted && !p.signalled:
			if k.beforeStop != nil {
				k.beforeStop(name)
			}
			p.signalled, p.ready = true, false
			p.process.signal(syscall.SIGTERM)
		case deleted:
		case p == nil:
			k.pods[name] = k.startPod(is)
		case p.process.hasEnded() && !k.mayCrash:
			k.t.Fatalf("%s has ended:\n%s", name, p.process.text())
		default:
			p.ready = k.probe(p, p.Spec.Containers[0].ReadinessProbe) == nil
			status := fmt.Sprintf(`{"status": {"phase": "Running", "podIP": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": "2020-01-01T00:00:00Z"}]}}`,
				p.address, map[bool]string{true: "True", false: "False"}[p.ready])
			if status != p.status {
				must(k.t, k.call(http.MethodPatch, "pods/"+name+"/status", status, nil))
				p.status = status
			}
		}
	}
}

// remove ends a pod at once, as the loss of its node does.
func (k *kubernetes) remove(name string) {
	if p := k.pods[name]; p != nil {
		k.lan.unplug(p.machine)
		if !p.process.hasEnded() {
			p.process.signal(syscall.SIGKILL)
			<-p.process.ended
		}
		delete(k.pods, name)
	}
	must(k.t, k.call(http.MethodDelete, "pods/"+name+"?gracePeriodSeconds=0", "", nil))
}

func (k *kubernetes) probe(p *livePod, probe httpProbe) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+p.endpoint(probe.HTTPGet.Port)+probe.HTTPGet.Path, nil)
	must(k.t, err)
	return fetchJSON(&http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: k.lan.dial, DisableKeepAlives: true}}, request, nil)
}

func (k *kubernetes) startPod(is pod) *livePod {
	p := &livePod{pod: is, container: k.lan.newContainer()}
	spec := &is.Spec.Containers[0]
	ids := is.Spec.SecurityContext
	p.machine, p.address = k.lan.add()
	p.container.Config.User = fmt.Sprintf("%d:%d", ids.RunAsUser, ids.RunAsGroup)

	// Volumes belong to root and to the group of the pod.
	folders := map[string]string{}
	for _, v := range is.Spec.Volumes {
		dir := openDir(k.t)
		files := map[string][]byte{}
		mode := os.FileMode(0o644)
		switch {
		case v.Secret.SecretName != "":
			files, mode = k.secret(v.Secret.SecretName), v.Secret.DefaultMode
		case v.ConfigMap.Name != "":
			var config struct{ Data map[string]string }
			k.get("configmaps/"+v.ConfigMap.Name, &config)
			for name, text := range config.Data {
				files[name] = []byte(text)
			}
		default:
			var claim struct{ Spec struct{ VolumeName string } }
			k.get("persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, &claim)
			dir = filepath.Join(k.volumes, claim.Spec.VolumeName)
			must(k.t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
			must(k.t, os.Chown(dir, 0, ids.FSGroup))
			must(k.t, os.Chmod(dir, 0o775|os.ModeSetgid))
		}
		for name, text := range files {
			must(k.t, os.WriteFile(filepath.Join(dir, name), text, mode))
			must(k.t, os.Chown(filepath.Join(dir, name), 0, ids.FSGroup))
		}
		folders[v.Name] = dir
	}
	for _, m := range spec.VolumeMounts {
		p.container.mount(k.t, folders[m.Name], m.MountPath, m.ReadOnly)
	}

	fields := map[string]string{"metadata.name": is.Metadata.Name, "status.hostIP": hostAddress}
	for key, value := range is.Metadata.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	variables := []string{"$$", "$"}
	for _, e := range spec.Env {
		value := e.Value + fields[e.ValueFrom.FieldRef.FieldPath]
		p.env = append(p.env, e.Name+"="+value)
		variables = append(variables, "$("+e.Name+")", value)
	}
	var args []string
	for _, arg := range spec.Args {
		args = append(args, strings.NewReplacer(variables...).Replace(arg))
	}
	p.process = serve(k.t, is.Metadata.Name+" at "+p.address, p.exec(args...))
	return p
}

// syncServices does the work of the cluster's DNS server and of kube-proxy.
func (k *kubernetes) syncServices() {
	var list struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct {
				ClusterIP                string
				PublishNotReadyAddresses bool
				Selector                 map[string]string
				Ports                    []struct {
					Port, NodePort int
					TargetPort     string
				}
			}
		}
	}
	k.get("services", &list)
	names, routes := map[string]string{}, map[string]string{}
	for _, s := range list.Items {
		host := s.Metadata.Name + "." + namespace + ".svc.cluster.local"
		for _, p := range k.pods {
			if !p.matches(s.Spec.Selector) || (!p.ready && !s.Spec.PublishNotReadyAddresses) {
				continue
			}
			if s.Spec.ClusterIP == "None" && p.Spec.Subdomain == s.Metadata.Name {
				names[p.Spec.Hostname+"."+host] = p.address
			}
			for _, port := range s.Spec.Ports {
				routes[fmt.Sprintf("%s:%d", host, port.Port)] = p.endpoint(port.TargetPort)
				if port.NodePort != 0 {
					routes[fmt.Sprintf("%s:%d", hostAddress, port.NodePort)] = p.endpoint(port.TargetPort)
				}
			}
		}
	}
	k.lan.publish(names, routes)
}

// addresses returns the address of each running pod, by its name.
func (k *kubernetes) addresses() map[string]string {
	all := map[string]string{}
	for name, p := range k.pods {
		all[name] = p.address
	}
	return all
}
