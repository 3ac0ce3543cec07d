package manifests

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
)

const (
	balanced         = "balancer: {enabled: true}\n"
	standby          = "balancer: {enabled: true, standby: true}\n"
	addressed        = "balancer: {enabled: true, proxyProtocolFrom: [10.1.0.0/16, 10.2.0.0/16]}\n"
	addressedStandby = "balancer: {enabled: true, standby: true, proxyProtocolFrom: [10.1.0.0/16]}\n"
)

func TestServiceLeadsToTheBalancer(t *testing.T) {
	for values, want := range map[string]string{
		"": "db-proxy", standby: "db-proxy", balanced: "db-balancer", balanced + "shape: standalone": "db-member",
	} {
		if got, _ := resolve(install(t, values), endpoint{"db", "2379"}); got.name != want {
			t.Errorf("with %q, the Service leads to %q, want %s", values, got.name, want)
		}
	}
}

func TestASlowProxySurvivesBehindTheBalancer(t *testing.T) {
	for values, want := range map[string]int32{"": 1, standby: 1, balanced: 10, "proxy: {livenessTimeoutSeconds: 7}": 7} {
		probe := workloads(install(t, values))["db-proxy"].template.Spec.Containers[0].LivenessProbe
		if probe.TimeoutSeconds != want {
			t.Errorf("with %q, the liveness probe waits %d s, want %d", values, probe.TimeoutSeconds, want)
		}
	}
}

// HAProxy reads its file only at its start, so the pods' template must change with that file.
func TestANewConfigurationRestartsTheBalancers(t *testing.T) {
	list := install(t, balanced)
	config := byName[*corev1.ConfigMap](list)["db-balancer"].Data["haproxy.cfg"]
	got := byName[*appsv1.Deployment](list)["db-balancer"].Spec.Template.Annotations["checksum/config"]
	if want := fmt.Sprintf("%x", sha256.Sum256([]byte(config))); got != want {
		t.Errorf("the pods have the checksum %q, want %q", got, want)
	}
}

// TestBalancerFindsTheProxies checks the variables that the chart passes to haproxy.cfg.
func TestBalancerFindsTheProxies(t *testing.T) {
	list := install(t, `{balancer: {enabled: true, clusterDomain: example.org, dnsCacheSeconds: 0, disruptionBudget: {enabled: false}},
  proxy: {autoscaling: {maxReplicas: 50}}}`)
	env := environment(workloads(list)["db-balancer"])
	want := map[string]string{
		"PROXY_HOST": "db-proxies.prod.svc.example.org", "PROXY_SLOTS": "150", "DNS_LAG": "5s", "POD_IP": "",
		"PROXY_PROTOCOL": "false", "CONNECT_WITHIN": "1s", "CONNECTIONS": "7900",
	}
	if !maps.Equal(env, want) {
		t.Errorf("the balancer gets %v, want %v", env, want)
	}
	read := map[string]bool{}
	config := byName[*corev1.ConfigMap](list)["db-balancer"].Data["haproxy.cfg"]
	for _, match := range regexp.MustCompile(`\$\{(\w+)`).FindAllStringSubmatch(config, -1) {
		if !strings.Contains(config, "setenv "+match[1]+" ") {
			read[match[1]] = true
		}
	}
	if got := slices.Sorted(maps.Keys(read)); !slices.Equal(got, slices.Sorted(maps.Keys(env))) {
		t.Errorf("the configuration reads %v", got)
	}
	service := byName[*corev1.Service](list)["db-proxies"].Spec
	if service.ClusterIP != corev1.ClusterIPNone || !service.PublishNotReadyAddresses || service.Selector["app"] != "proxy" {
		t.Errorf("DNS does not list every proxy, including those that drain: %+v", service)
	}
	if byName[*policyv1.PodDisruptionBudget](list)["db-balancer"] != nil {
		t.Error("a default has replaced the value false")
	}
}

func TestBalancerPassesOnAddresses(t *testing.T) {
	all := workloads(install(t, addressed))
	proxy := environment(all["db-proxy"])
	got := []string{
		environment(all["db-balancer"])["PROXY_PROTOCOL"],
		proxy["HOLDFAST_LISTEN_PROXY_PROTOCOL_URLS"], proxy["HOLDFAST_PROXY_PROTOCOL_FROM"],
	}
	if want := []string{"true", "https://0.0.0.0:12379", "10.1.0.0/16,10.2.0.0/16"}; !slices.Equal(got, want) {
		t.Errorf("got the settings %q, want %q", got, want)
	}
}

