package manifests

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// host runs the containers of the release db as local processes. Each pod has a loopback address, each
// volume is a directory, and the Service for clients leads to the first member.
type host struct {
	t                  *testing.T
	dir, certs, subnet string
	programs           string
	pods               map[string]*exec.Cmd
	// secrets maps the names of further Secrets to their directories.
	secrets map[string]string
}

var (
	podHost     = regexp.MustCompile(`(db-[a-z]+-\d)\.db-[a-z]+(\.prod\.svc)?`)
	mountedPath = regexp.MustCompile(`(^|=)/(data|tls|tmp|source|primary-tls|root-login|cluster-secret)\b`)
	podNames    = []string{"db-member-0", "db-member-1", "db-member-2", "db-replica-0", "db-backup-0", "db-standby-0"}
)

// fromElsewhere is the value of each variable that refers to another object, and so the password of root.
const fromElsewhere = "from-elsewhere"

// clusterSecret replaces the one that the chart generates.
const clusterSecret = "the secret of a cluster under test"

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{
		t: t, dir: t.TempDir(), subnet: fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250)),
		programs: "../../../bin", pods: map[string]*exec.Cmd{},
	}
	var flags []string
	for _, pod := range podNames {
		flags = append(flags, "--host", h.address(pod))
	}
	h.certs = makeCerts(t, flags...)
	for name, content := range map[string]string{"password": fromElsewhere, "secret": clusterSecret} {
		if err := os.WriteFile(filepath.Join(h.certs, "root", name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { h.stop(podNames...) })
	return h
}

func (h *host) address(pod string) string { return fmt.Sprint(h.subnet, 2+slices.Index(podNames, pod)) }

// volume returns the directory behind one of a pod's volumes.
func (h *host) volume(pod string, spec corev1.PodSpec, name string) string {
	dir := filepath.Join(h.dir, name+"-"+pod)
	for _, v := range spec.Volumes {
		switch {
		case v.Name != name:
		case v.PersistentVolumeClaim != nil:
			dir = filepath.Join(h.dir, v.PersistentVolumeClaim.ClaimName)
		case v.Secret != nil && v.Secret.SecretName == "db-consensus-node-tls":
			dir = filepath.Join(h.certs, "consensus-node")
		case v.Secret != nil && h.secrets[v.Secret.SecretName] != "":
			dir = h.secrets[v.Secret.SecretName]
		case v.Secret != nil:
			dir = filepath.Join(h.certs, "root")
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		h.t.Fatal(err)
	}
	return dir
}

func (h *host) command(pod string, spec corev1.PodSpec, c corev1.Container) *exec.Cmd {
	mounts := map[string]string{}
	for _, m := range c.VolumeMounts {
		mounts[m.MountPath] = h.volume(pod, spec, m.Name)
	}
	local := func(s string) string {
		s = strings.NewReplacer("$(ETCD_NAME)", pod, "0.0.0.0", h.address(pod), "db.prod.svc", h.address(podNames[0])).Replace(s)
		s = podHost.ReplaceAllStringFunc(s, func(name string) string { return h.address(strings.Split(name, ".")[0]) })
		return mountedPath.ReplaceAllStringFunc(s, func(match string) string {
			before, name, _ := strings.Cut(match, "/")
			if mounts["/"+name] == "" {
				h.t.Fatalf("%s does not mount /%s", pod, name)
			}
			return before + mounts["/"+name]
		})
	}
	program, _, _ := strings.Cut(path.Base(c.Image), ":")
	cmd := exec.Command(filepath.Join(h.programs, program))
	for _, arg := range c.Args {
		cmd.Args = append(cmd.Args, local(arg))
	}
	cmd.Env = []string{}
	for _, e := range c.Env {
		if e.Name == "ETCD_NAME" {
			e.Value = pod
		} else if e.ValueFrom != nil {
			e.Value = fromElsewhere
		}
		cmd.Env = append(cmd.Env, e.Name+"="+local(e.Value))
	}
	return cmd
}

// start starts those pods of a workload that do not run.
func (h *host) start(w workload) {
	for i := range w.replicas {
		if pod := fmt.Sprint(w.name, "-", i); h.pods[pod] == nil {
			cmd := h.command(pod, w.template.Spec, w.template.Spec.Containers[0])
			cmd.Stderr = h.t.Output()
			if err := cmd.Start(); err != nil {
				h.t.Fatal(err)
			}
			h.pods[pod] = cmd
		}
	}
}

func (h *host) stop(pods ...string) {
	for _, pod := range pods {
		if cmd := h.pods[pod]; cmd != nil {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			_ = cmd.Wait() // a removed member has exited with an error
			delete(h.pods, pod)
		}
	}
}

// run runs a Job to completion, with its retries.
func (h *host) run(job *batchv1.Job) {
	h.t.Helper()
	spec, retries := job.Spec.Template.Spec, *job.Spec.BackoffLimit
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for ; ; retries-- {
			out, err := h.command(job.Name, spec, c).CombinedOutput()
			h.t.Logf("%s: %s", job.Name, out)
			if err == nil {
				break
			} else if retries == 0 {
				h.t.Fatal(err)
			}
		}
	}
}

// await repeats a command until it succeeds with output that matches a pattern.
func (h *host) await(pattern string, command func() *exec.Cmd) {
	h.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		cmd := command()
		cmd.Stderr = h.t.Output()
		out, err := cmd.Output()
		if err == nil && regexp.MustCompile(pattern).Match(out) {
			return
		} else if time.Now().After(deadline) {
			h.t.Fatalf("%v does not print %s: %v: %s", cmd, pattern, err, out)
		}
	}
}
