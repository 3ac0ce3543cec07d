package manifests

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// makeCerts runs the program of `make certs` and returns its directory.
func makeCerts(t *testing.T, flags ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "certs")
	if out, err := exec.Command("../../../bin/certs", append(flags, "--dir", dir)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// checkTLS checks a service's environment: every URL but that of the metrics uses TLS, every
// listener requires a certificate, and every file exists in /tls.
func checkTLS(t *testing.T, service string, env map[string]string, exists func(file string) bool) {
	t.Helper()
	for name, value := range env {
		if name != "ETCD_LISTEN_METRICS_URLS" && (strings.Contains(value, "http://") || strings.Contains(value, "nats://")) {
			t.Errorf("%s: %s=%s does not use TLS", service, name, value)
		}
		if strings.HasSuffix(name, "_FILE") && (path.Dir(value) != "/tls" || !exists(path.Base(value))) {
			t.Errorf("%s: %s=%s is not mounted", service, name, value)
		}
	}
	client := []string{"ETCD_CERT_FILE", "ETCD_KEY_FILE", "ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CERT_AUTH"}
	peer := []string{"ETCD_PEER_CERT_FILE", "ETCD_PEER_KEY_FILE", "ETCD_PEER_TRUSTED_CA_FILE"}
	for name, needs := range map[string][]string{
		"ETCD_LISTEN_CLIENT_URLS":      client,
		"HOLDFAST_LISTEN_ADMIN_URLS":   client,
		"ETCD_LISTEN_PEER_URLS":        peer,
		"HOLDFAST_CONSENSUS_ENDPOINTS": peer,
		"HOLDFAST_NATS_URL":            {"HOLDFAST_NATS_CA_FILE", "HOLDFAST_NATS_CERT_FILE", "HOLDFAST_NATS_KEY_FILE"},
	} {
		for _, need := range needs {
			if env[name] != "" && env[need] == "" {
				t.Errorf("%s has %s without %s", service, name, need)
			}
		}
	}
}

// secrets returns the Secrets that secrets.sh prints, by name.
func secrets(t *testing.T, args ...string) map[string]*corev1.Secret {
	t.Helper()
	out, err := exec.Command(folder+"/secrets.sh", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]*corev1.Secret{}
	for _, object := range decode(t, string(out)) {
		if secret, ok := object.(*corev1.Secret); ok {
			found[secret.Name] = secret
		}
	}
	return found
}

// TestSecrets checks that the documented steps create every file that a pod reads, and no other.
func TestSecrets(t *testing.T) {
	dir := makeCerts(t)
	created := secrets(t, dir)
	for name, w := range workloads(objects(t)) {
		pod := w.template.Spec
		i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Secret != nil })
		if i < 0 || created[pod.Volumes[i].Secret.SecretName] == nil {
			t.Errorf("%s mounts none of the Secrets", name)
			continue
		}
		volume, container := pod.Volumes[i], pod.Containers[0]
		if mode := volume.Secret.DefaultMode; mode == nil || *mode != 0o440 || pod.SecurityContext.FSGroup == nil {
			t.Errorf("%s: the keys must be readable by the pod's group only", name)
		}
		// A mount with a subPath would not receive renewed certificates.
		whole := corev1.VolumeMount{Name: volume.Name, MountPath: "/tls", ReadOnly: true}
		if !slices.ContainsFunc(container.VolumeMounts, func(m corev1.VolumeMount) bool { return reflect.DeepEqual(m, whole) }) {
			t.Errorf("%s does not mount its whole Secret at /tls", name)
		}
		env := map[string]string{}
		for _, e := range container.Env {
			env[e.Name] = e.Value
		}
		files := created[volume.Secret.SecretName].Data
		checkTLS(t, name, env, func(file string) bool { return bytes.HasPrefix(files[file], []byte("-----BEGIN ")) })
		for file := range files {
			if !slices.Contains(slices.Collect(maps.Values(env)), "/tls/"+file) {
				t.Errorf("%s gets %s but does not use it", name, file)
			}
		}
	}

	if err := os.Remove(filepath.Join(dir, "watch-hub", "peer.key")); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(folder+"/secrets.sh", dir).Output(); err == nil || len(out) > 0 {
		t.Errorf("with a file missing, secrets.sh printed %d bytes and returned %v", len(out), err)
	}
}

// TestProbesNeedNoCertificate checks that the kubelet, which has none, probes only HTTP ports.
func TestProbesNeedNoCertificate(t *testing.T) {
	for name, w := range workloads(objects(t)) {
		c := w.template.Spec.Containers[0]
		port := "metrics"
		if name == "nats" {
			port = "monitor"
		} else if !slices.Contains(c.Env, corev1.EnvVar{Name: "ETCD_LISTEN_METRICS_URLS", Value: "http://0.0.0.0:9100"}) {
			t.Errorf("%s does not serve its metrics port over HTTP", name)
		}
		for _, probe := range []*corev1.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
			if probe != nil && probe.Exec == nil && (probe.HTTPGet.Port.StrVal != port || probe.HTTPGet.Scheme == corev1.URISchemeHTTPS) {
				t.Errorf("%s is not probed over HTTP on its %s port", name, port)
			}
		}
	}
}

