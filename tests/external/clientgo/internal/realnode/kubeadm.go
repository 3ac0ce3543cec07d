package realnode

import (
	"fmt"
	"strings"
	"testing"
)

const endpoint = "control-plane"

// Config has top-level YAML fields to add to kubeadm's configuration.
type Config struct {
	Cluster string // of the ClusterConfiguration
	Kubelet string // of the KubeletConfiguration
}

// SystemVerification rejects cgroup v1, and needs the kernel's build configuration.
const registration = `nodeRegistration:
  taints: []
  ignorePreflightErrors: [SystemVerification]
  imagePullPolicy: Never
  kubeletExtraArgs: [{name: node-ip, value: %s}]`

const initConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
` + registration + `
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
controlPlaneEndpoint: ` + endpoint + `:6443
imageRepository: ` + Repository + `
networking: {serviceSubnet: ` + serviceRange + `}
dns: {disabled: true}
proxy: {disabled: true}
%s
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
# The defaults need CAP_SYS_RESOURCE.
oomScoreAdj: 0
maxOpenFiles: 20000
# The disk is the host's, and a deleted image could not be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
%s
`

const joinConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: %s}}
` + registration + `
discovery: {file: {kubeConfigPath: %s}, tlsBootstrapToken: %s}
`

// Init makes the node the first of its cluster, and waits until it can run pods.
func (n *Node) Init(t *testing.T, config Config) {
	t.Helper()
	n.WriteFile(t, home+"/kubeadm.yaml",
		fmt.Sprintf(initConfig, n.IP, n.IP, n.cluster.Version(t), config.Cluster, config.Kubelet))
	n.Run(t, "kubeadm init --config kubeadm.yaml")
	n.startServices(t)
	n.Await(t, "kubectl get serviceaccount default")
}

// Join adds the node to the control plane of the cluster's first node, and waits until it can run pods.
func (n *Node) Join(t *testing.T) {
	t.Helper()
	first := n.cluster.Nodes[0]
	first.Run(t, "cd /etc; cp --parents kubernetes/pki/{ca,sa,front-proxy-ca,etcd/ca}.* "+n.Path("/etc"))
	token := first.Run(t, "kubeadm token create")
	n.WriteFile(t, home+"/kubeadm.yaml", fmt.Sprintf(joinConfig, n.IP, n.IP, first.Kubeconfig(), token))
	n.useAPIServer(t, first)
	n.Run(t, "kubeadm join --config kubeadm.yaml")
	n.useAPIServer(t, n)
	n.startServices(t)
}

// Kubeconfig returns the host's path of an administrator's kubeconfig for this node's API server. A client outside
// the node must connect with DialContext.
func (n *Node) Kubeconfig() string { return n.Path("/etc/kubeconfig") }

func (n *Node) startServices(t *testing.T) {
	t.Helper()
	admin := n.Run(t, "cat $KUBECONFIG")
	n.WriteFile(t, "/etc/kubeconfig", strings.ReplaceAll(admin, "https://"+endpoint, "https://"+n.IP))
	n.Run(t, "systemctl start kubelet")
	n.Await(t, "kubectl wait --for=condition=Ready node/"+n.Name)
	n.Run(t, "systemctl start kube-proxy; systemctl start coredns")
	// This takes both DNS and a cluster IP.
	n.Await(t, "kubectl --server https://kubernetes.default.svc.cluster.local --request-timeout 5s get --raw /readyz")
}
