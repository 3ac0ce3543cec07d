package workloads

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/fake"
	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/hollow"
)

// template returns the pods of a release. Releases differ in the image, the labels and the annotations.
func (a App) template(release int) corev1.PodTemplateSpec {
	s, meta := a.source("pod"), a.meta(release)
	meta.Name, meta.Annotations["checksum/config"] = "", a.source("checksum", release).Hex(64)
	spec := corev1.PodSpec{Volumes: a.volumes(s), TerminationGracePeriodSeconds: new(fake.Pick[int64](s, 10, 30, 60, 300))}
	main := a.container(s, "app", a.source("version", release).Version(), spec.Volumes)
	main.Ports = []corev1.ContainerPort{{Name: "http", ContainerPort: fake.Pick[int32](s, 80, 3000, 8080, 8443, 9000)}}
	main.ReadinessProbe = probe(s)
	if s.Chance(70) {
		main.LivenessProbe = probe(s)
	}
	spec.Containers = []corev1.Container{main}
	for i := range fake.Pick(s, 0, 0, 0, 1, 1, 2) {
		spec.Containers = append(spec.Containers, a.container(s, fmt.Sprint(s.Words(1, ""), "-", i), s.Version(), spec.Volumes))
	}
	if s.Chance(30) {
		spec.InitContainers = []corev1.Container{a.container(s, "init-"+s.Words(1, ""), s.Version(), spec.Volumes)}
	}
	if s.Chance(50) {
		spec.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true), FSGroup: new(int64(s.Between(1000, 65534)))}
	}
	a.place(s, &spec)
	return corev1.PodTemplateSpec{ObjectMeta: meta, Spec: spec}
}

func (a App) volumes(s fake.Source) (volumes []corev1.Volume) {
	for i := range s.IntN(6) {
		volumes = append(volumes, corev1.Volume{Name: fmt.Sprint(s.Words(1, ""), "-", i), VolumeSource: fake.Pick(s,
			corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}},
			corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: a.name}},
			corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{Name: a.name}},
		)})
	}
	return volumes
}

func (a App) container(s fake.Source, name, version string, volumes []corev1.Volume) corev1.Container {
	memory := resource.MustParse(fmt.Sprint(64*s.Between(1, 32), "Mi"))
	c := corev1.Container{Name: name, Image: s.Image() + ":" + version, Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{"cpu": resource.MustParse(fmt.Sprint(10*s.Between(1, 100), "m")), "memory": memory},
	}}
	if s.Chance(70) {
		c.Resources.Limits = corev1.ResourceList{"memory": memory}
	}
	for range fake.Pick(s, 0, 0, 2, 5, 12) {
		c.Args = append(c.Args, "--"+s.Words(2, "-")+"="+s.Setting())
	}
	for range fake.Pick(s, 0, 2, 5, 10, 20, 40) {
		variable := corev1.EnvVar{Name: strings.ToUpper(s.Words(3, "_"))}
		switch s.IntN(10) {
		case 0:
			variable.ValueFrom = &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: fake.Pick(s, "metadata.name", "status.podIP", "spec.nodeName")}}
		case 1:
			variable.ValueFrom = &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{Name: a.name, Key: "password"}}
		default:
			variable.Value = s.Setting()
		}
		c.Env = append(c.Env, variable)
	}
	for _, v := range volumes {
		if s.Chance(70) {
			c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: v.Name, MountPath: fake.Pick(s, "/etc/", "/var/lib/", "/opt/") + v.Name, ReadOnly: v.EmptyDir == nil})
		}
	}
	if s.Chance(50) {
		c.SecurityContext = &corev1.SecurityContext{
			AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(s.Chance(50)), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		}
	}
	return c
}

func probe(s fake.Source) *corev1.Probe {
	port := intstr.FromString("http")
	return &corev1.Probe{InitialDelaySeconds: s.Int32N(30), PeriodSeconds: 5 + s.Int32N(25), ProbeHandler: fake.Pick(s,
		corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Port: port, Path: "/" + s.Words(1, "") + "/healthz"}},
		corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: port}},
		corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"/bin/sh", "-c", "/usr/local/bin/check --" + s.Words(2, " --")}}},
	)}
}

// place adds rules for the scheduler.
func (a App) place(s fake.Source, spec *corev1.PodSpec) {
	siblings := &metav1.LabelSelector{MatchLabels: a.selector()}
	if a.kind == "DaemonSet" || s.Chance(40) {
		spec.NodeSelector = map[string]string{hollow.PoolLabel: fake.Pick(s, hollow.Pools...)}
	}
	for range s.IntN(3) {
		spec.Tolerations = append(spec.Tolerations, corev1.Toleration{Key: "example.com/" + s.Words(1, ""), Operator: corev1.TolerationOpExists})
	}
	if s.Chance(30) {
		spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{
			{MaxSkew: 1, TopologyKey: corev1.LabelTopologyZone, WhenUnsatisfiable: corev1.ScheduleAnyway, LabelSelector: siblings},
		}
	}
	if s.Chance(30) {
		spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
			PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{
				{Weight: 100, PodAffinityTerm: corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: siblings}},
			},
		}}
	}
}
