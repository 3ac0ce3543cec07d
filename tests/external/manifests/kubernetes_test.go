// Package manifests checks the files that other programs read: the Helm chart, deploy/kubernetes, the
// Compose files and the GitHub workflows. It loads each with that program's own library and decodes
// every object strictly, so an unknown or repeated field fails.
package manifests

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

const folder = "../../../deploy/kubernetes"

// objects are all that is applied, decoded.
func objects(t *testing.T) []runtime.Object {
	t.Helper()
	built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), folder)
	if err != nil {
		t.Fatal(err)
	}
	var list []runtime.Object
	for _, resource := range built.Resources() {
		text, err := resource.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, decode(t, string(text))...)
	}
	return list
}

// workload is what runs pods.
type workload struct {
	name     string
	replicas int32 // 0: the autoscaler's
	template corev1.PodTemplateSpec
}

func workloads(list []runtime.Object) map[string]workload {
	found := map[string]workload{}
	add := func(name string, replicas *int32, template corev1.PodTemplateSpec) {
		w := workload{name: name, template: template}
		if replicas != nil {
			w.replicas = *replicas
		}
		found[name] = w
	}
	for _, object := range list {
		switch o := object.(type) {
		case *appsv1.Deployment:
			add(o.Name, o.Spec.Replicas, o.Spec.Template)
		case *appsv1.StatefulSet:
			add(o.Name, o.Spec.Replicas, o.Spec.Template)
		}
	}
	return found
}

func TestManifests(t *testing.T) {
	list := objects(t)
	all := workloads(list)
	names := slices.Sorted(maps.Keys(all))
	if want := []string{"consensus", "lease-service", "nats", "proxy", "watch-hub"}; !slices.Equal(names, want) {
		t.Fatalf("workloads are %v, not %v", names, want)
	}
	selects := func(what string, selector *metav1.LabelSelector) int {
		s, err := metav1.LabelSelectorAsSelector(selector)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, w := range all {
			if s.Matches(labels.Set(w.template.Labels)) {
				n++
			}
		}
		if n == 0 {
			t.Errorf("%s selects nobody", what)
		}
		return n
	}
	budgets, scaled := map[string]bool{}, map[string]bool{}
	for _, object := range list {
		switch o := object.(type) {
		case *policyv1.PodDisruptionBudget:
			selects("budget "+o.Name, o.Spec.Selector)
			budgets[o.Name] = true
		case *corev1.Service:
			selects("service "+o.Name, &metav1.LabelSelector{MatchLabels: o.Spec.Selector})
		case *networkingv1.NetworkPolicy:
			selects("policy "+o.Name, &o.Spec.PodSelector)
		case *autoscalingv2.HorizontalPodAutoscaler:
			if all[o.Spec.ScaleTargetRef.Name].replicas != 0 {
				t.Errorf("%s has a number of replicas and an autoscaler", o.Name)
			}
			scaled[o.Spec.ScaleTargetRef.Name] = true
		}
	}
	if !scaled["proxy"] || !scaled["watch-hub"] {
		t.Errorf("scaled are %v", scaled)
	}
	for name, w := range all {
		if !budgets[name] {
			t.Errorf("%s has no disruption budget", name)
		}
		checkPod(t, w)
	}
	if all["consensus"].replicas != 3 {
		t.Errorf("consensus has %d replicas", all["consensus"].replicas)
	}
}

