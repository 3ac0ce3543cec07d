package chart

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	chartDir = repository + "/deploy/helm/holdfast"
	// latestChartDir is the chart of 0.10, which most users upgrade from.
	latestChartDir = repository + "/bin/source-8dfaf827/deploy/helm/holdfast"
	rootPassword   = "test-only"
)

// release is the release db in the namespace of its shape, with the workload that uses it.
type release struct {
	*cluster
	shape
	service string // for clients
	prefix  string // of the other names
	voters  int
	load    *workload
}

// install installs the chart with its default of three members, and starts the workload.
func install(t *testing.T, c *cluster, s shape) *release {
	t.Helper()
	began := time.Now()
	r := &release{cluster: c, shape: s, voters: 3, load: &workload{acknowledged: map[string]int64{}}}
	t.Cleanup(func() { r.remove(t) })
	if s.chart == "" {
		r.service = "holdfast"
		r.applyManifests(t)
	} else {
		r.service = "db"
		r.prefix = "db-"
		r.createNamespace(t)
		args := []string{"install", "db", s.chart, "--values=testdata/small.yaml", "--set=image.tag=" + imageTag}
		r.helm(t, append(args, s.flags...)...)
	}
	r.awaitRollout(t)
	t.Cleanup(r.load.stop)
	r.load.start(r.ctx, r.connect(t))
	r.load.verify(t, r.cluster)
	t.Log("installed in", time.Since(began).Round(time.Second))
	return r
}

// remove frees the node for the next release. After a failure, it first saves Kubernetes' events.
func (r *release) remove(t *testing.T) {
	t.Helper()
	if t.Failed() {
		events, _ := r.command("kubectl", "--namespace", r.name, "events").CombinedOutput()
		r.node.WriteFile(t, "/var/log/"+r.name+"-events.log", string(events))
	}
	r.run(t, "kubectl", "--namespace", r.name, "delete", "statefulsets,deployments,jobs,pods", "--all",
		"--now", "--wait=false")
}

// createNamespace creates a namespace that admits only restricted pods, with what the values refer to.
func (r *release) createNamespace(t *testing.T) {
	t.Helper()
	meta := metav1.ObjectMeta{Name: r.name, Labels: map[string]string{"pod-security.kubernetes.io/enforce": "restricted"}}
	_, err := r.Client.CoreV1().Namespaces().Create(r.ctx, &corev1.Namespace{ObjectMeta: meta}, metav1.CreateOptions{})
	must(t, err)
	account := &corev1.ServiceAccount{Name: "store"}
	_, err = r.Client.CoreV1().ServiceAccounts(r.name).Create(r.ctx, account, metav1.CreateOptions{})
	must(t, err)
	r.putSecret(t, "root", map[string][]byte{"password": []byte(rootPassword)})
	r.createClaim(t, "logs")
	if !r.plaintext {
		r.issueCertificates(t)
	}
}

func (r *release) certsDir() string { return filepath.Join(r.dir, "certs-"+r.name) }

// issueCertificates creates or renews the development certificates and their Secrets.
func (r *release) issueCertificates(t *testing.T) {
	t.Helper()
	r.run(t, "certs", "--dir", r.certsDir(), "--namespace", r.name, "--release", "db")
	for identity, dir := range map[string]string{
		"consensus-node": "consensus-node", "proxy": "proxy", "watch-hub": "watch-hub", "lease-service": "lease-service",
		"nats": "nats", "hooks": "root",
	} {
		paths, err := filepath.Glob(filepath.Join(r.certsDir(), dir, "*"))
		must(t, err)
		files := map[string][]byte{}
		for _, path := range paths {
			files[filepath.Base(path)], err = os.ReadFile(path)
			must(t, err)
		}
		r.putSecret(t, "db-"+identity+"-tls", files)
	}
}

func (r *release) putSecret(t *testing.T, name string, data map[string][]byte) {
	t.Helper()
	secrets, secret := r.Client.CoreV1().Secrets(r.name), &corev1.Secret{Name: name, Data: data}
	_, err := secrets.Create(r.ctx, secret, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		_, err = secrets.Update(r.ctx, secret, metav1.UpdateOptions{})
	}
	must(t, err)
}

// tryHelm runs Helm in the release's namespace.
func (r *release) tryHelm(args ...string) (string, error) {
	out, err := r.command("helm", append(args, "--namespace", r.name)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("helm %v: %w: %s", args, err, out)
	}
	return string(out), nil
}

func (r *release) helm(t *testing.T, args ...string) string {
	t.Helper()
	out, err := r.tryHelm(args...)
	must(t, err)
	return out
}

// upgrade returns Helm's arguments for an upgrade that changes some values.
func upgrade(values string, flags ...string) []string {
	return append([]string{"upgrade", "db", chartDir, "--reuse-values", "--set", values}, flags...)
}

// check runs a step and checks that the release has kept its data and its quorum.
func (r *release) check(t *testing.T, s step) {
	t.Helper()
	readyCounts := r.watchReadyMembers(t)
	r.load.takeLongestPause()
	s.run(t, r)
	r.awaitRollout(t)
	r.awaitMembers(t)
	writes := r.load.verify(t, r.cluster)
	pause, down := r.load.takeLongestPause(), mostDown(readyCounts(), r.voters)
	t.Logf("writes kept: %d, longest pause: %v, most members down: %d", writes, pause.Round(time.Millisecond), down)
	if !s.interrupts && (pause > pauseMax || down > 1) {
		t.Errorf("the cluster did not stay available: want no pause above %v, and at most one member down", pauseMax)
	}
}
