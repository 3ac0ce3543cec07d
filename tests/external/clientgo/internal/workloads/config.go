package workloads

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/fake"
)

// configure installs the objects that accompany the workload.
func (a App) configure(ctx context.Context, client kubernetes.Interface, release int) error {
	core := client.CoreV1()
	if _, err := install(ctx, a, core.ConfigMaps(a.namespace), &corev1.ConfigMap{ObjectMeta: a.meta(release), Data: a.files(release)}, nil); err != nil {
		return err
	}
	if _, err := install(ctx, a, core.Secrets(a.namespace), &corev1.Secret{ObjectMeta: a.meta(release), Data: a.credentials(release)}, nil); err != nil {
		return err
	}
	if a.Manager == "helm" { // it stores each release compressed, in base64
		s := a.source("release", release)
		record := &corev1.Secret{
			Name: fmt.Sprintf("sh.helm.release.v1.%s.v%d", a.name, release+1), Labels: map[string]string{"owner": "helm"},
			Type: "helm.sh/release.v1", Data: map[string][]byte{"release": base64.StdEncoding.AppendEncode(nil, s.Bytes(s.Between(4<<10, 40<<10)))},
		}
		if _, err := core.Secrets(a.namespace).Create(ctx, record, metav1.CreateOptions{}); err != nil {
			return err
		}
	}
	if a.kind == "Job" || a.kind == "DaemonSet" {
		return nil
	}
	service := &corev1.Service{ObjectMeta: a.meta(release), Spec: corev1.ServiceSpec{
		Selector: a.selector(), Ports: []corev1.ServicePort{{Name: "http", Port: 80, TargetPort: intstr.FromString("http")}},
	}}
	if a.kind == "StatefulSet" {
		service.Spec.ClusterIP = corev1.ClusterIPNone
	}
	_, err := install(ctx, a, core.Services(a.namespace), service, nil)
	return err
}

// files returns configuration files in several formats. Each release changes a few of their lines.
func (a App) files(release int) map[string]string {
	s, changes, files := a.source("files"), a.source("changes", release), map[string]string{}
	for range s.Between(1, 3) {
		format := fake.Pick(s, [2]string{".yaml", "%s:\n  %s: %q\n"}, [2]string{".properties", "%s.%s=%s\n"}, [2]string{".jsonl", "{%q: {%q: %q}}\n"})
		var text strings.Builder
		for range fake.Pick(s, 5, 20, 60, 250) {
			value := s.Setting()
			if changes.Chance(5) {
				value = changes.Setting()
			}
			fmt.Fprintf(&text, format[1], s.Words(1, ""), s.Words(2, "_"), value)
		}
		files[s.Words(1, "")+format[0]] = text.String()
	}
	return files
}

// credentials returns random text in the shape of passwords and certificates. Each release replaces all of it.
func (a App) credentials(release int) map[string][]byte {
	s, random := a.source("credentials"), a.source("credentials", release)
	data := map[string][]byte{"password": []byte(random.Hex(32))}
	if s.Chance(50) {
		data["tls.crt"] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: random.Bytes(1400)})
		data["tls.key"] = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: random.Bytes(1200)})
	}
	return data
}
