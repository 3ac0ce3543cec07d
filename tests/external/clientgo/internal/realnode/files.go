package realnode

import (
	"embed"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

//go:embed scripts
var scripts embed.FS

// Without CAP_SYS_RESOURCE, containerd cannot lower OOM scores. An AppArmor profile would apply to the whole host.
const containerdConfig = `version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = %q
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
`

const cniConfig = `{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
"ipam": {"type": "host-local", "dataDir": "/run/cni", "subnet": %q, "routes": [{"dst": "0.0.0.0/0"}]}}]}`

// These are the TTL and the cache of kubeadm's own configuration.
const corefile = `. {
	bind ` + DNS + `
	errors
	kubernetes cluster.local in-addr.arpa {
		kubeconfig /etc/kubernetes/admin.conf
		pods insecure
		ttl 30
	}
	cache 30 {
		disable success cluster.local
		disable denial cluster.local
	}
}
`

func (n *Node) writeFiles(t *testing.T) {
	t.Helper()
	entries, err := scripts.ReadDir("scripts")
	must(t, err)
	for _, entry := range entries {
		script, err := scripts.ReadFile("scripts/" + entry.Name())
		must(t, err)
		n.WriteFile(t, "/opt/bin/"+entry.Name(), string(script))
		must(t, os.Chmod(n.Path("/opt/bin/"+entry.Name()), 0o755))
	}
	n.WriteFile(t, "/etc/containerd/config.toml", fmt.Sprintf(containerdConfig, n.cluster.Image(t, "pause")))
	n.WriteFile(t, "/etc/cni/net.d/pods.conflist", fmt.Sprintf(cniConfig, podRange(n.number)))
	n.WriteFile(t, "/etc/Corefile", corefile)
	n.WriteFile(t, "/etc/machine-id", fmt.Sprintf("%032x\n", n.number))
	n.WriteFile(t, "/etc/resolv.conf", "nameserver "+DNS+"\n")
	n.useAPIServer(t, n)
}

// useAPIServer points the name of the control plane at one node. It stands in for a load balancer.
func (n *Node) useAPIServer(t *testing.T, server *Node) {
	t.Helper()
	n.WriteFile(t, "/etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s\n%s %s\n", n.IP, n.Name, server.IP, endpoint))
}

// WriteFile writes a file in the node's /etc, /var or /opt.
func (n *Node) WriteFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(n.Path(path)), 0o755))
	must(t, os.WriteFile(n.Path(path), []byte(content), 0o644))
}
