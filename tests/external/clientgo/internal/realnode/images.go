package realnode

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// Repository is the prefix of the control plane's images. No registry can have this name.
const Repository = "kubernetes.invalid"

// Version returns the version of Kubernetes, such as v1.38.0.
func (c *Cluster) Version(t *testing.T) string {
	t.Helper()
	return c.askKubeadm(t, "version", "--output=short")
}

// Image returns the image that kubeadm uses for a component, such as pause or etcd.
func (c *Cluster) Image(t *testing.T, component string) string {
	t.Helper()
	if c.images == nil {
		c.images = strings.Fields(c.askKubeadm(t, "config", "images", "list",
			"--image-repository", Repository, "--kubernetes-version", c.Version(t)))
	}
	for _, image := range c.images {
		if strings.HasPrefix(image, Repository+"/"+component+":") {
			return image
		}
	}
	t.Fatalf("%s is not among %v", component, c.images)
	return ""
}

func (c *Cluster) askKubeadm(t *testing.T, args ...string) string {
	t.Helper()
	answer, err := output(c.network.command(t.Context(), append([]string{c.programs + "/kubeadm"}, args...)...))
	must(t, err)
	return answer
}

func (n *Node) loadControlPlane(t *testing.T) {
	t.Helper()
	for _, program := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "pause"} {
		n.BuildImage(t, n.cluster.Image(t, program), program)
	}
	n.BuildImage(t, n.cluster.Image(t, "etcd"), "etcd", "etcdctl", "etcdutl")
}

// LoadImages copies images from Docker to the node.
func (n *Node) LoadImages(t *testing.T, images ...string) {
	t.Helper()
	dir := n.scratchDir(t)
	defer os.RemoveAll(dir)
	save := append([]string{"save", "--output", dir + "/images.tar"}, images...)
	_, err := output(exec.CommandContext(t.Context(), "docker", save...))
	must(t, err)
	n.Run(t, "ctr -n k8s.io images import "+dir+"/images.tar")
}

// BuildImage gives the node an image with programs from bin/ in /usr/local/bin. The first is its entry point, and is
// also linked from its root directory.
func (n *Node) BuildImage(t *testing.T, image string, programs ...string) {
	t.Helper()
	dir := n.scratchDir(t)
	defer os.RemoveAll(dir)
	n.Run(t, fmt.Sprintf(`cd %s
		ln -s usr/local/bin/%[2]s .
		mkdir -m 1777 tmp
		mkdir -p usr/local/bin
		tar -cf layer.tar %[2]s tmp usr
		tar -rf layer.tar -C /opt/programs --transform 's,^,usr/local/bin/,' %[3]s`,
		dir, programs[0], strings.Join(programs, " ")))

	type object = map[string]any
	writeJSON(t, filepath.Join(dir, "config.json"), object{
		"os":           "linux",
		"architecture": runtime.GOARCH,
		"config":       object{"Entrypoint": programs[:1], "Env": []string{"PATH=/usr/local/bin"}},
		"rootfs":       object{"type": "layers", "diff_ids": []string{digest(t, filepath.Join(dir, "layer.tar"))}},
	})
	writeJSON(t, filepath.Join(dir, "manifest.json"), []object{
		{"Config": "config.json", "RepoTags": []string{image}, "Layers": []string{"layer.tar"}},
	})
	n.Run(t, "tar -c -C "+dir+" manifest.json config.json layer.tar | ctr -n k8s.io images import -")
}

// scratchDir returns a new directory that has the same path on the host and on the node.
func (n *Node) scratchDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(n.cluster.Dir, "image-")
	must(t, err)
	return dir
}

func digest(t *testing.T, path string) string {
	t.Helper()
	file, err := os.Open(path)
	must(t, err)
	defer file.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	must(t, err)
	return fmt.Sprintf("sha256:%x", hash.Sum(nil))
}

func writeJSON(t *testing.T, path string, value any) {
	t.Helper()
	data, err := json.Marshal(value)
	must(t, err)
	must(t, os.WriteFile(path, data, 0o644))
}