// checkPod: no root, nothing to write but volumes, probed and bounded.
func checkPod(t *testing.T, w workload) {
	t.Helper()
	pod := w.template.Spec
	if s := pod.SecurityContext; s == nil || s.RunAsNonRoot == nil || !*s.RunAsNonRoot {
		t.Errorf("%s may run as root", w.name)
	}
	if pod.EnableServiceLinks == nil || *pod.EnableServiceLinks {
		t.Errorf("%s gets a variable for each Service", w.name)
	}
	for _, c := range pod.Containers {
		s := c.SecurityContext
		if s == nil || s.ReadOnlyRootFilesystem == nil || !*s.ReadOnlyRootFilesystem || s.AllowPrivilegeEscalation == nil || *s.AllowPrivilegeEscalation {
			t.Errorf("%s may write to its image, or gain privileges", w.name)
		}
		if c.ReadinessProbe == nil || c.LivenessProbe == nil {
			t.Errorf("%s is not probed", w.name)
		}
		if c.Resources.Limits.Memory().IsZero() || c.Resources.Requests.Cpu().IsZero() {
			t.Errorf("%s has no bounds", w.name)
		}
		ports := map[string]bool{}
		for _, p := range c.Ports {
			ports[p.Name] = true
		}
		for _, probe := range []*corev1.Probe{c.ReadinessProbe, c.LivenessProbe} {
			if probe != nil && probe.Exec == nil && !ports[probe.HTTPGet.Port.StrVal] {
				t.Errorf("%s is probed at %s, a port that it does not have", w.name, probe.HTTPGet.Port.StrVal)
			}
		}
	}
}

// TestAFrozenProxyIsKilledInTime: clientv3 renews a lease of 10 s when about 6 s of it remain.
func TestAFrozenProxyIsKilledInTime(t *testing.T) {
	const kubeletGraceS = 2 // the least time between SIGTERM and SIGKILL
	c := workloads(objects(t))["proxy"].template.Spec.Containers[0]
	probe := c.LivenessProbe
	if c.StartupProbe == nil || probe.TerminationGracePeriodSeconds == nil {
		t.Fatal("the liveness probe would kill a proxy that is starting, or wait for a frozen one to drain")
	}
	noticed := probe.FailureThreshold*probe.PeriodSeconds + probe.TimeoutSeconds
	if killed := int64(noticed) + *probe.TerminationGracePeriodSeconds + kubeletGraceS; killed > 6 {
		t.Errorf("a frozen proxy is killed after %d s", killed)
	}
}

// TestConsensusMembers: the list of members names each pod of the StatefulSet, under the name of its headless service.
func TestConsensusMembers(t *testing.T) {
	w := workloads(objects(t))["consensus"]
	env := map[string]string{}
	for _, e := range w.template.Spec.Containers[0].Env {
		env[e.Name] = e.Value
	}
	members := strings.Split(env["ETCD_INITIAL_CLUSTER"], ",")
	if len(members) != int(w.replicas) {
		t.Fatalf("%d members of %d", len(members), w.replicas)
	}
	for i, m := range members {
		name := "consensus-" + string(rune('0'+i))
		want := name + "=" + strings.ReplaceAll(env["ETCD_INITIAL_ADVERTISE_PEER_URLS"], "$(ETCD_NAME)", name)
		if m != want {
			t.Errorf("member %d is %s, but its pod says %s", i, m, want)
		}
	}
}

// TestRestore: the pod that restores a member is one that the namespace admits, and restores it under its name in the same list.
func TestRestore(t *testing.T) {
	text, err := os.ReadFile(folder + "/restore.yaml")
	if err != nil {
		t.Fatal(err)
	}
	consensus := workloads(objects(t))["consensus"].template.Spec
	for _, e := range consensus.Containers[0].Env {
		if e.Name == "ETCD_INITIAL_CLUSTER" && !bytes.Contains(text, []byte("--initial-cluster="+e.Value+"\n")) {
			t.Errorf("restore.yaml does not have the members %s", e.Value)
		}
	}
	pod := decode(t, strings.ReplaceAll(string(text), "MEMBER", "consensus-0"))[0].(*corev1.Pod).Spec
	if !reflect.DeepEqual(pod.SecurityContext, consensus.SecurityContext) {
		t.Error("restore.yaml runs as somebody else than the member")
	}
	for _, c := range append(pod.Containers, pod.InitContainers...) {
		if !reflect.DeepEqual(c.SecurityContext, consensus.Containers[0].SecurityContext) {
			t.Errorf("container %s of restore.yaml may do more than the member", c.Name)
		}
	}
}

