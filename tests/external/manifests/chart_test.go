package manifests

import (
	"fmt"
	"maps"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// customized changes every value that the other variants leave at its default.
const customized = `
image: {repository: registry.example/team, tag: v1.2.3, pullPolicy: Always, pullSecrets: [login]}
service: {type: LoadBalancer, annotations: {a: "1"}}
env: {ETCD_LOG_LEVEL: debug, ETCD_LISTEN_METRICS_URLS: "http://[::]:9100"}
members:
  replicas: 5
  antiAffinity: preferred
  compressValues: true
  leaderPriority: {ordinals: {0: 2, "4": -1}, zones: {east: 1000000}}
  storage: {size: 1Ti, className: fast}
  resources: {limits: {memory: 8Gi}}
  disruptionBudget: {maxUnavailable: 2}
  env: {ETCD_LOG_LEVEL: warn, ETCD_INITIAL_CLUSTER_TOKEN: 'a "b": {c} #d'}
  envFrom: [{secretRef: {name: more}}]
  podAnnotations: {b: "2"}
  nodeSelector: {disk: ssd}
  tolerations: [{key: storage, operator: Exists}]
  priorityClassName: high
  serviceAccountName: store
  extraVolumes: [{name: jwt, secret: {secretName: jwt}}]
  extraVolumeMounts: [{name: jwt, mountPath: /jwt}]
podSecurityContext: {runAsNonRoot: true}
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, runAsUser: 7}
zones: {spread: preferred, routing: true}
audit: {enabled: true}
readReplicas: {replicas: 2, disruptionBudget: {enabled: false}}
proxy: {replicas: 7, autoscaling: {enabled: false}, disruptionBudget: {enabled: false}}
watchHub: {autoscaling: {minReplicas: 3, maxReplicas: 4}}
nats: {replicas: 1, env: {GOMAXPROCS: "2"}}
backup: {enabled: true, to: "s3://b/p?region=r&endpoint=e", encryptionKeySecret: key, args: [--retention=1h]}
tls: {secretNames: {proxy: mine}}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
`

const optional = `readReplicas: {replicas: 2}, auth: {rootSecret: root}, console: {enabled: true}, audit: {enabled: true},
  zones: {spread: required, routing: true}`

// variants returns values for each shape with each source of certificates, and some special cases.
func variants() map[string]string {
	all := map[string]string{
		"default": "", "customized": customized, "plain names": "prefixNames: false",
		"standby":             "standby: {from: [a, b], tlsSecret: tls, passwordSecret: root}",
		"balancer":            "{balancer: {enabled: true}, backup: {enabled: true}, serviceMonitor: {enabled: true}, " + optional + "}",
		"balancer on standby": "{balancer: {enabled: true, standby: true}, prefixNames: false, tls: {mode: none}}",
		"minimal":             "{nats: {enabled: false}, networkPolicy: {enabled: false}, members: {replicas: 1}, tls: {mode: cert-manager}}",
	}
	for _, shape := range []string{"split", "standalone"} {
		for _, mode := range []string{"secrets", "cert-manager", "none"} {
			all[shape+" "+mode] = fmt.Sprintf("{shape: %s, tls: {mode: %s}, serviceMonitor: {enabled: true}, backup: {enabled: true}, %s}", shape, mode, optional)
		}
	}
	return all
}

func environment(w workload) map[string]string {
	env := map[string]string{}
	for _, e := range w.template.Spec.Containers[0].Env {
		env[e.Name] = e.Value
	}
	return env
}

func TestChartVariants(t *testing.T) {
	for name, values := range variants() {
		t.Run(name, func(t *testing.T) {
			for _, message := range lint.RunAll(chartDir, parseValues(t, values), "prod").Messages {
				if message.Severity >= support.WarningSev {
					t.Error(message)
				}
			}
			list := install(t, values)
			checkReferences(t, list)
			checkHooks(t, list)
			for _, w := range workloads(list) {
				checkPod(t, w)
				checkVariables(t, w)
				checkHostsResolve(t, list, w)
			}
		})
	}
}

// checkReferences checks that names are unique and that everything an object refers to exists.
func checkReferences(t *testing.T, list []runtime.Object) {
	t.Helper()
	all, seen := workloads(list), map[string]bool{}
	selects := func(object runtime.Object, selector map[string]string) {
		if !slices.ContainsFunc(slices.Collect(maps.Values(all)), func(w workload) bool {
			return labels.SelectorFromSet(selector).Matches(labels.Set(w.template.Labels))
		}) {
			t.Errorf("%s selects no pod", identify(object))
		}
	}
	for _, object := range list {
		if seen[identify(object)] || object.(metav1.Object).GetNamespace() != "prod" {
			t.Errorf("%s is repeated or outside the release's namespace", identify(object))
		}
		seen[identify(object)] = true
		switch o := object.(type) {
		case *corev1.Service:
			selects(o, o.Spec.Selector)
		case *policyv1.PodDisruptionBudget:
			selects(o, o.Spec.Selector.MatchLabels)
		case *appsv1.Deployment:
			selects(o, o.Spec.Selector.MatchLabels)
		case *appsv1.StatefulSet:
			selects(o, o.Spec.Selector.MatchLabels)
		case *autoscalingv2.HorizontalPodAutoscaler:
			if w, ok := all[o.Spec.ScaleTargetRef.Name]; !ok || w.replicas != 0 {
				t.Errorf("the target of %s is missing or has a fixed replica count", identify(o))
			}
		}
	}
	for name, w := range all {
		volumes := map[string]bool{"data": seen["StatefulSet/"+name]}
		for _, v := range w.template.Spec.Volumes {
			volumes[v.Name] = (v.ConfigMap == nil || seen["ConfigMap/"+v.ConfigMap.Name]) &&
				(v.PersistentVolumeClaim == nil || seen["PersistentVolumeClaim/"+v.PersistentVolumeClaim.ClaimName])
		}
		for _, mount := range w.template.Spec.Containers[0].VolumeMounts {
			if !volumes[mount.Name] {
				t.Errorf("%s mounts the missing volume %s", name, mount.Name)
			}
		}
	}
}

// checkVariables checks that the program accepts its arguments, that each of Holdfast's variables
// belongs to one of its flags, and that each $(NAME) refers to an earlier variable.
func checkVariables(t *testing.T, w workload) {
	t.Helper()
	c := w.template.Spec.Containers[0]
	if c.Name == "nats" || c.Name == "haproxy" {
		return
	}
	program, _, _ := strings.Cut(path.Base(c.Image), ":")
	allFlags := "--help"
	if program == "holdfast" && (len(c.Args) == 0 || strings.HasPrefix(c.Args[0], "-")) {
		allFlags = "--help-all"
	}
	help, err := exec.Command("../../../bin/"+program, append(slices.Clone(c.Args), allFlags)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s --help: %v: %s", program, err, help)
	}
	defined := map[string]bool{}
	for _, e := range c.Env {
		prefix, rest, _ := strings.Cut(e.Name, "_")
		flag := "--" + strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
		if (prefix == "ETCD" || prefix == "HOLDFAST") && !regexp.MustCompile(flag+`[\s[]`).Match(help) {
			t.Errorf("%s gets %s, but %s has no flag %s", w.name, e.Name, program, flag)
		}
		for _, match := range regexp.MustCompile(`\$\((\w+)\)`).FindAllStringSubmatch(e.Value, -1) {
			if !defined[match[1]] {
				t.Errorf("%s: %s refers to %s before it is defined", w.name, e.Name, match[1])
			}
		}
		if defined[e.Name] {
			t.Errorf("%s has %s twice", w.name, e.Name)
		}
		defined[e.Name] = true
	}
}

// endpoint is a host and port in a workload's configuration.
type endpoint struct{ host, port string }

// endpoints returns the named hosts that a workload dials or advertises, as its first pod has them.
func endpoints(w workload) []endpoint {
	text := strings.Join(slices.Concat(slices.Collect(maps.Values(environment(w))), w.template.Spec.Containers[0].Args), " ")
	text = strings.ReplaceAll(text, "$(ETCD_NAME)", w.name+"-0")
	var found []endpoint
	for _, match := range regexp.MustCompile(`://([a-z][-a-z0-9.]*):(\d+)`).FindAllStringSubmatch(text, -1) {
		found = append(found, endpoint{match[1], match[2]})
	}
	return found
}

// resolve returns the workload behind an endpoint, by the rules of Kubernetes's DNS.
func resolve(list []runtime.Object, e endpoint) (workload, bool) {
	parts := strings.Split(strings.TrimSuffix(e.host, ".prod.svc"), ".")
	service, ok := byName[*corev1.Service](list)[parts[len(parts)-1]]
	if !ok || !slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return fmt.Sprint(p.Port) == e.port }) {
		return workload{}, false
	}
	for name, w := range workloads(list) {
		if !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(w.template.Labels)) {
			continue
		}
		if len(parts) == 1 {
			return w, true
		}
		for i := range w.replicas {
			if set := byName[*appsv1.StatefulSet](list)[name]; set != nil && set.Spec.ServiceName == service.Name && parts[0] == fmt.Sprint(name, "-", i) {
				return w, true
			}
		}
	}
	return workload{}, false
}

