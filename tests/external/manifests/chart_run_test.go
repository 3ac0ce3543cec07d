package manifests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
)

// ctl awaits the output of `holdfast ctl`, with the connection settings of the release's test.
func (h *host) ctl(list []runtime.Object, pattern string, args ...string) {
	h.t.Helper()
	spec := hook(list, "test").Spec.Template.Spec
	h.await(pattern, func() *exec.Cmd {
		cmd := h.command("test", spec, spec.Containers[0])
		cmd.Args = slices.Replace(cmd.Args, 2, 4, args...)
		return cmd
	})
}

// startVoters starts the release's voters and waits until they are the whole member list.
func (h *host) startVoters(list []runtime.Object) {
	h.t.Helper()
	w := workloads(list)["db-member"]
	h.start(w)
	h.ctl(list, fmt.Sprintf(`^(.*, started, .*false\n){%d}$`, w.replicas), "member", "list")
}

func TestChartResizesProcesses(t *testing.T) {
	t.Parallel()
	const values = "shape: standalone\nauth: {rootSecret: root}\nconsole: {enabled: true}\naudit: {enabled: true}\nreadReplicas: {replicas: 1}\n"
	h, three := newHost(t), install(t, values)
	h.startVoters(three)
	h.ctl(three, "OK", "put", "key", "kept")

	one := running(three, 0).apply(t, values+"members: {replicas: 1}")
	h.run(hook(one, "pre-upgrade"))
	h.stop(podNames...)
	h.startVoters(one)

	h.run(hook(three, "pre-rollback"))
	h.startVoters(three) // on the retained volumes
	h.start(workloads(three)["db-replica"])
	h.ctl(three, "started, db-replica-0.*true", "member", "list")
	h.ctl(three, "kept", "get", "key")
	h.run(hook(three, "test"))
}

func TestChartRunsAStandby(t *testing.T) {
	t.Parallel()
	const values = "shape: standalone\nmembers: {replicas: 1}\nauth: {rootSecret: root}\n"
	first, primary := newHost(t), install(t, values)
	first.startVoters(primary)
	first.ctl(primary, "OK", "put", "key", "copied")

	second := newHost(t)
	second.secrets = map[string]string{"primary": filepath.Join(first.certs, "root")}
	from := "https://" + first.address(podNames[0]) + ":2379"
	standby := install(t, values+"standby: {replicas: 1, tlsSecret: primary, from: ['"+from+"']}")
	second.startVoters(standby)
	w := workloads(standby)["db-standby"]
	second.start(w)
	second.ctl(standby, "copied", "get", "key")
	second.run(hook(standby, "test"))
	second.await("go_goroutines", func() *exec.Cmd {
		probe := w.template.Spec.Containers[0].LivenessProbe.HTTPGet.Path
		return exec.Command("curl", "--fail", "--silent", "--noproxy", "*", second.address("db-standby-0")+":9100"+probe)
	})
	second.await("Nothing was lost", func() *exec.Cmd {
		cmd := second.command("db-standby-0", w.template.Spec, w.template.Spec.Containers[0])
		cmd.Args = slices.Replace(cmd.Args, 2, 4, "promote", "--yes") // for run and its metrics URL
		return cmd
	})
	second.ctl(standby, "true", "auth", "status")
	second.ctl(standby, "OK", "put", "key", "promoted")
}

func TestChartRestoresProcesses(t *testing.T) {
	t.Parallel()
	const values = "shape: standalone\ntls: {mode: none}\nauth: {rootSecret: root}\nbackup: {enabled: true}\n"
	h, original := newHost(t), install(t, values+"members: {replicas: 1}")
	h.startVoters(original)
	h.ctl(original, "true", "auth", "status")
	h.ctl(original, "OK", "put", "key", "saved")
	h.start(workloads(original)["db-backup"])
	volume := filepath.Join(h.dir, "db-backup")
	h.await("1 keys", func() *exec.Cmd {
		return exec.Command(
			"../../../bin/holdfast", "backup", "restore", "--from", volume+"/backup", "--output", volume+"/saved.db",
		)
	})
	h.stop("db-backup-0")
	h.ctl(original, "OK", "put", "key", "original")

	var restored []runtime.Object
	for _, source := range []string{"id: a, snapshot: saved.db}\nmembers: {replicas: 1}", "id: b, backup: backup}"} {
		h.stop(podNames...)
		restored = emptyNamespace().apply(t, values+"restore: {claimName: db-backup, "+source)
		h.run(hook(restored, "pre-install"))
		h.startVoters(restored)
		h.ctl(restored, `(?s)"Revision" : 1\d{9}\n.*"saved"`, "get", "key", "--write-out=fields")
		h.ctl(restored, "OK", "put", "key", "later")
	}

	h.stop(podNames[0])
	if err := os.RemoveAll(filepath.Join(h.dir, "data-db-member-0", "holdfast-b")); err != nil {
		t.Fatal(err)
	}
	h.startVoters(restored)
	h.ctl(restored, "later", "get", "key")

	h.stop(podNames...)
	h.startVoters(original)
	h.ctl(original, "original", "get", "key")
}
