package manifests

import (
	"os/exec"
	"reflect"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// emptyNamespace returns a site at which lookup works.
func emptyNamespace() site {
	return site{objects: []runtime.Object{&corev1.ServiceAccount{Name: "default"}}}
}

// running returns a site with a release's objects, in which each StatefulSet has some unready pods.
func running(list []runtime.Object, unready int32) site {
	for _, set := range byName[*appsv1.StatefulSet](list) {
		set.Annotations = map[string]string{"meta.helm.sh/release-name": "db"}
		set.Status.ReadyReplicas = *set.Spec.Replicas - unready
	}
	return site{objects: append(emptyNamespace().objects, list...), upgrade: true}
}

// hook returns the Job that runs at one of Helm's events, or nil.
func hook(list []runtime.Object, event string) *batchv1.Job {
	for _, job := range byName[*batchv1.Job](list) {
		if strings.Contains(job.Annotations["helm.sh/hook"], event) {
			return job
		}
	}
	return nil
}

// checkHooks checks that the network policies admit each Job to what it dials.
func checkHooks(t *testing.T, list []runtime.Object) {
	t.Helper()
	for name, job := range byName[*batchv1.Job](list) {
		dialed := endpoint{strings.TrimSuffix(name, job.Labels["app"]), "2379"}
		if dialed.host = strings.TrimSuffix(dialed.host, "-"); dialed.host == "" {
			dialed.host = "holdfast"
		}
		if members := environment(workload{template: job.Spec.Template})["ETCD_INITIAL_CLUSTER"]; members != "" {
			dialed.host, dialed.port, _ = strings.Cut(members[strings.LastIndex(members, "/")+1:], ":")
		}
		port, _ := strconv.ParseInt(dialed.port, 10, 32)
		if to, ok := resolve(list, dialed); !ok || !admits(t, list, caller{pod: job.Spec.Template.Labels}, to.template.Labels, int32(port)) {
			t.Errorf("%s does not reach %v", name, dialed)
		}
	}
}

const manual = `env: {HOLDFAST_AUTO_MEMBERSHIP: "false"}`

func TestChartUpgrades(t *testing.T) {
	for _, c := range []struct {
		from, to       string
		unready        int32
		resizes, rolls bool
	}{
		{"", "image: {tag: next}", 0, false, true},
		{"", "image: {tag: next}", 1, false, false},
		{"", "image: {tag: next}", 3, false, false},
		{"", "members: {replicas: 1}", 0, true, true},
		{"", "members: {replicas: 5}", 0, true, true},
		{"", "members: {alwaysResize: true}", 0, true, true},
		{"", "{tls: {mode: none}, members: {updateStrategy: OnDelete}}", 0, false, false},
		{manual, "", 0, false, true},
		{manual, manual + "\nmembers: {replicas: 4}", 0, false, true},
	} {
		list := running(install(t, c.from), c.unready).apply(t, c.to)
		rolls := byName[*appsv1.StatefulSet](list)["db-consensus"].Spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType
		if resizes := hook(list, "pre-upgrade") != nil; resizes != c.resizes || rolls != c.rolls {
			t.Errorf("%+v: resizes is %v and rolls is %v", c, resizes, rolls)
		}
	}
}

func TestChartRejectsUnsafeChanges(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"", "shape: standalone", "shape"},
		{"", "prefixNames: false", "prefixNames"},
		{"", "members: {clusterToken: other}", "clusterToken"},
		{"", "env: {ETCD_DATA_DIR: /data/other}", "dataDir"},
		{"", "tls: {mode: none}", "tls.mode"},
		{"", "restore: {id: a, backup: 's3://b'}", "uninstall"},
		{"", "restore: {backup: 's3://b'}", "needs restore.id"},
		{"restore: {id: a}", "", "restore.id"},
		{manual, "members: {replicas: 1}", "current number first"},
	} {
		if _, err := running(install(t, c.from), 0).render(t, "db", "prod", c.to); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got the error %v", c, err)
		}
	}
}