func checkHostsResolve(t *testing.T, list []runtime.Object, w workload) {
	t.Helper()
	for _, e := range endpoints(w) {
		if _, ok := resolve(list, e); !ok {
			t.Errorf("%s uses %v, which no Service of the release provides", w.name, e)
		}
	}
}

func TestChartShapes(t *testing.T) {
	for values, want := range map[string]string{
		"shape: split":           "db-consensus db-lease-service db-nats db-proxy db-watch-hub",
		"nats: {enabled: false}": "db-consensus db-lease-service db-proxy db-watch-hub",
		"shape: standalone":      "db-member",

		"balancer: {enabled: true}":                      "db-balancer db-consensus db-lease-service db-nats db-proxy db-watch-hub",
		"{balancer: {enabled: true}, shape: standalone}": "db-member",
	} {
		if got := strings.Join(slices.Sorted(maps.Keys(workloads(install(t, values)))), " "); got != want {
			t.Errorf("%s gives the workloads %s, want %s", values, got, want)
		}
	}
}

func TestChartValuesTakeEffect(t *testing.T) {
	list := install(t, customized)
	all := workloads(list)
	members, proxy := all["db-consensus"], all["db-proxy"]
	claim := byName[*appsv1.StatefulSet](list)["db-consensus"].Spec.VolumeClaimTemplates[0].Spec
	budgets, scalers := byName[*policyv1.PodDisruptionBudget](list), byName[*autoscalingv2.HorizontalPodAutoscaler](list)
	monitor := byName[*monitoringv1.ServiceMonitor](list)["db"]
	for _, c := range []struct {
		what      string
		got, want any
	}{
		{"image", proxy.template.Spec.Containers[0].Image, "registry.example/team/proxy:v1.2.3"},
		{"members", members.replicas, 5},
		{"initial members", strings.Count(environment(members)["ETCD_INITIAL_CLUSTER"], "="), 5},
		{"consensus endpoints", strings.Count(environment(proxy)["HOLDFAST_CONSENSUS_ENDPOINTS"], "://"), 5},
		{"storage", claim.Resources.Requests.Storage().String() + " " + *claim.StorageClassName, "1Ti fast"},
		{"automatic defragmentation", environment(members)["HOLDFAST_AUTO_DEFRAG"], true},
		{"compression", environment(members)["HOLDFAST_COMPRESS_VALUES"], true},
		{"leader priority", environment(members)["HOLDFAST_LEADER_PRIORITY"], "db-consensus-0=2,db-consensus-4=-1,east=1000000"},
		{"GOMEMLIMIT", environment(members)["GOMEMLIMIT"], "6144MiB"},
		{"a shared variable", environment(proxy)["ETCD_LOG_LEVEL"], "debug"},
		{"a shared variable over the chart's", environment(proxy)["ETCD_LISTEN_METRICS_URLS"], "http://[::]:9100"},
		{"a workload's variable over a shared one", environment(members)["ETCD_LOG_LEVEL"], "warn"},
		{"a variable with YAML syntax", environment(members)["ETCD_INITIAL_CLUSTER_TOKEN"], `a "b": {c} #d`},
		{"node selector", members.template.Spec.NodeSelector["disk"], "ssd"},
		{"the bucket", slices.Contains(all["db-backup"].template.Spec.Containers[0].Args, "--to=s3://b/p?region=r&endpoint=e"), true},
		{"volumes for a backup to a bucket", len(byName[*corev1.PersistentVolumeClaim](list)), 0},
		{"service account", members.template.Spec.ServiceAccountName, "store"},
		{"extra mount", members.template.Spec.Containers[0].VolumeMounts[1].MountPath, "/jwt"},
		{"the backup's owner", *all["db-backup"].template.Spec.SecurityContext.FSGroupChangePolicy, "OnRootMismatch"},
		{"the pod's user", members.template.Spec.SecurityContext.RunAsUser, nil},
		{"the container's user", *members.template.Spec.Containers[0].SecurityContext.RunAsUser, 7},
		{"zone spread", members.template.Spec.TopologySpreadConstraints[0].WhenUnsatisfiable, "ScheduleAnyway"},
		{"audit log", environment(proxy)["HOLDFAST_AUDIT_LOG"], "stdout"},
		{"read replicas", all["db-replica"].replicas, 2},
		{"a value that read replicas inherit", all["db-replica"].template.Spec.PriorityClassName, "high"},
		{"proxies", proxy.replicas, 7},
		{"the proxies' Secret", proxy.template.Spec.Volumes[0].Secret.SecretName, "mine"},
		{"autoscalers", slices.Sorted(maps.Keys(scalers)), "[db-watch-hub]"},
		{"most watch-hubs", scalers["db-watch-hub"].Spec.MaxReplicas, 4},
		{"budgets", slices.Sorted(maps.Keys(budgets)), "[db-consensus db-lease-service db-nats db-watch-hub]"},
		{"the members' budget", budgets["db-consensus"].Spec.MaxUnavailable, 2},
		{"Service type", byName[*corev1.Service](list)["db"].Spec.Type, "LoadBalancer"},
		{"the monitor's label", monitor.Labels["release"], "prometheus"},
		{
			"the monitor selects its Service",
			labels.SelectorFromSet(monitor.Spec.Selector.MatchLabels).Matches(labels.Set(byName[*corev1.Service](list)["db-metrics"].Labels)), true,
		},
	} {
		if fmt.Sprint(c.got) != fmt.Sprint(c.want) {
			t.Errorf("%s: got %v, want %v", c.what, c.got, c.want)
		}
	}
}

