package manifests

import (
	"bufio"
	"errors"
	"flag"
	"io"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
)

const chartDir = "../../../deploy/helm/holdfast"

var rewrite = flag.Bool("rewrite", false, "regenerate the files that TestGeneratedFiles checks")

func parseValues(t *testing.T, text string) map[string]any {
	t.Helper()
	values, err := common.ReadValues([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return values
}

// render validates the values and renders the chart as `helm template` does. It returns the text of
// each template by file name.
func render(t *testing.T, release, namespace, values string) (map[string]string, error) {
	t.Helper()
	return site{}.render(t, release, namespace, values)
}

// site is what Helm knows of a cluster.
type site struct {
	objects  []runtime.Object // what lookup finds
	upgrade  bool
	defaults map[string]any // if set, replaces values.yaml, as --reuse-values does
}

func (s site) lookup(_, kind, _, name string) (map[string]any, error) {
	for _, object := range s.objects {
		if identify(object) == kind+"/"+name {
			return runtime.DefaultUnstructuredConverter.ToUnstructured(object)
		}
	}
	return map[string]any{}, nil
}

func (s site) render(t *testing.T, release, namespace, values string) (map[string]string, error) {
	t.Helper()
	chart, err := loader.Load(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	if s.defaults != nil {
		chart.Values = s.defaults
	}
	options := common.ReleaseOptions{Name: release, Namespace: namespace, IsInstall: !s.upgrade, IsUpgrade: s.upgrade}
	all, err := util.ToRenderValues(chart, parseValues(t, values), options, nil)
	if err != nil {
		return nil, err
	}
	rendered, err := engine.Engine{CustomTemplateFuncs: map[string]any{"lookup": s.lookup}}.RenderWithContext(t.Context(), chart, all)
	files := map[string]string{}
	for name, text := range rendered {
		files[path.Base(name)] = text
	}
	return files, err
}

// install returns the objects of the release db in the namespace prod.
func install(t *testing.T, values string) []runtime.Object {
	t.Helper()
	return site{}.apply(t, values)
}

func (s site) apply(t *testing.T, values string) []runtime.Object {
	t.Helper()
	files, err := s.render(t, "db", "prod", values)
	if err != nil {
		t.Fatal(err)
	}
	delete(files, "NOTES.txt")
	var list []runtime.Object
	for _, name := range slices.Sorted(maps.Keys(files)) {
		list = append(list, decode(t, files[name])...)
	}
	return list
}

// decode strictly decodes each document of a YAML stream.
func decode(t *testing.T, text string) []runtime.Object {
	t.Helper()
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(corev1.AddToScheme, appsv1.AddToScheme, autoscalingv2.AddToScheme, policyv1.AddToScheme,
		batchv1.AddToScheme, networkingv1.AddToScheme, certmanagerv1.AddToScheme, monitoringv1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	var list []runtime.Object
	for reader := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(text))); ; {
		document, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return list
		} else if err != nil {
			t.Fatal(err)
		}
		if strings.TrimSpace(string(document)) == "" {
			continue
		}
		object, _, err := decoder.Decode(document, nil, nil)
		if err != nil {
			t.Fatalf("%v\n%s", err, document)
		}
		list = append(list, object)
	}
}

// identify returns an object's kind and name, such as "Service/nats".
func identify(object runtime.Object) string {
	return reflect.TypeOf(object).Elem().Name() + "/" + object.(metav1.Object).GetName()
}

// byName returns the objects of one type.
func byName[T metav1.Object](list []runtime.Object) map[string]T {
	found := map[string]T{}
	for _, object := range list {
		if o, ok := object.(T); ok {
			found[o.GetName()] = o
		}
	}
	return found
}

// TestGeneratedFiles checks the copies of the NATS and HAProxy configurations that tests/components/bus and
// tests/external/compose verify, and the plain manifests, which are the chart with its default values and without
// the release's name, hooks or rolling updates.
func TestGeneratedFiles(t *testing.T) {
	for target, source := range map[string]string{
		chartDir + "/files/nats.conf": "nats/nats.conf", chartDir + "/files/secure.conf": "nats/secure.conf",
		folder + "/nats.conf": "nats/secure.conf", chartDir + "/files/haproxy.cfg": "haproxy/haproxy.cfg",
	} {
		text, err := os.ReadFile("../../../deploy/" + source)
		if err != nil {
			t.Fatal(err)
		}
		checkGenerated(t, target, string(text))
	}

	files, err := render(t, "holdfast", "holdfast", "{prefixNames: false, members: {updateStrategy: OnDelete}}")
	if err != nil {
		t.Fatal(err)
	}
	delete(files, "NOTES.txt")
	delete(files, "hooks.yaml")
	delete(files, "nats-config.yaml") // kustomization.yaml generates this ConfigMap
	kustomization, err := os.ReadFile(folder + "/kustomization.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		text = strings.TrimSpace(text)
		if listed := strings.Contains(string(kustomization), "  - "+name+"\n"); listed != (text != "") {
			t.Errorf("%s renders to %d bytes, and listed in kustomization.yaml is %v", name, len(text), listed)
		} else if listed {
			checkGenerated(t, folder+"/"+name, "# Generated by `make manifests` from deploy/helm/holdfast/templates/"+name+".\n#\n"+text+"\n")
		}
	}
}

func checkGenerated(t *testing.T, file, want string) {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is stale: run make manifests (read error: %v)", strings.TrimPrefix(file, "../../../"), err)
	}
}