// With --reuse-values, a Helm release keeps the defaults of the chart that installed it through every upgrade.
func TestChartWithReusedValues(t *testing.T) {
	for _, commit := range []string{ // 0.2 to 0.10
		"8cfe286f", "159de185", "d3c38e6b", "4f5e04ee", "ab96be0f", "99730ecd", "bde1a334", "6f842678", "8dfaf827",
	} {
		released, err := exec.Command("git", "show", commit+":deploy/helm/holdfast/values.yaml").Output()
		if err != nil {
			t.Fatal(err)
		}
		for name, values := range variants() {
			want, reused := install(t, values), site{defaults: parseValues(t, string(released))}
			for _, secret := range byName[*corev1.Secret](want) { // a random one, which the chart must keep
				reused.objects = append(reused.objects, secret)
			}
			if !reflect.DeepEqual(reused.apply(t, values), want) {
				t.Errorf("%s renders differently with the defaults of %s", name, commit)
			}
		}
	}
}

func TestChartRestoresOnce(t *testing.T) {
	const values = "{restore: {id: a, backup: 's3://b'}, backup: {encryptionKeySecret: key, env: {AWS_REGION: r}}}"
	if _, err := render(t, "db", "prod", values); err == nil {
		t.Error("a restore renders without lookup")
	}
	first := emptyNamespace().apply(t, values)
	claim, record := byName[*corev1.PersistentVolumeClaim](first)["data-db-consensus-0"], byName[*corev1.ConfigMap](first)["db-restored-a"]
	if hook(first, "pre-install") == nil || claim == nil || record.Annotations["helm.sh/resource-policy"] != "keep" {
		t.Fatal("the installation lacks the Job, the claim or a lasting record")
	}
	with := func(object runtime.Object) site { return site{objects: append(emptyNamespace().objects, object)} }
	if list := with(claim).apply(t, values); hook(list, "pre-install") == nil || len(byName[*corev1.PersistentVolumeClaim](list)) > 0 {
		t.Error("the restore does not use the existing claim")
	}
	for name, s := range map[string]site{"an upgrade": running(first, 0), "a reinstallation without volumes": with(record)} {
		list := s.apply(t, values)
		if hook(list, "pre-install") != nil || environment(workloads(list)["db-consensus"])["ETCD_INITIAL_CLUSTER_STATE"] != "existing" {
			t.Errorf("%s restores again or may start empty", name)
		}
	}
}

// A failed hook leaves a release without objects, which `helm upgrade --install` then upgrades.
func TestChartRetriesAFailedRestore(t *testing.T) {
	const values = "{restore: {id: a, backup: 's3://b'}, members: {alwaysResize: true}}"
	failed := emptyNamespace()
	failed.upgrade = true
	list := failed.apply(t, values)
	var before []string
	for _, object := range list {
		if strings.Contains(object.(metav1.Object).GetAnnotations()["helm.sh/hook"], "pre-upgrade") {
			before = append(before, identify(object))
		}
	}
	if want := []string{"PersistentVolumeClaim/data-db-consensus-0", "Job/db-restore"}; !reflect.DeepEqual(before, want) {
		t.Errorf("the upgrade begins with %v, want %v", before, want)
	}
	for name, s := range map[string]site{
		"the next upgrade":               running(list, 3),
		"ready members without a record": running(install(t, "restore: {id: a}"), 0),
		"an upgrade without lookup":      {upgrade: true},
	} {
		if byName[*batchv1.Job](s.apply(t, values))["db-restore"] != nil {
			t.Errorf("%s restores again", name)
		}
	}

	waiting := running(install(t, "restore: {id: a}"), 3)
	if _, err := waiting.render(t, "db", "prod", values); err == nil || !strings.Contains(err.Error(), "has not run") {
		t.Errorf("with members that wait for the restore, got the error %v", err)
	}
}