// caller is a pod that opens a connection.
type caller struct {
	namespace labels.Set // nil for Holdfast's own namespace
	pod       labels.Set
}

// admits reports whether the policies let from connect to a port of the pod with the given labels.
func admits(t *testing.T, list []runtime.Object, from caller, to labels.Set, port int32) bool {
	t.Helper()
	matches := func(selector *metav1.LabelSelector, set labels.Set) bool {
		s, err := metav1.LabelSelectorAsSelector(selector)
		if err != nil {
			t.Fatal(err)
		}
		return selector == nil || s.Matches(set)
	}
	isPeer := func(p networkingv1.NetworkPolicyPeer) bool {
		inNamespace := matches(p.NamespaceSelector, from.namespace) && (p.NamespaceSelector != nil || from.namespace == nil)
		return p.IPBlock != nil || inNamespace && matches(p.PodSelector, from.pod)
	}
	isPort := func(p networkingv1.NetworkPolicyPort) bool { return p.Port == nil || p.Port.IntVal == port }
	isolated := false
	for _, object := range list {
		policy, ok := object.(*networkingv1.NetworkPolicy)
		if !ok || !matches(&policy.Spec.PodSelector, to) {
			continue
		}
		isolated = true
		for _, rule := range policy.Spec.Ingress {
			if (len(rule.From) == 0 || slices.ContainsFunc(rule.From, isPeer)) && (len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, isPort)) {
				return true
			}
		}
	}
	return !isolated
}

// reachable returns the ports that from can connect to, as a sorted list of WORKLOAD/PORT.
func reachable(t *testing.T, list []runtime.Object, from caller) string {
	t.Helper()
	var reached []string
	for _, w := range workloads(list) {
		for _, port := range w.template.Spec.Containers[0].Ports {
			if admits(t, list, from, w.template.Labels, port.ContainerPort) {
				reached = append(reached, w.name+"/"+port.Name)
			}
		}
	}
	slices.Sort(reached)
	return strings.Join(reached, " ")
}

// TestNetworkPolicies lists, for each kind of caller, every port that it can reach.
func TestNetworkPolicies(t *testing.T) {
	list := objects(t)
	app := func(name string) caller { return caller{pod: labels.Set{"app": name}} }
	for name, c := range map[string]struct {
		from caller
		want string
	}{
		"a pod in another namespace": {caller{labels.Set{}, labels.Set{"app": "proxy", "holdfast.dev/admin": "true"}}, ""},
		"another pod":                {app("other"), ""},
		"a client":                   {caller{namespace: labels.Set{"holdfast.dev/client": "true"}}, "proxy/clients"},
		"an operator":                {caller{pod: labels.Set{"holdfast.dev/admin": "true"}}, "consensus/admin proxy/clients"},
		"Prometheus": {
			caller{namespace: labels.Set{"kubernetes.io/metadata.name": "monitoring"}},
			"consensus/metrics lease-service/metrics proxy/metrics watch-hub/metrics",
		},
		"a proxy":         {app("proxy"), "consensus/peer lease-service/peer watch-hub/peer"},
		"a node":          {app("consensus"), "consensus/peer nats/client"},
		"a watch-hub":     {app("watch-hub"), "consensus/peer nats/client"},
		"a lease-service": {app("lease-service"), "consensus/peer lease-service/peer nats/client"},
		"a NATS server":   {app("nats"), "nats/cluster"},
	} {
		if got := reachable(t, list, c.from); got != c.want {
			t.Errorf("%s reaches %q, want %q", name, got, c.want)
		}
	}
}

// TestSecureOverride checks that docker-compose.secure.yml leaves no service without TLS, and gives
// each only its own keys.
func TestSecureOverride(t *testing.T) {
	dir := makeCerts(t)
	services := compose(t, "docker-compose.secure.yml").Services
	for name, identity := range map[string]string{
		"consensus-1": "consensus-node", "consensus-2": "consensus-node", "consensus-3": "consensus-node", "replica-1": "consensus-node",
		"proxy": "proxy", "watch-hub": "watch-hub", "lease-service": "lease-service",
		"nats": "nats", "nats-2": "nats", "nats-3": "nats", "backup": "root", "haproxy": "",
	} {
		var mounted string
		for _, volume := range services[name].Volumes {
			if _, sub, ok := strings.Cut(volume.Source, "/certs/"); ok && volume.ReadOnly {
				mounted += sub
			}
		}
		if mounted != identity {
			t.Errorf("%s mounts the keys of %q, want %q", name, mounted, identity)
		}
		env := map[string]string{}
		for key, value := range services[name].Environment {
			env[key] = *value
		}
		for _, volume := range services[name].Volumes {
			if volume.Target == path.Dir(env["HOLDFAST_CLUSTER_SECRET_FILE"]) { // the first service writes the file
				delete(env, "HOLDFAST_CLUSTER_SECRET_FILE")
			}
		}
		checkTLS(t, name, env, func(file string) bool {
			_, err := os.Stat(filepath.Join(dir, identity, file))
			return err == nil
		})
		if env["HOLDFAST_OTLP_ENDPOINT"] != "" {
			t.Errorf("%s exports spans without TLS", name)
		}
	}
}