func TestChartRejectsBadValues(t *testing.T) {
	for values, want := range map[string]string{
		"backup: {to: /tmp/lost}":                       "backup/to",
		"shape: both":                                   "shape",
		"replicas: 3":                                   "replicas",
		"members: {replicas: 0}":                        "replicas",
		"members: {dataDir: /tmp/holdfast}":             "dataDir",
		"members: {leaderPriority: {zones: {a: 1}}}":    "zones.routing",
		"members: {leaderPriority: {ordinals: {a: 1}}}": "propertyName",
		"tls: {mode: yes}":                              "mode",
		"env: {ETCD_QUOTA_BACKEND_BYTES: 8589934592}":   "ETCD_QUOTA_BACKEND_BYTES",
		"proxy: {resources: {limits: {memory: 1.5Gi}}}": "memory",
		"proxy: {autoscaling: {minReplicas: 30}}":       "minReplicas is greater than maxReplicas",
	} {
		if _, err := render(t, "db", "prod", values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want one about %s", values, err, want)
		}
	}
	for _, release := range []string{"1db", "d.b", strings.Repeat("x", 43)} {
		if _, err := render(t, release, "prod", ""); err == nil || !strings.Contains(err.Error(), "release name") {
			t.Errorf("the release %s: got the error %v", release, err)
		}
	}
}

