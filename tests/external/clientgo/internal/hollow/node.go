package hollow

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/fake"
)

// PoolLabel is the label whose value, one of Pools, divides the nodes.
const PoolLabel = "example.com/pool"

// Pools are the groups of nodes, all of the same size.
var Pools = []string{"general", "memory", "compute", "spot"}

// leaseInterval is a kubelet's default.
const leaseInterval = 10 * time.Second

// register creates node i and then reports its status.
func (k Kubelets) register(ctx context.Context, i int) (*corev1.Node, error) {
	s, pool := fake.New(k.Seed, "node", i), Pools[i%len(Pools)]
	name, zone := fmt.Sprintf("%s-%s", pool, s.Hex(10)), "eu-west-1"+fake.Pick(s, "a", "b", "c")
	node, err := k.Client.CoreV1().Nodes().Create(ctx, &corev1.Node{
		Name: name, Annotations: map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
		Labels: map[string]string{
			PoolLabel: pool, corev1.LabelHostname: name, corev1.LabelOSStable: "linux", corev1.LabelArchStable: "amd64",
			corev1.LabelTopologyRegion: "eu-west-1", corev1.LabelTopologyZone: zone, corev1.LabelInstanceTypeStable: pool + ".4xlarge",
		},
		Spec: corev1.NodeSpec{ProviderID: "example:///" + zone + "/i-" + s.Hex(16), PodCIDR: fmt.Sprintf("10.%d.%d.0/24", 128+i/256, i%256)},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, err
	}
	node.ResourceVersion, node.Status = "", k.nodeStatus(s, name) // controllers may have changed the node since
	return k.Client.CoreV1().Nodes().UpdateStatus(ctx, node, metav1.UpdateOptions{})
}

func (k Kubelets) nodeStatus(s fake.Source, name string) corev1.NodeStatus {
	capacity := corev1.ResourceList{
		"cpu": resource.MustParse("32"), "memory": resource.MustParse(fmt.Sprint(130_000_000+s.IntN(99_999), "Ki")),
		"pods": resource.MustParse("110"), "ephemeral-storage": resource.MustParse("209702892Ki"), "hugepages-2Mi": {},
	}
	status := corev1.NodeStatus{
		Capacity: capacity, Allocatable: capacity,
		Addresses: []corev1.NodeAddress{
			{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("10.0.%d.%d", s.IntN(256), s.Between(2, 254))}, {Type: corev1.NodeHostName, Address: name},
		},
		NodeInfo: corev1.NodeSystemInfo{
			MachineID: s.Hex(32), SystemUUID: s.UUID(), BootID: s.UUID(), KernelVersion: "6.12.48", OSImage: "Debian GNU/Linux 13 (trixie)",
			ContainerRuntimeVersion: "containerd://2.1.4", KubeletVersion: "v1.38.0", OperatingSystem: "linux", Architecture: "amd64",
		},
	}
	for _, c := range [][4]string{
		{"MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"},
		{"DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"},
		{"PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"},
		{"Ready", "True", "KubeletReady", "kubelet is posting ready status"},
	} {
		status.Conditions = append(status.Conditions, corev1.NodeCondition{
			Type: corev1.NodeConditionType(c[0]), Status: corev1.ConditionStatus(c[1]), Reason: c[2], Message: c[3],
			LastHeartbeatTime: metav1.Now(), LastTransitionTime: metav1.Now(),
		})
	}
	for _, n := range s.Perm(200)[:s.Between(10, 40)] { // nodes have some images in common
		image := fake.New(k.Seed, "image", n)
		name := image.Image()
		status.Images = append(status.Images, corev1.ContainerImage{
			Names: []string{name + "@sha256:" + image.Hex(64), name + ":" + image.Version()}, SizeBytes: image.Int64N(1 << 30),
		})
	}
	return status
}

// heartbeat renews the node's lease until ctx ends.
func (k Kubelets) heartbeat(ctx context.Context, node *corev1.Node) {
	leases := k.Client.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	lease := &coordinationv1.Lease{
		Name: node.Name, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}},
		Spec: coordinationv1.LeaseSpec{HolderIdentity: &node.Name, LeaseDurationSeconds: new(int32(40))},
	}
	wait.JitterUntilWithContext(ctx, func(ctx context.Context) {
		lease.Spec.RenewTime = new(metav1.NowMicro())
		var renewed *coordinationv1.Lease
		var err error
		if lease.ResourceVersion == "" {
			renewed, err = leases.Create(ctx, lease, metav1.CreateOptions{})
		} else {
			renewed, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
		}
		if err == nil {
			lease = renewed
		} else if unexpected(ctx, err) {
			slog.Warn("cannot renew a lease", "node", node.Name, "error", err)
		}
	}, leaseInterval, 0.04, true)
}