// TestRestartsBehindTheBalancer checks that each wait outlasts what it waits for.
func TestRestartsBehindTheBalancer(t *testing.T) {
	list := install(t, balanced)
	proxy, balancer := workloads(list)["db-proxy"], workloads(list)["db-balancer"]
	parse := func(text any, unit string) time.Duration {
		d, err := time.ParseDuration(fmt.Sprint(text, unit))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	variable := func(name string) time.Duration { return parse(environment(proxy)[name], "") }
	setting := func(name string) time.Duration {
		config := byName[*corev1.ConfigMap](list)["db-balancer"].Data["haproxy.cfg"]
		return parse(regexp.MustCompile(` ` + name + ` (\S+)`).FindStringSubmatch(config)[1], "")
	}
	sleep := func(w workload) time.Duration {
		return parse(w.template.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds, "s")
	}
	grace := func(w workload) time.Duration { return parse(*w.template.Spec.TerminationGracePeriodSeconds, "s") }
	for what, c := range map[string]struct{ wait, need time.Duration }{
		// Disruption budgets count ready pods and ignore minReadySeconds.
		"a new proxy's time until ready": {parse(proxy.template.Spec.Containers[0].ReadinessProbe.InitialDelaySeconds, "s"), 30*time.Second + setting("timeout resolve")},
		"a proxy's drain delay":          {variable("HOLDFAST_DRAIN_DELAY"), setting("inter")},
		"a proxy's grace period":         {grace(proxy), sleep(proxy) + variable("HOLDFAST_DRAIN_DELAY") + variable("HOLDFAST_DRAIN_TIMEOUT")},
		"a balancer's sleep":             {sleep(balancer), variable("HOLDFAST_MAX_CONNECTION_AGE") * 11 / 10}, // with jitter
		"a balancer's grace period":      {grace(balancer), sleep(balancer) + setting("hard-stop-after")},
	} {
		if c.wait <= c.need {
			t.Errorf("%s is %v, want more than %v", what, c.wait, c.need)
		}
	}
}

func TestClientsMoveOnlyToReadyBalancers(t *testing.T) {
	for _, c := range []struct {
		from, to string
		ready    int32
		rejected bool
	}{
		{"", balanced, 0, true},
		{"", standby, 0, false},
		{standby, balanced, 0, true},
		{standby, balanced, 1, false},
		{balanced, balanced, 0, false}, // an upgrade may be the repair
		{balanced, "", 0, false},
		{balanced, addressed, 1, true},
		{addressed, balanced, 1, true},
		{standby, addressed, 1, true},
		{balanced, addressedStandby, 1, false},
		{addressedStandby, addressed, 1, false},
	} {
		list := install(t, c.from)
		if balancers := byName[*appsv1.Deployment](list)["db-balancer"]; balancers != nil {
			balancers.Status.ReadyReplicas = c.ready
		}
		_, err := running(list, 0).render(t, "db", "prod", c.to)
		if (err != nil) != c.rejected || err != nil && !strings.Contains(err.Error(), "balancer.standby=true") {
			t.Errorf("%+v: got the error %v", c, err)
		}
	}
}

// TestStandbyChangesNoWorkload checks that balancers which fail to start do no harm.
func TestStandbyChangesNoWorkload(t *testing.T) {
	got := workloads(install(t, standby))
	if delete(got, "db-balancer"); !reflect.DeepEqual(got, workloads(install(t, ""))) {
		t.Error("balancers on standby restart another workload")
	}
}

func TestNullRemovesTheBalancersResources(t *testing.T) {
	for resources, want := range map[string]string{
		"null":                    "requests [], limits []",
		"{limits: null}":          "requests [cpu memory], limits []",
		"{requests: {cpu: null}}": "requests [memory], limits [memory]",
	} {
		r := workloads(install(t, "balancer: {enabled: true, resources: "+resources+"}"))["db-balancer"].template.Spec.Containers[0].Resources
		if got := fmt.Sprintf("requests %v, limits %v", slices.Sorted(maps.Keys(r.Requests)), slices.Sorted(maps.Keys(r.Limits))); got != want {
			t.Errorf("with the resources %s, the balancer has %s, want %s", resources, got, want)
		}
	}
}

// TestBalancerListensOnThePodsAddress covers clusters with IPv6, because HAProxy's wildcard address is IPv4 only.
func TestBalancerListensOnThePodsAddress(t *testing.T) {
	list := install(t, balanced)
	container := workloads(list)["db-balancer"].template.Spec.Containers[0]
	if !slices.ContainsFunc(container.Env, func(e corev1.EnvVar) bool {
		return e.Name == "POD_IP" && e.ValueFrom.FieldRef.FieldPath == "status.podIP"
	}) {
		t.Error("the balancer does not get its pod's address")
	}
	config := byName[*corev1.ConfigMap](list)["db-balancer"].Data["haproxy.cfg"]
	for _, port := range container.Ports {
		if bind := fmt.Sprintf(`bind "${POD_IP}:%d"`, port.ContainerPort); !strings.Contains(config, bind) {
			t.Errorf("the configuration lacks %s", bind)
		}
	}
}

// TestHealthChecksExcludeAlarms checks that an alarm cannot take every proxy out of a load balancer.
// cached=true is not enough, because the proxies of earlier releases ignore it.
func TestHealthChecksExcludeAlarms(t *testing.T) {
	for _, name := range []string{"haproxy.cfg", "passthrough.cfg"} {
		config, err := os.ReadFile("../../../deploy/haproxy/" + name)
		if err != nil {
			t.Fatal(err)
		}
		checks := regexp.MustCompile(`http-check send .*`).FindAllString(string(config), -1)
		if len(checks) == 0 {
			t.Errorf("%s has no health check", name)
		}
		for _, check := range checks {
			if !strings.Contains(check, "&exclude=NOSPACE&exclude=CORRUPT") {
				t.Errorf("%s: an alarm fails %q", name, check)
			}
		}
	}
}