func TestChartNetworkPolicies(t *testing.T) {
	pod := func(release, app string) caller {
		return caller{pod: labels.Set{"app": app, "app.kubernetes.io/instance": release}}
	}
	client := caller{namespace: labels.Set{"holdfast.dev/client": "true"}}
	prometheus := caller{namespace: labels.Set{"kubernetes.io/metadata.name": "monitoring"}}
	const closed = "networkPolicy: {clients: [], admins: [], monitoring: []}"
	for _, c := range []struct {
		values string
		from   caller
		want   string
	}{
		{"", pod("db", "proxy"), "db-consensus/peer db-lease-service/peer db-watch-hub/peer"},
		{"", pod("other", "proxy"), ""},
		{"", client, "db-proxy/clients"},
		{"standby: {from: [a]}", pod("db", "standby"), "db-proxy/clients"},
		{"backup: {enabled: true}", pod("db", "backup"), "db-proxy/clients"},
		{"{backup: {enabled: true}, shape: standalone}", pod("db", "backup"), "db-member/clients"},
		{"{backup: {enabled: true}, shape: standalone}", prometheus, "db-backup/metrics db-member/metrics"},
		{"", pod("db", "resize"), "db-consensus/peer"},
		{"console: {enabled: true}", client, "db-proxy/clients"},
		{"readReplicas: {replicas: 1}", pod("db", "replica"), "db-consensus/peer db-nats/client db-replica/peer"},
		{balanced, client, "db-balancer/clients db-proxy/clients"},
		{balanced, pod("db", "balancer"), "db-proxy/clients db-proxy/metrics"},
		{balanced, pod("other", "balancer"), ""},
		{balanced + "backup: {enabled: true}", pod("db", "backup"), "db-balancer/clients db-proxy/clients"},
		{balanced, prometheus, "db-balancer/metrics db-consensus/metrics db-lease-service/metrics db-proxy/metrics db-watch-hub/metrics"},
		{balanced + closed, client, ""},
		{closed, client, ""},
		{closed, prometheus, ""},
		{"shape: standalone", pod("db", "member"), "db-member/peer"},
		{"shape: standalone", pod("other", "member"), ""},
		{"shape: standalone", client, "db-member/clients"},
		{"shape: standalone", prometheus, "db-member/metrics"},
	} {
		if got := reachable(t, install(t, c.values), c.from); got != c.want {
			t.Errorf("with %q, %v reaches %q, want %q", c.values, c.from, got, c.want)
		}
	}
	if !admits(t, install(t, ""), client, labels.Set{"app": "proxy"}, 80) {
		t.Error("the release isolates a pod that is not its own")
	}
}

func TestNullRemovesAWorkloadsResources(t *testing.T) {
	for key, name := range map[string]string{
		"members": "db-consensus", "proxy": "db-proxy", "watchHub": "db-watch-hub", "leaseService": "db-lease-service",
	} {
		w := workloads(install(t, "{backup: {enabled: true, resources: null}, nats: {resources: null}, "+key+": {resources: null}}"))[name]
		if r := w.template.Spec.Containers[0].Resources; len(r.Requests)+len(r.Limits) > 0 {
			t.Errorf("%s has the resources %v, want none", name, r)
		}
		if limit, set := environment(w)["GOMEMLIMIT"]; set {
			t.Errorf("%s has GOMEMLIMIT %q, which hides the limit of its cgroup", name, limit)
		}
	}
}