// TestRunningMembersStay: an apply ends no member, since nobody would ask whether the others are up.
func TestRunningMembersStay(t *testing.T) {
	for _, object := range objects(t) {
		if o, ok := object.(*appsv1.StatefulSet); ok && o.Name == "consensus" && o.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType {
			t.Errorf("consensus is updated by %s", o.Spec.UpdateStrategy.Type)
		}
	}
}

// TestAdvertisedClientURL checks that the advertised URL is reachable from other namespaces.
func TestAdvertisedClientURL(t *testing.T) {
	all := workloads(objects(t))
	for _, name := range []string{"consensus", "proxy"} {
		for _, e := range all[name].template.Spec.Containers[0].Env {
			if e.Name == "ETCD_ADVERTISE_CLIENT_URLS" && e.Value != "https://holdfast.holdfast.svc:2379" {
				t.Errorf("%s advertises %s", name, e.Value)
			}
		}
	}
}

// TestStreamsOutliveConnections: a connection that is to end takes no new calls, and the watches on it stay as long as they like. One that was
// ended with nothing seen for long would begin again at a revision that is compacted by then.
func TestStreamsOutliveConnections(t *testing.T) {
	for _, e := range workloads(objects(t))["proxy"].template.Spec.Containers[0].Env {
		if e.Name == "HOLDFAST_MAX_CONNECTION_AGE_GRACE" {
			t.Errorf("proxies end streams after %s", e.Value)
		}
	}
}

// TestSameBus checks that NATS runs the configuration that tests/components/bus verifies.
func TestSameBus(t *testing.T) {
	here, err := os.ReadFile(folder + "/nats.conf")
	if err != nil {
		t.Fatal(err)
	}
	there, err := os.ReadFile("../../../deploy/nats/secure.conf")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(here, there) {
		t.Error("deploy/kubernetes/nats.conf differs from deploy/nats/secure.conf")
	}
}

// TestMemoryLimits: Go collects its garbage before a container reaches its limit.
func TestMemoryLimits(t *testing.T) {
	for name, w := range workloads(objects(t)) {
		if name == "nats" {
			continue
		}
		c := w.template.Spec.Containers[0]
		i := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == "GOMEMLIMIT" })
		if i < 0 {
			t.Errorf("%s has no GOMEMLIMIT", name)
			continue
		}
		soft, err := resource.ParseQuantity(strings.TrimSuffix(c.Env[i].Value, "B"))
		if hard := c.Resources.Limits.Memory(); err != nil || soft.Cmp(*hard) >= 0 {
			t.Errorf("%s: GOMEMLIMIT %s is not below the limit %s: %v", name, c.Env[i].Value, hard, err)
		}
	}
}

// TestIdentitiesAreStable checks that the manifests can be applied over the released ones: no resource
// is renamed, and no field changes that Kubernetes keeps immutable.
func TestIdentitiesAreStable(t *testing.T) {
	var got []string
	for _, object := range objects(t) {
		line := identify(object)
		switch o := object.(type) {
		case *appsv1.Deployment:
			line += " " + metav1.FormatLabelSelector(o.Spec.Selector)
		case *appsv1.StatefulSet:
			line += fmt.Sprint(" ", metav1.FormatLabelSelector(o.Spec.Selector), " ", o.Spec.ServiceName, " ", o.Spec.PodManagementPolicy)
			for _, claim := range o.Spec.VolumeClaimTemplates {
				line += fmt.Sprint(" ", claim.Name, claim.Labels, claim.Spec.AccessModes, claim.Spec.StorageClassName, claim.Spec.Resources.Requests.Storage())
			}
		case *corev1.Service:
			line += strings.TrimRight(fmt.Sprint(" ", labels.Set(o.Spec.Selector), " ", o.Spec.ClusterIP), " ")
		case *corev1.ConfigMap:
			continue // kustomize names it after its content
		}
		got = append(got, line)
	}
	want, err := os.ReadFile("testdata/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(want)) {
		if line = strings.TrimSpace(line); !slices.Contains(got, line) {
			t.Errorf("%q is missing from\n%s", line, strings.Join(got, "\n"))
		}
	}
}
